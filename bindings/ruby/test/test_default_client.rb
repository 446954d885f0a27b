# frozen_string_literal: true

require_relative "helper"
require "date"
require "portalock/job_limit"

# The default client, and the parts of a job limit that need no job queue.
class DefaultClientTest < PortalockTest
  def setup
    super
    configure
  end

  def configure(client_options: {}, lock_options: {})
    Portalock.configure do |config|
      config.url = server.url
      config.client_options = client_options
      config.lock_options = lock_options
    end
  end

  def test_the_url_comes_from_the_settings_and_then_from_the_environment
    config = Portalock::Configuration.new
    before = ENV.to_h
    ENV.update("PORTALOCK_URL" => "", "REDIS_URL" => "redis")
    assert_equal "redis", config.url
    ENV["PORTALOCK_URL"] = "own"
    assert_equal "own", config.url
    config.url = "hunter2"
    assert_equal "hunter2", config.url
    refute_includes config.inspect, "hunter2"
  ensure
    ENV.replace(before)
  end

  def test_the_settings_apply_to_later_locks_and_leave_held_ones_alone
    Portalock.synchronize(lock_name) do |first|
      assert_same Portalock.client, Portalock.client
      configure(client_options: { prefix: "other:" }, lock_options: { fencing: true })
      assert_predicate Portalock.synchronize(lock_name, &:fencing_token), :positive?
      assert first.verify
    end
    Portalock.client.close
    assert_includes [0, 1], Portalock.synchronize("#{lock_name}-2", permits: 2, &:slot)
    assert_equal [0, 1], Portalock.synchronize("#{lock_name}-3", permits: 2, take: 2, resizable: true, &:slots)
  end

  def test_a_ttl_is_refused_with_the_options_that_replace_it
    calls = [-> { Portalock.synchronize("a", ttl: 60) { flunk } }, -> { client.lock("a", ttl: nil) },
             -> { client.semaphore("a", 2, ttl: 60) }, -> { client.lock_set(%w[a b], ttl: 60) },
             -> { client.campaign("a", ttl: 60) { flunk } }]
    calls.each do |call|
      assert_match(/\Aunknown keyword: :ttl\b.*hold_at_most/, assert_raises(ArgumentError, &call).message)
    end
  end

  # Wrappers and verifying test doubles read the parameters to find out which options there are.
  def test_lock_does_not_claim_to_accept_any_keyword
    refute_includes client.method(:lock).parameters.map(&:first), :keyrest
  end

  def test_one_rescue_means_that_somebody_else_has_the_lock
    held_elsewhere
    errors = [0, 0.05].map do |timeout|
      Portalock.synchronize(lock_name, timeout:) { flunk }
    rescue Portalock::Busy => e
      e.class
    end
    assert_equal [Portalock::Locked, Portalock::Timeout], errors
    error = assert_raises(Portalock::Error) { client("unix:///nonexistent").lock("a", timeout: 0) { flunk } }
    refute_kind_of Portalock::Busy, error
  end

  def test_locked_says_whether_anybody_holds
    mine = client
    askers = [mine.lock(lock_name), mine.lock_set(["A", lock_name])]
    answers = -> { [Portalock.locked?(lock_name, timeout: LONG), *askers.map { _1.locked?(timeout: LONG) }] }
    assert_equal [false] * 3, answers.call
    held_elsewhere(shared: true)
    assert_equal [true] * 3, answers.call
    assert_raises(Portalock::ConnectionError) { client("unix:///nonexistent").locked?("a") }
  end

  def name_for(key)
    place = Portalock::JobLimit.new(key: ->(given) { given }, group: "G").place_for(self, [key])
    client.lock(place.name).name
  end

  def test_any_argument_of_a_job_makes_a_valid_name
    record = Struct.new(:to_global_id).new("gid://app/Account/7")
    {
      nil => "G()", [1, :a, "é"] => "G(1,a,é)", "1,a" => "G(1%2Ca)", { b: 2, a: 1 } => "G(a,1,b,2)",
      "{\0\xFF".b => "G(%7B%00%FF)", "x-lock-events" => "G(x-lock-events)", record => "G(gid://app/Account/7)",
      Date.new(2024, 1, 2) => "G(2024-01-02)", "x" * 2000 => "G(#{Digest::SHA256.hexdigest("x" * 2000)})"
    }.each { |key, name| assert_equal name, name_for(key) }
    assert_raises(TypeError) { name_for(Object.new) }
    [{ to: 0 }, { to: "2" }, { on_conflict: :block }, { delay: 0 }].each do |options|
      assert_raises(ArgumentError) { Portalock::JobLimit.new(**options) }
    end
  end
end
