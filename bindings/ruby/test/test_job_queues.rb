# frozen_string_literal: true

require "json"
require_relative "jobs/case"

# Limits on a queue that cannot park jobs, with real workers of Delayed Job.
class JobQueuesTest < JobsCase
  SCRIPT = "delayed.rb"
  TIMES = %w[enqueued_at scheduled_at].freeze

  def push(job, queue, id, *others) = application.run("enqueue(*#{[job, own(queue), "Job-#{id}", *others]}).class")

  def stored(queue, question) = application.run("stored(#{own(queue).inspect}).#{question}")

  def await_line(verb, id, times: 1) = eventually("#{verb} #{id}") { lines(verb, id).size >= times }

  # Waits until the job in this queue has been put off twice, so that a job which has gone back is delivered too.
  def await_postponements(queue)
    ids = []
    eventually("two postponements") { (ids |= [stored(queue, "first.id")]).size > 2 }
  end

  # Returns what the job says at each of its starts: its count of executions, its tenant, its locale and its arguments.
  def starts(id) = lines("begins", id).map { |line| line.drop(2).join(" ") }

  # Lets a job run after it has been put off. Yields while it still cannot run.
  def run_after_postponements(job, id, *others, queue: "a")
    open_all
    client.lock("single()") do
      push(job, queue, id, *others)
      await_postponements(queue)
      yield if block_given?
    end
    await_line("ends", id)
  end

  def test_a_limit_holds_across_workers
    %w[a b c].each { |queue| worker(queue) }
    { "a" => 1, "b" => 2 }.each do |queue, id|
      push("PairJob", queue, id)
      await_line("begins", id)
    end
    push("PairJob", "c", 3)
    await_postponements("c")
    assert_empty starts(3)
    open_all
    [1, 2, 3].each { |id| await_line("ends", id) }
    assert_equal 2, most_at_once("Job")
    assert_equal([["1 nobody de"]] * 3, [1, 2, 3].map { |id| starts(id) })
  end

  def test_a_postponed_job_keeps_its_tenant_and_its_locale
    worker("a")
    %w[TenantJob DeletingJob TransactionJob NestingJob DemandingJob].each_with_index do |job, id|
      run_after_postponements(job, id)
      assert_equal ["1 acme de"], starts(id), job
    end
  end

  def test_a_postponed_job_with_a_tenant_differs_only_in_its_times
    %w[TenantJob DeletingJob EncryptedJob].each do |job|
      push(job, job, 1)
      before, after = deliver_in_vain(job)
      assert_equal before.except(*TIMES), after.except(*TIMES), job
      assert_equal before.keys, after.keys, job
    end
  end

  def test_a_postponed_job_without_a_tenant_is_serialized_anew
    push("RenewedJob", "a", 1)
    before, after = deliver_in_vain("a")
    changed = before.keys.reject { |key| before[key] == after[key] }
    assert_equal %w[priority token request], changed - TIMES
  end

  def deliver_in_vain(queue)
    open_all # A job that runs by mistake must not block the application.
    JSON.parse(client.lock("single()") { application.run("before_and_after_delivery(#{own(queue).inspect})") })
  end

  def test_encrypted_arguments_are_never_stored_in_clear
    ways = [["EncryptedJob", nil], %w[WrappedJob execute], %w[WrappedJob deserialize]]
    ways.each_with_index do |(job, wrapped), id|
      queue = "queue#{id}"
      worker(queue, DECRYPT: wrapped)
      run_after_postponements(job, id, "top-secret", queue:) do
        refute_includes stored(queue, "pluck(:handler)"), "top-secret", wrapped
      end
      assert_match(/\A1 \w+ \w+ top-secret\z/, starts(id).join("\n"))
    end
  end

  def test_a_job_that_no_queue_has_delivered_is_serialized_by_its_class
    open_all
    job = "TenantJob.new('Job-1').tap { _1.queue_name = #{own("a").inspect} }"
    client.lock("single()") { application.run("Current.set(tenant: 'caller') { #{job}.perform_now }") }
    worker("a")
    await_line("begins", 1)
    assert_equal ["1 caller en"], starts(1)
  end

  def test_a_job_that_could_not_go_back_is_serialized_by_its_class
    worker("a")
    client.lock("single()") do
      push("StayingJob", "a", 1)
      await_line("stays", 1)
    end
    await_line("begins", 1)
    assert_equal ["1"], starts(1)
  end

  def test_postponements_use_up_no_attempt_of_a_retry
    worker("a")
    FileUtils.touch(path("Job-1-fails"))
    run_after_postponements("DeletingJob", 1)
    assert_equal(["1 acme", "2 acme"], starts(1).map { |start| start[/\d \w+/] })
  end

  def test_an_error_after_a_postponement_counts_as_an_attempt
    push("FailingJob", "a", 1)
    deliver_in_vain("a")
    assert_equal "[0, 1]", stored("a", "map { _1.payload_object.job_data['exception_executions'].values.sum }")
  end

  def test_a_killed_worker_frees_its_place_and_its_job_runs_again
    %w[a b].each { |queue| worker(queue) }
    push("SingleJob", "a", 1)
    await_line("begins", 1)
    push("SingleJob", "b", 2)
    await_postponements("b")
    kill("a")
    await_line("begins", 2)
    worker("a")
    await_postponements("a")
    open_all
    await_line("ends", 1)
    assert_equal ["begins Job-1", "begins Job-2", "ends Job-2", "begins Job-1", "ends Job-1"],
                 journal.map { _1.first(2).join(" ") }
  end

  def test_a_job_that_a_deployment_has_ended_warns_of_its_own_period_and_waits_for_a_minute
    worker("a")
    push("NightlyJob", "a", 1)
    await_line("begins", 1)
    first = stored("a", "first.id")
    kill("a")
    eventually("only a period") { client.holders("NightlyJob()").map(&:period_only) == [true] }
    deployed = Time.now.to_f
    worker("a")
    eventually("a postponement") { stored("a", "first.id") != first }
    assert_includes (deployed + 60)..(Time.now.to_f + 60), stored("a", "first.run_at.to_f").to_f
    assert_equal 1, log.scan(/WARN.*NightlyJob job \S+ meets its own period/).size

    open_all
    client.evict("NightlyJob()")
    stored("a", "update_all(run_at: Time.now)")
    await_line("ends", 1)
    assert_equal 2, starts(1).size
  end

  # Delivers a job with this test's limit, and returns when it is due again.
  def due_time(**limit)
    open_all
    application.run("due_time(#{name.inspect}, **#{limit})").to_f
  end

  # Begins a period in a free place of this test's limit.
  def begin_period(seconds, to: 1)
    lock = client.lock(Portalock::Maker.place("#{name}()", to), hold_at_least: seconds, linger: false)
    lock.acquire.release
  end

  # Returns for how many seconds a job with this limit is put off, as a range that allows for a slow machine.
  def postponement(**limit)
    before = Time.now.to_f
    due = due_time(**limit)
    (due - Time.now.to_f)..(due - before)
  end

  def test_a_job_is_due_when_the_earliest_period_ends
    application.run("true") # Wait for the application's start, which could use up the period.
    begin_period(3600, to: 2)
    earliest = Time.now.to_f + 55
    begin_period(55, to: 2)
    due = due_time(to: 2, hold_at_least: 55, delay: 0.1)
    assert_includes (earliest - 0.01)..(Time.now.to_f + 55), due
    refute_includes log, "own period"
  end

  def test_a_long_period_postpones_a_job_for_a_minute_or_for_its_delay
    begin_period(3600)
    assert_includes postponement(hold_at_least: 3600), 60
    assert_operator postponement(hold_at_least: 3600, delay: 600).end, :>=, 600
  end

  def test_a_job_does_not_wait_for_the_period_of_a_live_holder_which_may_give_it_back
    client.lock("#{name}()", hold_at_least: 3600) do
      assert_operator postponement(hold_at_least: 3600, delay: 1).begin, :<=, 1.25
    end
  end

  def test_a_job_waits_for_no_period_if_another_place_can_become_free_at_any_moment
    begin_period(3600, to: 2)
    client.lock(Portalock::Maker.place("#{name}()", 2)) do
      assert_operator postponement(to: 2, hold_at_least: 3600, delay: 1).begin, :<=, 1.25
    end
  end
end
