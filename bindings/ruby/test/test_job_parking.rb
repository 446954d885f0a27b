# frozen_string_literal: true

require_relative "jobs/case"

# Jobs that wait for a place in Sidekiq's schedule, with real workers.
class JobParkingTest < JobsCase
  def test_a_backlog_runs_in_its_order_with_few_fetches_and_takes_no_thread
    worker("a", THREADS: 3)
    enqueue("Single", "a", 0)
    await("begins", 0)
    # The two running jobs leave the worker one thread, so the next jobs are parked in the order of the queue.
    enqueue("Single", "a", *1..60)
    await_parked(60)
    touch(99)
    enqueue("Single", "a", 99, key: "another")
    await("ends", 99)
    worker("b", queue: "a")
    open_all
    await("ends", 60)
    KINDS.each do |kind|
      assert_equal [*0..60], ids("begins", kind) - [99]
      assert_equal 1, (ids("begins", kind) - [99]).tally.values.max
      assert_operator ids("fetched", kind).tally.values.max, :<=, 3
    end
    await_no_lines
    assert_no_job_has_failed
  end

  def test_parked_jobs_get_past_a_hung_one_which_is_retried_when_it_ends
    worker("a")
    holders = KINDS.map { |kind| client.lock("Bounded#{kind}(#{name})").acquire }
    touch("1-hangs")
    open_all
    [1, 2].each do |id|
      enqueue("Bounded", "a", id)
      await_parked(id)
    end
    holders.each(&:release)
    await("begins", 2)
    KINDS.each { |kind| assert_equal [1, 2], ids("begins", kind) }
    FileUtils.rm(Dir[path("*-hangs")])
    await("loses", 1)
    eventually("two losses") { server.run("ZRANGE", "retry", 0, -1).grep(/Job-1".*hold_at_most/).size == 2 }
    retry_all(server.run("ZCARD", "retry"))
    await("begins", 1, times: 2)
  end

  def test_parked_readers_run_together
    worker("a", THREADS: 8)
    writers = KINDS.map { |kind| client.lock("Reading#{kind}(#{name})").acquire }
    enqueue("Reading", "a", *1..3)
    await_parked(3)
    writers.each(&:release)
    (1..3).each { |id| await("begins", id) }
    assert_equal [3, 3], KINDS.map { most_at_once(_1) }
  end

  def test_called_jobs_that_fail_before_their_limit_pass_the_call_on
    worker("a")
    holders = KINDS.map { |kind| client.lock("Single#{kind}(Zoë)").acquire }
    enqueue("Single", "a", *1..20, key: "Zoë")
    await_parked(20)
    times = server.run("ZRANGE", "schedule", 0, -1, "WITHSCORES").grep(/\A[\d.]+\z/)
    # Of the 40 jobs, the first of each kind may just have been moved from the schedule back into its queue.
    assert_includes 38..40, times.size
    assert_equal times.uniq, times
    (1..20).each { |id| touch("#{id}-gone") }
    enqueue("Single", "a", 21, key: "Zoë")
    await_parked(21)
    # Each failing job has to let the next parked job go at once. Otherwise the gem would notice each missing job only
    # after a second, and this would take 20 s.
    assert_operator seconds { holders.each(&:release) && await("begins", 21) }, :<, 10
  end

  def test_a_request_that_the_client_repeats_parks_its_job_once
    twice = "def line.run(...) = super(...) && super(...)"
    park = 'line.park({ "queue" => "q" }, nil)'
    application.run("line = Portalock::ParkingLine.new('n', 1, 'q'); #{twice}; #{park}")
    assert_equal 1, server.run("ZCARD", "schedule")
  end

  def test_a_line_that_has_all_threads_lets_other_jobs_through
    worker("a", THREADS: 3)
    enqueue("Single", "a", 0)
    await("begins", 0)
    enqueue("Single", "a", *1..30)
    await_parked(30)
    kill("a")
    open_all
    worker("b", queue: "a", THREADS: 1, CLEAN_UP: 0.02)
    await("ends", 2)
    enqueue("Single", "a", 99, key: "another")
    await("ends", 99)
    assert_empty lines("begins", 30)
    await("ends", 30)
  end

  def test_parked_jobs_outlive_all_workers_and_an_operator_can_delete_one
    worker("a")
    enqueue("Single", "a", 0)
    await("begins", 0)
    enqueue("Single", "a", *1..3)
    await_parked(3)
    kill("a")
    application.run('Sidekiq::ScheduledSet.new.select { _1.value.include?("Job-2") }.each(&:delete).size')
    open_all
    worker("b", queue: "a")
    [1, 3].each { |id| await("ends", id) }
    await_no_lines
    assert_equal [[1, 3]] * 2, KINDS.map { ids("ends", _1).sort }
  end

  def test_the_next_job_starts_after_a_killed_and_after_a_stopped_worker
    %w[a b c].each { |queue| worker(queue) }
    enqueue("Single", "a", 0)
    await("begins", 0)
    { "b" => 1, "c" => 2 }.each do |queue, id|
      enqueue("Single", queue, id)
      await_parked(id)
    end
    # The killed worker's place has to become free sooner than the session timeout of 4 s.
    assert_operator seconds { kill("a") && await("begins", 1) }, :<, 3
    signal("b", :STOP)
    await("begins", 2)
  end

  def test_a_call_that_is_lost_with_its_worker_or_stuck_in_a_queue_holds_up_nobody
    %w[a b c d].each { |queue| worker(queue) }
    enqueue("Single", "a", 0)
    await("begins", 0)
    { "b" => 1, "c" => 2, "d" => 3 }.each do |queue, id|
      enqueue("Single", queue, id)
      await_parked(id)
    end
    kill("c")
    touch("1-stalls")
    open_all
    await("fetched", 1, times: 2)
    kill("b")
    await("ends", 3)
    worker("c")
    await("ends", 2)
  end

  def test_jobs_with_two_limits_keep_their_order_when_they_change_their_line
    worker("a")
    worker("b", queue: "a")
    keys = KINDS.map { |kind| client.lock("Twice#{kind}(#{name})").acquire }
    (1..6).each do |id|
      enqueue("Twice", "a", id)
      await_parked(id)
    end
    permits = all_permits(KINDS.map { |kind| "all of Twice#{kind}()" })
    keys.each(&:release)
    await("fetched", 6, times: 2)
    await_parked(6)
    open_all
    # Two places become free at once, so two parked jobs with the same key are chosen to run at the same time.
    permits.each(&:release)
    await("ends", 6)
    KINDS.each { |kind| assert_equal [*1..6], ids("begins", kind) }
  end

  def test_permits_with_a_period_are_a_rate_limit
    worker("a")
    open_all
    took = seconds do
      enqueue("Rated", "a", *0..5)
      6.times { |id| await("ends", id) }
    end
    assert_operator took, :>, 2
    KINDS.each { |kind| assert_equal [*0..5], ids("ends", kind).sort }
    assert_no_job_has_failed
  end
end
