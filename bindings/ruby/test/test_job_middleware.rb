# frozen_string_literal: true

require_relative "jobs/case"

# How other Sidekiq middleware affects a postponed job, and what that middleware sees of such a job.
class JobMiddlewareTest < JobsCase
  def hold(key = name) = KINDS.map { |kind| client.lock("Single#{kind}(#{key})").acquire }

  def enqueue_sealed(*ids) = ids.each { |id| enqueue("Single", "a", id, key: "#{id}/terces") }

  def stored = server.run("ZRANGE", "schedule", 0, -1)

  def verbs(*wanted) = journal.map(&:first).select { |verb| wanted.include?(verb) }.tally

  def test_a_parked_job_is_stored_as_it_was_fetched
    worker("a", MIDDLEWARE: "unseal cure")
    holders = hold("secret")
    enqueue_sealed(1, 2)
    await_parked(2)
    assert_equal([4, 0], %w[terces secret].map { |text| stored.grep(/#{text}"/).size })
    open_all
    holders.each(&:release)
    [1, 2].each { |id| await("ends", id) }
    refute_includes log, "middleware"
    assert_no_job_has_failed
  end

  def test_an_interrupted_iteration_is_stored_as_it_was_fetched
    worker("a", MIDDLEWARE: "unseal cure")
    touch(1)
    application.run("enqueue(*#{["IteratingPlainJob", own("a"), "1/terces", "PlainJob-1"]})")
    eventually("the second start") { lines("begins", 1).size == 2 }
    assert_no_job_has_failed
  end

  def test_a_job_that_is_enqueued_again_is_stored_as_it_was_fetched_and_joins_no_batch
    worker("a", RedisServer.new.tap(&:stop).url, MIDDLEWARE: "unseal cure batch")
    enqueue("Discarded", "a", 1, key: "1/terces")
    await("fetched", 1, times: 3)
    assert_empty verbs("joins")
    assert_no_job_has_failed
  end

  def test_a_key_that_sees_encoded_arguments_gets_one_warning_with_the_cure
    worker("a", MIDDLEWARE: "unseal", THREADS: 1)
    open_all
    enqueue_sealed(1, 2)
    await("ends", 2)
    assert_equal ["SinglePlainJob"], log.scan(/in (\w+): .*insert_after.*Portalock::SidekiqMiddleware/).flatten
  end

  def test_the_thread_locals_of_a_parked_job_do_not_reach_the_next_one
    worker("a", MIDDLEWARE: "tenant", THREADS: 1)
    holders = hold
    enqueue("Single", "a", 1, 2)
    await_parked(2)
    assert_equal([[]] * 4, journal.filter_map { |verb, _, *found| found if verb == "finds" }.first(4))
    holders.each(&:release)
  end

  def test_thread_locals_are_restored_if_the_job_is_the_first_to_load_active_support
    io = ruby(<<~RUBY)
      require "logger"
      require "portalock/jobs/thread_locals"
      locals = Portalock::ThreadLocals.new
      require "active_support/all"
      Object.thread_mattr_accessor(:tenant)
      Object.tenant = "acme"
      locals.restore
      p Object.tenant
    RUBY
    assert_equal "nil\n", io.readlines.last
  ensure
    io&.close
  end

  def test_a_thread_local_that_did_not_exist_has_its_default_again
    io = ruby(<<~RUBY)
      require "logger"
      require "portalock/jobs/thread_locals"
      require "active_support/all"
      Object.thread_mattr_accessor(:audits, default: true)
      read = ->(&work) { Thread.new { work&.call || Object.audits }.value }
      restored = read.call { Portalock::ThreadLocals.new.tap { Object.audits = false }.restore && nil }
      p restored == read.call
    RUBY
    assert_equal "true\n", io.readlines.last
  ensure
    io&.close
  end

  { "Middleware::Metrics" => [%w[fine], []], "Object" => [%w[fine], %w[success]], nil => [%w[broken], []] }
    .each do |listed, (metrics, outcomes)|
    define_method(:"test_a_parked_job_returns_only_through_#{listed&.tr(":", "_") || "nothing"}") do
      worker("a", MIDDLEWARE: "metrics", OUTCOMES: true, THREADS: 1, RETURNING: listed)
      holders = hold
      enqueue("Single", "a", 1)
      enqueue("Single", "a", 2, key: "another")
      eventually("a job behind the parked ones") { lines("begins", 2).any? }
      assert_equal metrics, verbs("fine", "broken").keys
      assert_equal outcomes, verbs("success", "failure").keys
      holders.each(&:release)
    end
  end

  def test_middleware_can_write_a_job_as_json
    worker("a", MIDDLEWARE: "dump")
    open_all
    enqueue("Single", "a", 1)
    await("ends", 1)
    assert_equal [true] * 2, lines("dump", 0).map { _1.last.to_i < 200 }
  end

  def test_called_jobs_that_middleware_drops_pass_the_call_on
    worker("a", MIDDLEWARE: "cancel", THREADS: 1)
    holders = hold
    enqueue("Single", "a", *1..21)
    await_parked(21)
    (1..20).each { |id| touch("#{id}-cancelled") }
    open_all
    # Each dropped job has to let the next parked job go at once. Otherwise the gem would notice each missing job only
    # after a second, and this would take 20 s.
    assert_operator seconds { holders.each(&:release) && await("begins", 21) }, :<, 15
  end
end
