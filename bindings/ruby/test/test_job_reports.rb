# frozen_string_literal: true

require_relative "jobs/case"

# Sidekiq's error handlers learn of an error that keeps jobs from their locks, if no retry can fix it.
class JobReportsTest < JobsCase
  def refused_url = "#{server.url}?user=nobody&pass=wrong"

  def push(job, id) = application.run("enqueue(*#{[job, own("a"), name, "#{job[/(Rails|Plain)Job/]}-#{id}"]})")

  # Returns the class of each reported error, with the number of jobs that were in the schedule at that moment.
  def reports = journal.filter_map { |verb, _, *words| words if verb == "reported" }

  KINDS.each do |kind|
    define_method("test_a_refused_login_of_a_#{kind}_is_reported_once_and_after_the_job_is_stored") do
      push("Single#{kind}", 1)
      worker("a", refused_url, MIDDLEWARE: "broken_error_handler frozen_schedule")
      eventually("a report") { reports.any? }
      (2..4).each { |id| push("Single#{kind}", id) }
      await_count(4, "postponed") { server.run("ZCARD", "schedule") }
      assert_equal [%w[Portalock::AuthError 1]], reports
      assert_no_job_has_failed
    end
  end

  # A job that still counted as running would be enqueued a second time at a shutdown.
  def test_a_handler_that_hangs_does_not_keep_the_job_running
    push("SinglePlainJob", 1)
    worker("a", refused_url, MIDDLEWARE: "hanging_error_handler frozen_schedule", THREADS: 1)
    eventually("a report") { reports.any? }
    push("SinglePlainJob", 2)
    await_count(2, "postponed") { server.run("ZCARD", "schedule") }
  end

  def test_an_outage_is_not_reported
    worker("a", "unix:///nonexistent/redis.sock", MIDDLEWARE: "broken_error_handler")
    enqueue("Discarded", "a", 1)
    await("fetched", 1, times: 2)
    assert_empty reports
  end

  def test_a_refused_login_is_reported_while_all_jobs_are_parked
    client.lock("SinglePlainJob(#{name})") do
      park_three_jobs
      worker("a", refused_url, MIDDLEWARE: "repairing_error_handler broken_error_handler")
      eventually("a report") { reports.any? }
    end
    assert_the_jobs_run_in_order
  end

  # The first job meets the error when the worker "b" has chosen it to run next, and is chosen again during the report.
  def test_a_report_costs_no_job_its_turn
    client.lock("SinglePlainJob(#{name})") { park_three_jobs }
    middleware = "repairing_error_handler slow_error_handler broken_error_handler no_watch"
    worker("a", refused_url, MIDDLEWARE: middleware, THREADS: 1)
    worker("b")
    eventually("a report") { reports.any? }
    assert_the_jobs_run_in_order
  end

  def park_three_jobs
    worker("a")
    (1..3).each do |id|
      push("SinglePlainJob", id)
      await_count(id, "parked") { server.run("ZCARD", "schedule") }
    end
    kill("a")
  end

  def assert_the_jobs_run_in_order
    open_all
    await_count(3, "ends") { ids("ends", "PlainJob").size }
    assert_equal [[1, 2, 3], 1], [ids("begins", "PlainJob"), reports.size]
    assert_no_job_has_failed
  end
end
