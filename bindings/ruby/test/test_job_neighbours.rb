# frozen_string_literal: true

require "json"
require_relative "jobs/case"

# What parked jobs mean for the rest of Sidekiq: other middleware, other queues and other jobs.
class JobNeighboursTest < JobsCase
  def hold(limit = "Single") = KINDS.map { |kind| client.lock("#{limit}#{kind}(#{name})").acquire }

  def outcomes = journal.map(&:first).grep(/success|failure/).tally

  ["by the gem", "by hand"].each do |how|
    define_method(:"test_a_parked_job_succeeds_once_and_after_its_run_with_middleware_added_#{how.tr(" ", "_")}") do
      worker("a", OUTCOMES: how, THREADS: 1)
      holders = hold
      enqueue("Single", "a", *1..3)
      await_parked(3)
      assert_empty outcomes
      open_all
      holders.each(&:release)
      await("success", 3, times: 2)
      assert_equal({ "success" => 12 }, outcomes)
      assert_no_job_has_failed
    end
  end

  def test_a_job_that_is_put_off_without_a_lock_server_has_no_outcome_and_stays_in_its_queue
    locks = RedisServer.new.tap(&:stop)
    worker("a", locks.url, OUTCOMES: true)
    enqueue("Discarded", "old", 1)
    KINDS.each { server.run("RPOPLPUSH", "queue:#{own("old")}", "queue:#{own("a")}") }
    await("fetched", 1, times: 2)
    assert_empty outcomes
  end

  def test_a_discarded_job_succeeds_so_that_its_batch_can_end
    worker("a", OUTCOMES: true)
    enqueue("Discarded", "a", 1)
    await("begins", 1)
    enqueue("Discarded", "a", 2)
    await("success", 2)
    assert_empty lines("begins", 2)
  end

  def test_a_job_goes_on_after_one_that_it_runs_inline_is_parked
    worker("a", OUTCOMES: true, QUEUE: own("a"))
    holders = hold
    application.run("enqueue(*#{["NestingPlainJob", own("a"), name, "PlainJob-1"]})")
    eventually("the outer job") { lines("success", 1).size == 2 }
    assert_equal({ "success" => 2 }, outcomes)
    open_all
    holders.each(&:release)
    eventually("the inner job") { lines("ends", 10).any? }
  end

  def test_the_middleware_returns_from_a_parked_job_outside_a_worker
    holders = hold
    payload = { "args" => [name, "PlainJob-1"], "queue" => "q" }
    call = "Portalock::SidekiqMiddleware.new.call(SinglePlainJob.new, #{payload}, nil) { :ran }"
    assert_equal "nil", application.run("#{call}.inspect")
    assert_equal 1, server.run("ZCARD", "portalock:parked:index:q")
    holders.each(&:release)
  ensure
    # Close the default client. Later workers are forks of this application, and would inherit the client with its URL.
    application.run("Portalock.client.close")
  end

  def test_jobs_with_a_stale_or_missing_queue_field_return_to_the_queue_that_they_came_from
    holders = hold
    enqueue("Single", "old", *1..4)
    while (job = server.run("RPOP", "queue:#{own("old")}"))
      job = JSON.generate(JSON.parse(job).except("queue")) if job.match?(/Job-[34]/)
      server.run("LPUSH", "queue:#{own("a")}", job)
    end
    worker("a", THREADS: 1)
    await_parked(4)
    open_all
    holders.each(&:release)
    await("ends", 4)
    KINDS.each { |kind| assert_equal [*1..4], ids("ends", kind) }
  end

  def test_jobs_that_are_parked_for_a_queue_without_workers_are_reported
    application.run("['', 'old'].each { Portalock::ParkingLine.new('n' + _1, 1, _1).park({}, nil) }")
    worker("a")
    eventually("two warnings") { log.scan("no worker serves").size >= 2 }
    assert_equal ["", "old"], log.scan(/-q "(.*)"/).flatten.sort
  end

  def test_no_job_takes_a_thread_long_before_the_end_of_a_period
    worker("a", THREADS: 1)
    open_all
    holders = hold("Paced")
    enqueue("Paced", "a", 1, 2)
    await_parked(2)
    took = seconds do
      holders.each(&:release)
      eventually("the second call") { lines("fetched", 2).size > KINDS.size }
    end
    # The next job must not be fetched until the period of 0.35 s is nearly over. A slow machine only adds time.
    assert_operator took, :>, 0.3
    await("ends", 2)
  end

  def test_an_interrupted_iteration_goes_on_before_the_parked_jobs
    worker("a", THREADS: 2)
    4.times do |id|
      application.run("enqueue(*#{["IteratingPlainJob", own("a"), name, "PlainJob-#{id}"]})")
      eventually("job #{id}") { lines("begins", 0).any? && server.run("ZCARD", "schedule") == id }
    end
    touch(0)
    eventually("the next start") { ids("begins", "PlainJob").size == 2 }
    open_all
    eventually("the last job") { lines("ends", 3).any? }
    await_no_lines
    assert_equal [0, 0, 1, 2, 3], ids("begins", "PlainJob")
    assert_no_job_has_failed
  end

  def test_the_keys_of_a_silent_worker_go_on_without_a_futile_call_for_each
    worker("a")
    worker("b")
    names = KINDS.product([*0...30]).map { |kind, key| "Single#{kind}(#{key})" }
    application.run("enqueue(*#{["HoardingPlainJob", own("a"), names]})")
    eventually("all places") { lines("hoards", 0).any? }
    30.times { |key| enqueue("Single", "b", key, key:) }
    await_parked(30)
    signal("a", :STOP)
    open_all
    30.times { |key| await("ends", key) }
    # A job is fetched once to be parked, and once to run. Any further fetch was an attempt that found no free place.
    called_in_vain = KINDS.sum { |kind| ids("fetched", kind).tally.count { |_, fetches| fetches > 2 } }
    assert_operator called_in_vain, :<, 45
  end
end
