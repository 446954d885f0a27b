# frozen_string_literal: true

require "json"
require_relative "jobs/case"

# Parked jobs in large numbers, on a full server, and through deployments, with real workers.
class JobBacklogsTest < JobsCase
  def teardown
    server.run("CONFIG", "SET", "maxmemory", 0)
    super
  end

  def hold(key: name) = KINDS.map { |kind| client.lock("Single#{kind}(#{key})").acquire }

  # Parks jobs with these ids, and returns the locks that keep them waiting. The worker has one thread, so the jobs are
  # parked in the order of the queue.
  def park(ids)
    worker("a", THREADS: 1)
    hold.tap do
      enqueue("Single", "a", *ids)
      await_parked(ids.size)
    end
  end

  def assert_drained(expected)
    await("ends", expected.last)
    await_no_lines
    KINDS.each { |kind| assert_equal expected.to_a, ids("ends", kind) }
    assert_no_job_has_failed
  end

  def schedule = server.run("ZRANGE", "schedule", 0, -1, "WITHSCORES").each_slice(2).to_h

  def bring_forward(key) = server.run("ZUNIONSTORE", key, 1, key, "WEIGHTS", 0)

  def stat(field) = server.run("INFO", "stats")[/^#{field}:(\d+)/, 1].to_i

  def backlog(code) = application.run("Portalock::Backlog.#{code}")

  def test_a_backlog_is_stored_once_and_drains_on_a_full_server_also_when_it_comes_due
    holders = park(1..20)
    sets = server.run("KEYS", "portalock:*").flat_map { |key| server.run("ZRANGE", key, 0, -1) }
    assert_empty sets.grep(/args/)
    kill("a")
    bring_forward("schedule")
    server.run("CONFIG", "SET", "maxmemory", 1)
    locks = RedisServer.new
    holders.each(&:release)
    open_all
    worker("b", locks.url, queue: "a")
    eventually("all jobs") { KINDS.all? { |kind| ids("ends", kind).sort == [*1..20] } }
    await_no_lines
  ensure
    locks&.stop
  end

  def test_jobs_are_renewed_before_they_come_due_and_keep_their_order
    holders = park(1..210)
    before = schedule
    server.run("KEYS", "portalock:parked:state:*").each { |key| server.run("HSET", key, "renew_at", 1) }
    eventually("renewed") { schedule.all? { |job, due| due.to_f > before.fetch(job).to_f } }
    application.run('Sidekiq::ScheduledSet.new.select { _1.value[/Job-(\d+)/, 1].to_i < 205 }.each(&:delete).size')
    open_all
    holders.each(&:release)
    assert_drained 205..210
  end

  def test_jobs_whose_keys_are_lost_come_due_and_run_in_their_order
    holders = park(1..10)
    assert_operator schedule.values.map(&:to_f).max, :<=, Time.now.to_f + 601
    server.run("DEL", *server.run("KEYS", "portalock:*"))
    enqueue("Single", "a", 11)
    await_parked(11)
    bring_forward("schedule")
    eventually("parked again") { schedule.values.count { _1.to_f.positive? } == 22 }
    open_all
    holders.each(&:release)
    assert_drained 1..11
  end

  def test_keys_that_wait_for_a_period_cost_little_and_go_on_after_its_removal
    worker("a")
    open_all
    50.times { |key| enqueue("Hourly", "a", key, key + 100, key:) }
    await_count(100, "at rest") { server.run("ZCARD", "portalock:parked:resting") }
    pings = connections = nil
    took = seconds do
      server.run("CONFIG", "RESETSTAT")
      sleep 2
      connections = stat("total_connections_received")
      pings = server.run("INFO", "commandstats")[/^cmdstat_publish:calls=(\d+)/, 1].to_i
    end
    assert_operator pings, :<, 25 * took
    # One connection is the test's own. Sidekiq may open others, because it connects only when it first needs to.
    assert_operator connections, :<=, 3
    server.run("DEL", *server.run("KEYS", "*-lock-hold"))
    bring_forward("portalock:parked:resting")
    await_ends(100)
    await_no_lines
  end

  def test_more_lines_than_fit_into_the_front_of_a_queue_keep_their_order
    worker("a", THREADS: 1)
    holders = Array.new(30) { |key| hold(key:) }.flatten
    30.times { |key| enqueue("Single", "a", *Array.new(3) { (key * 3) + _1 }, key:) }
    await_parked(90)
    signal("a", :TSTP)
    worker("watcher")
    sleep 2.5 # Let the quieted worker's last fetch time out, or it would take a job from the queue.
    holders.each(&:release)
    eventually("all lines have called") { server.run("KEYS", "portalock:line:called:*").size == 60 }
    # The front of the queue is full, so some jobs that are chosen to run next still wait for room there. Give the gem
    # time to mistake those for lost, which it must not do.
    sleep 2
    assert_equal 32, server.run("LLEN", "queue:#{own("a")}")
    open_all
    worker("b", queue: "a")
    await_ends(90)
    KINDS.each { |kind| assert_equal [*0...90], ids("begins", kind).group_by { _1 / 3 }.sort.flat_map(&:last) }
  end

  def test_urgent_jobs_pass_any_backlog_of_a_queue_without_workers
    park = "Portalock::ParkingLine.new(\"Single\#{kind}(#{name})\", 1, 'bulk').park({ 'queue' => 'bulk' }, nil)"
    application.run("#{KINDS}.each { |kind| 1500.times { #{park} } }")
    server.run("ZREMRANGEBYRANK", "schedule", 0, 699)
    worker("a", THREADS: 1)
    open_all
    enqueue("Single", "a", *1..3)
    await("ends", 3)
    KINDS.each { |kind| assert_equal [1, 2, 3], ids("ends", kind) }
    assert_equal [2298, 2], [server.run("ZCARD", "schedule"), server.run("LLEN", "queue:bulk")]
  end

  { beside: true, after: false }.each do |word, rolling|
    define_method(:"test_an_interrupted_job_runs_first_if_the_next_worker_starts_#{word}_the_old_one") do
      old = worker("a", THREADS: 3)
      enqueue("Single", "a", 0)
      await("begins", 0)
      enqueue("Single", "a", *1..5)
      await_parked(5)
      worker("b", queue: "a") if rolling
      signal("a", :TERM)
      await_exit(old)
      open_all
      worker("b", queue: "a") unless rolling
      assert_drained 0..5
    end
  end

  def test_jobs_of_a_removed_limit_run_side_by_side
    holders = park(1..3)
    kill("a")
    holders.each(&:release)
    worker("b", queue: "a", THREADS: 8, DEPLOY: "remove")
    (1..3).each { |id| await("begins", id) }
    await_no_lines
  end

  def test_jobs_of_a_renamed_limit_move_to_its_new_line_in_their_order
    holders = park(1..40)
    kill("a")
    holders.each(&:release)
    # Each job has to let the next job parked under the old name go at once. Otherwise the gem would notice each missing
    # job only after a second, and the 40 jobs would take longer than the test waits.
    worker("b", queue: "a", DEPLOY: "rename")
    await("fetched", 40, times: 2)
    open_all
    assert_drained 1..40
  end

  def test_a_line_at_rest_finds_out_that_a_deployment_has_removed_its_limit
    holders = park(1..2)
    kill("a")
    server.run("KEYS", "portalock:parked:state:*").each { |key| server.run("HSET", key, "checked_at", 1) }
    worker("b", queue: "a", DEPLOY: "remove")
    await("begins", 2)
    assert holders.all?(&:held?)
  end

  def test_jobs_that_release_0_4_has_parked_run_first_and_once
    enqueue("Single", "a", *1..5)
    while (job = server.run("RPOP", "queue:#{own("a")}"))
      park_as_the_earlier_release(JSON.parse(job))
    end
    enqueue("Single", "a", 6)
    open_all
    worker("a")
    assert_drained 1..6
  end

  def park_as_the_earlier_release(job)
    line = "#{job["wrapped"] || job["class"]}(#{name})"
    turn = server.run("INCR", "portalock:turn")
    payload = JSON.generate({ portalock_turn: turn, **job.except("enqueued_at"), portalock_line: [line, 1] })
    server.run("ZADD", "schedule", Time.now.to_f + 600, payload)
    server.run("ZADD", "portalock:line:jobs:#{line}", turn, "#{job["queue"]}\n#{payload}")
    server.run("HSET", "portalock:line:state:#{line}", "places", 1)
    server.run("ZADD", "portalock:lines", 0, line)
  end

  def test_a_backlog_tells_its_size_and_age_by_queue_and_by_key
    holders = nil
    took = seconds { (holders = park(1..3)) && sleep(0.3) }
    assert_equal "6", backlog("by_queue.fetch(#{own("a").inspect}).size")
    assert_equal "[3, 3]", backlog("by_key.values.map(&:size)")
    ["of_queue(#{own("a").inspect})", "of_key(SinglePlainJob, #{name.inspect})"].each do |question|
      assert_includes 0.29..(took + LONG), backlog("#{question}.latency").to_f
    end
    application.run("Sidekiq::ScheduledSet.new.clear")
    assert_equal %w[{} {} 0.0], ["by_queue", "by_key", "of_queue('none').latency"].map { backlog(_1) }
    await_no_lines
    holders.each(&:release)
  end
end
