# frozen_string_literal: true

require_relative "helper"
require "date"
require "logger"
require "minitest/mock"
require "sidekiq"
require "active_job"
require "active_support/time"
require "portalock/active_job"
require "sidekiq/testing"

ActiveJob::Base.logger = Logger.new(nil)
Sidekiq::Testing.disable!

# How limits are declared and named, and what they do without a worker.
class JobLimitsTest < PortalockTest
  # The work of the jobs in these tests: each records its page number, and enqueues a job for the next page.
  module Pages
    def self.done = (@done ||= [])

    def perform(page)
      Pages.done << [page, portalock.held?]
      self.class.public_send(is_a?(ActiveJob::Base) ? :perform_later : :perform_async, page + 1) if page < 3
    end
  end

  ALL_PAGES = [[1, true], [2, true], [3, true]].freeze

  def setup
    super
    Pages.done.clear
    Portalock.logger = Logger.new(@log = StringIO.new, level: :warn)
    use(server.url)
  end

  def teardown
    ENV.delete("RAILS_ENV")
    super
  end

  def use(url) = Portalock.configure { |config| config.url = url }

  def named(job) = self.class.const_set("Job#{self.class.constants.size}", job.include(Pages))

  def active(adapter, **limit)
    named(Class.new(ActiveJob::Base)).tap do |job|
      job.queue_adapter = adapter
      job.portalock_limit(**limit)
    end
  end

  def plain(**limit) = named(Class.new { include Sidekiq::Job }).tap { |job| job.portalock_limit(**limit) }

  def at_once(job) = job.tap { job.queue_adapter.tap { _1.perform_enqueued_jobs = _1.perform_enqueued_at_jobs = true } }

  def key(value) = Portalock::JobLimit.new(key: ->(*) { value }, group: "g").place_for(self, []).name

  def test_a_wrong_option_is_refused_when_the_class_loads
    wrong = [{ duration: 5 }, { key: Object.new }, { group: Object.new }, { to: 0 }, { to: "2" },
             { session_timeout: "long" }, { timeout: -1 }, { permits: 2 }, { take: 2 }, { to: 2, shared: true },
             { on_overrun: :kill }, { reload: "no" }]
    wrong.each do |options|
      assert_raises(ArgumentError, options.inspect) { active(:test, **options) }
      assert_raises(ArgumentError, options.inspect) { plain(**options) }
    end
  end

  def test_a_limit_with_a_ttl_is_refused_with_the_options_that_replace_it
    assert_match(/no option ttl\b.*hold_at_most/, assert_raises(ArgumentError) { plain(ttl: 60) }.message)
    assert_match(/no option ttl\b.*hold_at_most/, assert_raises(ArgumentError) { active(:test, ttl: 60) }.message)
  end

  def test_the_gem_hides_no_constant_of_the_application_in_a_job_class
    [active(:test), plain].flat_map { |job| [job.singleton_class, job.new.singleton_class] }.each do |scope|
      mixins = scope.ancestors.grep_v(Class).select { |mixin| mixin.name&.start_with?("Portalock::") }
      # Active Job's own modules have a constant ClassMethods too.
      assert_empty mixins.flat_map(&:constants) - [:ClassMethods]
    end
  end

  def test_the_modules_for_jobs_keep_their_constants_and_can_be_mixed_in_by_hand
    %w[SidekiqLimit::Job SidekiqLimit::Inline SidekiqLimit::Making ActiveJobLimit::ClassMethods
       ActiveJobLimit::AsDelivered].each { |name| assert_kind_of Module, Portalock.const_get(name) }
    [Class.new.extend(Portalock::SidekiqLimit), Class.new { singleton_class.include(Portalock::SidekiqLimit) },
     Class.new(ActiveJob::Base).include(Portalock::ActiveJobLimit)].each do |job|
      job.portalock_limit
      assert_equal 1, job.new.portalock_job_limits.size
    end
    assert_operator ActiveJob::Base, :<, Portalock::ActiveJobLimit
  end

  def test_an_interrupted_job_leaves_no_other_waiting_for_a_mutex
    [Portalock::JobTests, Portalock::RunningJobs, Portalock::ParkingWatch, Portalock::UnservedQueues,
     Portalock::SilentLines.new].each { |owner| assert_passes_wake_up_on owner.instance_variable_get(:@mutex) }
  end

  def test_ordinary_keys_keep_their_names
    names = { nil => "", 7 => "7", "a,{b}" => "a%2C%7Bb%7D", [1, :a] => "1,a", { b: 1, a: 2 } => "a,2,b,1",
              [1, { force: true }] => "1,force,true", Date.new(2026, 1, 2) => "2026-01-02",
              Time.utc(2026, 1, 2, 3) => "2026-01-02T03:00:00Z", "x" * 513 => Digest::SHA256.hexdigest("x" * 513) }
    names.each { |value, text| assert_equal "g(#{text})", key(value) }
  end

  def test_a_group_is_utf8_whatever_its_label
    assert_equal "é(é)", Portalock::JobKey.lock_name("é".b, "é")
  end

  def test_keys_are_equal_only_if_their_values_are
    nested = [[[1, 2], [3]], [[1], [2, 3]], [[1, 2], 3], [1, [2, 3]], [1, 2, 3], { a: [1, 2], b: [] },
              { a: [1], b: [2] }, [{ a: 1 }, { b: 2 }], [{ a: 1, b: 2 }, {}]]
    assert_equal nested.size, nested.map { key(_1) }.uniq.size
    instant = Time.utc(2026, 1, 2, 3)
    zones = [instant, instant.getlocal("+09:00"), instant.in_time_zone("Berlin"), instant.to_datetime.new_offset("-5")]
    assert_equal 1, zones.map { key(_1) }.uniq.size
  end

  def test_a_subclass_replaces_only_the_limit_of_the_same_group
    [active(:test, to: 2), plain(to: 2)].each do |parent|
      parent.portalock_limit(group: "all", to: 9)
      child = named(Class.new(parent)).tap { |job| job.portalock_limit(to: 3) }
      limits = [parent, child].map { |job| job.new.portalock_job_limits.map { _1.place_for(job.new, []).to } }
      assert_equal [[2, 9], [9, 3]], limits
    end
  end

  def test_two_limits_without_a_group_have_different_names
    job = plain(key: 7).tap { _1.portalock_limit(key: 7, to: 3) }.new
    names = Portalock::JobLimit.places(job.portalock_job_limits, job, []).map(&:name)
    assert_equal ["#{job.class}#1(7)", "#{job.class}(7)"], names
  end

  def test_a_job_with_two_limits_gives_the_period_of_the_first_back_if_the_second_is_taken
    job = active(:test, group: "first", hold_at_least: 60, on_conflict: :discard)
    job.portalock_limit(group: "second")
    client.lock("second()") { job.perform_now(3) }
    assert_equal [[], 1], [Pages.done, job.queue_adapter.enqueued_jobs.size]
    assert client.lock("first()").try_acquire
  end

  def test_only_another_job_is_a_duplicate_and_its_discard_is_reported
    job = active(:test, group: name, on_conflict: :discard)
    errors = []
    # +after_discard+ exists from Rails 7.1 on. For earlier versions, +report_discards+ defines the method by which the
    # gem runs that callback.
    job.respond_to?(:after_discard) ? job.after_discard { |_, error| errors << error } : report_discards(job, errors)
    own = job.new(3)
    [nil, "a program", "Import job #{own.job_id}", "Import job 17"].each do |label|
      client.lock("#{name}()", label:) { own.perform_now }
    end
    assert_equal [3, [Portalock::Locked], []], [job.queue_adapter.enqueued_jobs.size, errors.map(&:class), Pages.done]
  end

  def report_discards(job, errors) = job.define_method(:run_after_discard_procs) { |error| errors << error }

  def test_a_busy_lock_inside_a_job_is_no_conflict_of_the_job
    job = active(:test, on_conflict: :discard)
    job.define_method(:perform) { Portalock.synchronize("inner", timeout: 0) { nil } }
    client.lock("inner") { assert_raises(Portalock::Locked) { job.perform_now } }
  end

  def test_perform_inline_has_the_limit
    job = plain(group: name)
    later = []
    job.define_singleton_method(:perform_in) { |_, *arguments| later << arguments }
    client.lock("#{name}()") { job.perform_inline(3) }
    assert_equal [[], [[3]]], [Pages.done, later]
    assert_includes @log.string, "the job is put off"
    job.perform_inline(3)
    assert_equal [[3, true]], Pages.done
  end

  def test_a_job_that_enqueues_its_next_page_runs_in_tests_with_and_without_a_server
    daily = { hold_at_least: 86_400, on_conflict: :discard }
    ["memory://#{name}", "unix:///nowhere"].product([{}, { to: 2, hold_at_least: 600 }, daily]) do |url, limit|
      use(url)
      ways = [-> { at_once(active(:test, **limit)).then { |job| 2.times { job.perform_later(1) } } },
              -> { Sidekiq::Testing.inline! { plain(**limit).then { |job| 2.times { job.perform_async(1) } } } },
              -> { Sidekiq::Testing.fake! { plain(**limit).then { |it| 2.times { it.new.perform(1) && it.drain } } } }]
      ways.each do |way|
        Timeout.timeout(LONG) { way.call }
        assert_equal ALL_PAGES * 2, Pages.done.slice!(0..), "#{url} #{limit}"
      end
    end
    assert_equal 3, @log.string.scan("only within this process").size
  end

  def test_the_inline_adapter_runs_the_next_page_within_the_place_of_the_first
    Timeout.timeout(LONG) { active(:inline).perform_later(1) }
    assert_equal ALL_PAGES, Pages.done
  end

  def test_without_a_server_perform_now_runs_in_tests_and_raises_elsewhere
    use("unix:///nowhere")
    job = active(:async, timeout: 0.1)
    assert_raises(Portalock::Unreachable) { job.perform_now(3) }
    ENV["RAILS_ENV"] = "production"
    assert_raises(Portalock::Unreachable) { active(:test, timeout: 0.1).perform_now(3) }
    assert_empty Pages.done
    ENV["RAILS_ENV"] = "test"
    job.perform_now(3)
    assert_equal [[3, true]], Pages.done
  end

  def test_rails_learns_of_a_refused_login_once_a_minute_and_its_reporter_cannot_fail_the_job
    use("#{server.url}?user=nobody&pass=wrong")
    job = active(:test)
    reports = []
    reporter = Object.new
    reporter.define_singleton_method(:report) do |error, **|
      reports << [error.class, job.queue_adapter.enqueued_jobs.size]
      raise "the error tracker is down"
    end
    deliver = proc do
      ActiveJob::Base.execute(job.new(3).serialize)
      Thread.list.find { _1.name == "portalock error report" }&.join
    end
    deliver.call # Without Rails, the job is only postponed.
    with_rails(error: reporter) do
      2.times { deliver.call }
      clock = Process.method(:clock_gettime)
      Process.stub(:clock_gettime, ->(*arguments) { clock.call(*arguments) + 60 }, &deliver)
    end
    assert_equal [[Portalock::AuthError, 2], [Portalock::AuthError, 4]], reports
  end

  def with_rails(error:)
    Object.const_set(:Rails, Struct.new(:error).new(error))
    yield
  ensure
    Object.send(:remove_const, :Rails)
  end

  def test_a_symbol_as_key_is_a_constant_and_gets_a_warning
    job = active(:test, key: :global)
    assert_equal ["#{job}(global)"], Portalock::JobLimit.places(job.portalock_job_limits, job.new, []).map(&:name)
    assert_includes @log.string, "key: :global is a constant"
  end

  def test_a_key_that_is_nil_gets_one_warning
    [nil, [7, nil], { id: nil }, [7, ""]].each do |value|
      job = active(:test, key: ->(*) { value })
      2.times { job.perform_now(3) }
    end
    active(:test).perform_now(3)
    assert_equal 3, @log.string.scan("the key is nil").size
  end

  def overrunning(on_overrun, hold_at_most: 0.2, **limit, &work)
    active(:test, hold_at_most:, on_overrun:, **limit).tap { |job| job.define_method(:perform, &work) }
  end

  def test_an_overrun_fails_a_finished_job_unless_it_is_accepted
    work = proc { sleep 0.01 while portalock.held? }
    [1, 3].each do |to|
      assert_raises(Portalock::Lost) { overrunning(:retry, to:, &work).perform_now }
      overrunning(:accept, to:, &work).perform_now
    end
    assert_equal 2, @log.string.scan("counts as done").size
  end

  def test_an_accepted_overrun_hides_no_other_loss_and_no_error
    operator = client
    evicted = overrunning(:accept, hold_at_most: 600, group: "hold_at_most") { operator.evict(portalock.name) }
    assert_raises(Portalock::Lost) { evicted.perform_now }
    inner = overrunning(:accept) { Portalock.synchronize("inner", hold_at_most: 0.2) { sleep 0.01 while _1.held? } }
    assert_raises(Portalock::Lost) { inner.perform_now }
  end

  def test_an_interrupt_passes_the_rescue_of_the_job_and_a_job_that_runs_inside_it
    inner = overrunning(:interrupt, hold_at_most: 600) { sleep }
    outer = overrunning(:interrupt) do
      inner.perform_now
    rescue StandardError
      Pages.done << :rescued
    end
    error = assert_raises(Portalock::Lost) { outer.perform_now }
    assert_equal [Portalock::Overrun, []], [error.cause.class, Pages.done]
    assert_equal :done, overrunning(:interrupt, hold_at_most: 600) { :done }.perform_now
  end

  def test_only_a_further_limit_that_renames_a_lock_gets_a_warning
    job = active(:test, key: "a")
    job.portalock_limit(to: 10, group: "all")
    Class.new(job).portalock_limit(to: 2)
    refute_includes @log.string, "group:"
    job.portalock_limit(to: 10)
    assert_includes @log.string, "without group:"
  end
end
