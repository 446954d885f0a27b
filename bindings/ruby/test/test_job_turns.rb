# frozen_string_literal: true

require "json"
require_relative "jobs/case"

# Jobs that are interrupted or retried keep their *turns* (their positions among the parked jobs), and are not lost.
class JobTurnsTest < JobsCase
  def push(job, id) = application.run("enqueue(*#{[job, own("a"), name, "#{job[/(Rails|Plain)Job/]}-#{id}"]})")

  def await_scheduled(count) = eventually("#{count} scheduled") { server.run("ZCARD", "schedule") == count }

  def await_starts(count, kind = "RailsJob") = eventually("#{count} starts") { ids("begins", kind).size >= count }

  def shut_down(name)
    pid = @workers.delete(name)
    Process.kill(:TERM, pid)
    await_exit(pid, seconds: 3 * LONG)
  end

  def test_an_interrupted_job_does_not_wait_for_its_own_period_unless_that_is_a_rate
    worker("a")
    enqueue("Nightly", "a", 1)
    enqueue("Hourly", "a", 2)
    [1, 2].each { |id| await("begins", id) }
    shut_down("a")
    KINDS.each { |kind| refute client.lock("Hourly#{kind}(#{name})").try_acquire }
    open_all
    worker("a")
    await("ends", 1)
    await_parked(1)
    assert_empty lines("ends", 2)
    KINDS.each { |kind| refute client.lock("Nightly#{kind}(#{name})").try_acquire }
  end

  def test_an_interrupted_job_keeps_its_period_from_duplicates_until_an_operator_evicts_it
    %w[a b].each { |queue| worker(queue, OUTCOMES: true) }
    enqueue("Nightly", "a", 1)
    await("begins", 1)
    shut_down("a")
    open_all
    enqueue("Nightly", "b", 2)
    await("success", 2)
    assert_empty lines("begins", 2)
    worker("a", OUTCOMES: true)
    await("success", 1, times: 2)
    await("ends", 1)
    KINDS.each { |kind| client.evict("Nightly#{kind}(#{name})") }
    eventually("no lock") { client.list.empty? }
    enqueue("Nightly", "b", 3)
    await("ends", 3)
  end

  def test_a_retry_of_another_job_neither_takes_the_period_of_an_interrupted_one_nor_is_lost
    %w[a b].each { |queue| worker(queue) }
    push("NightlyPlainJob", 1)
    await_starts(1, "PlainJob")
    shut_down("a")
    open_all
    retried = { class: "NightlyPlainJob", args: [name, "PlainJob-2"], queue: own("b"), jid: "2", retry_count: 0 }
    server.run("LPUSH", "queue:#{own("b")}", JSON.generate(retried))
    eventually("a second try") { lines("fetched", 2).size > 1 }
    worker("a")
    eventually("the parked retry") { server.run("ZRANGE", "schedule", 0, -1).grep(/Job-2.*portalock_line/).any? }
    eventually("the end") { lines("ends", 1).any? }
    assert_empty lines("begins", 2)
  end

  def test_an_interrupted_job_that_another_one_runs_inline_ends_with_its_new_id
    worker("a")
    KINDS.each { |kind| application.run("enqueue(*#{["NightlyNestingPlainJob", own("a"), name, "#{kind}-1"]})") }
    await("begins", 1)
    shut_down("a")
    open_all
    worker("a")
    await("ends", 1)
  end

  def test_an_interrupted_job_without_a_label_resumes
    worker("a")
    enqueue("Undisclosed", "a", 1)
    await("begins", 1)
    shut_down("a")
    open_all
    worker("a")
    await("ends", 1)
  end

  def test_a_duplicate_that_finds_no_holder_after_its_refusal_is_discarded_in_the_next_period
    worker("a", OUTCOMES: true)
    place = "NightlyPlainJob(#{name})"
    %w[question answer].each { |step| touch(step) }
    client.lock(place, label: "job 1") do
      push("NightlyPlainJob", 2)
      eventually("the refusal") { lines("pauses", "question").any? }
    end
    await_members(0, of: place)
    File.delete(path("PlainJob-question"))
    eventually("the answer") { lines("pauses", "answer").any? }
    client.lock(place, label: "job 3", hold_at_least: 3600, linger: false).acquire.release
    File.delete(path("PlainJob-answer"))
    eventually("the discard") { lines("success", 2).any? }
    assert_equal [[], 0], [lines("begins", 2), server.run("ZCARD", "schedule")]
  end

  def test_a_continuation_keeps_its_period_from_a_duplicate = assert_period_is_kept("ContinuingNightly", "RailsJob")

  def test_an_iterable_job_keeps_its_period_from_a_duplicate = assert_period_is_kept("IterableNightly", "PlainJob")

  def assert_period_is_kept(limit, kind)
    %w[a b].each { |queue| worker(queue, OUTCOMES: true) }
    push("#{limit}#{kind}", 1)
    await_starts(1, kind)
    shut_down("a")
    open_all
    application.run("enqueue(*#{["#{limit}#{kind}", own("b"), name, "#{kind}-2"]})")
    eventually("the duplicate") { lines("success", 2).any? }
    worker("a")
    eventually("the end") { lines("ends", 1).any? }
    assert_empty lines("begins", 2)
  end

  def test_a_job_that_has_started_is_not_discarded_for_a_newer_one
    %w[a b].each { |queue| worker(queue) }
    enqueue("Discarded", "a", 1)
    await("begins", 1)
    shut_down("a")
    enqueue("Discarded", "b", 2)
    await("begins", 2)
    worker("a")
    await_parked(1)
    assert_equal 2, server.run("ZRANGE", "schedule", 0, -1).grep(/portalock_started/).size
    open_all
    await("ends", 1)
  end

  def test_a_retry_is_not_discarded_for_a_newer_job
    worker("a")
    touch("1-fails")
    enqueue("Periodic", "a", 1)
    await("fails", 1)
    holders = KINDS.map { |kind| client.lock("Periodic#{kind}(#{name})", label: "job 2").acquire(timeout: LONG) }
    FileUtils.rm(Dir[path("*-fails")])
    retry_all(2)
    await_parked(1)
    open_all
    holders.each(&:release)
    await("ends", 1)
  end

  def test_a_continuation_goes_on_before_the_parked_jobs
    worker("a", THREADS: 2)
    3.times do |id|
      push("ContinuingSingleRailsJob", id)
      await_starts(1)
      await_scheduled(id)
    end
    shut_down("a")
    open_all
    worker("a")
    await_starts(4)
    assert_equal [0, 0, 1, 2], ids("begins", "RailsJob")
    await_no_lines
    assert_no_job_has_failed
  end

  def test_a_continuation_does_not_wait_for_its_own_period
    worker("a")
    push("ContinuingNightlyRailsJob", 1)
    await_starts(1)
    shut_down("a")
    open_all
    worker("a")
    eventually("the end") { lines("ends", 1).any? }
  end

  # RescuingRailsJob decides between two jobs that call +retry_job+ in a +rescue+. One polls, and would starve the other
  # jobs of its key if it kept its turn. The other needs their order, and has to use +retry_on+ like RetryingRailsJob.
  { "RetryingRailsJob" => [1, 0, 2], "YieldingRailsJob" => [1, 2, 0],
    "RescuingRailsJob" => [1, 2, 0] }.each do |job, order|
    define_method(:"test_the_second_run_of_a_#{job}_comes_in_the_order_#{order.join}") do
      worker("a", THREADS: 2)
      holder = client.lock("#{job}(#{name})").acquire
      touch("0-fails")
      3.times { |id| push(job, id) && await_scheduled(id + 1) }
      holder.release
      eventually("the second job") { lines("begins", 1).any? }
      # Wait until the retry is in the schedule too. Rails puts it there only after the lock is released.
      await_scheduled(2)
      application.run("Sidekiq::ScheduledSet.new.select { _1.value.include?('Job-0') }.each(&:add_to_queue).size")
      eventually("the third fetch") { lines("fetched", 0).size >= 3 }
      await_scheduled(2)
      open_all
      eventually("all ends") { ids("ends", "RailsJob").size == 3 }
      assert_equal order, ids("ends", "RailsJob")
    end
  end

  def test_parked_jobs_of_a_removed_class_hold_up_nobody
    worker("a", THREADS: 1)
    holder = client.lock("SinglePlainJob(#{name})").acquire
    20.times { |id| push("RemovedPlainJob", id) }
    push("SinglePlainJob", 20)
    await_scheduled(21)
    kill("a")
    worker("a", DEPLOY: "remove a class")
    eventually("the worker") { server.run("SCARD", "processes") == 2 }
    # Each job of the removed class has to let the next parked job go at once. Otherwise the gem would notice each
    # missing job only after a second, and this would take 20 s.
    assert_operator seconds { holder.release && await_starts(1, "PlainJob") }, :<, 15
  end

  def test_hung_jobs_that_are_interrupted_leave_their_threads_to_others
    worker("a", THREADS: 2)
    [1, 2].each { |id| touch("#{id}-hangs") }
    enqueue("Stopped", "a", 1, 2)
    eventually("four retries") { server.run("ZRANGE", "retry", 0, -1).grep(/interrupted.*Portalock::Lost/).size == 4 }
    open_all
    enqueue("Single", "a", 3)
    await("ends", 3)
  end
end
