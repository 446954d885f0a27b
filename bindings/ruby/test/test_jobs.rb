# frozen_string_literal: true

require_relative "jobs/case"

# The limits of jobs, with real workers.
class JobsTest < JobsCase
  # A proxy between one worker and the server. After {#silence} it forwards nothing, not even the end of a connection.
  class Relay
    def initialize(path, target)
      listener = UNIXServer.new(path)
      @silent = false
      Thread.new do
        loop { [listener.accept, UNIXSocket.new(target)].permutation { |from, to| Thread.new { copy(from, to) } } }
      end
    end

    def silence = (@silent = true)

    private

    def copy(from, to)
      loop { from.readpartial(65_536).then { |data| to.write(data) unless @silent } }
    rescue IOError, SystemCallError
      to.close unless @silent
    end
  end

  def test_jobs_beyond_the_limit_come_again_without_using_up_a_retry
    queues = %w[a b c].each { |queue| worker(queue) }
    9.times do |id|
      enqueue("Pair", queues[id % 3], id)
      id < 2 ? await("begins", id) : touch(id)
    end
    await_parked(7)
    assert_equal(4, journal.count { |verb,| verb == "begins" })
    2.times { |id| touch(id) }
    9.times { |id| await("ends", id) }
    assert_equal(["1"] * 18, journal.filter_map { |verb, *, tries| tries if verb == "begins" })
    assert_equal [2, 2], KINDS.map { most_at_once(_1) }
    eventually { journal.count { |verb,| verb == "after" } == 9 }
    assert_no_job_has_failed
  end

  def test_a_killed_worker_and_the_next_never_hold_together
    %w[a b].each { |queue| worker(queue) }
    enqueue("Waiting", "a", 1)
    first = await("begins", 1)
    touch(3)
    enqueue("Waiting", "b", 3, key: "another")
    await("ends", 3)
    enqueue("Waiting", "b", 2)
    await_waiters
    assert_empty lines("begins", 2)
    # The killed worker's place has to become free sooner than the session timeout of 4 s.
    assert_operator seconds { kill("a") && await("begins", 2) }, :<, 3
    first.zip(lines("begins", 2).sort) { |before, after| assert_operator after[2].to_i, :>, before[2].to_i }
  end

  def test_a_job_that_is_cut_off_sees_its_loss_before_the_next_begins
    relay = Relay.new(path("relay"), server.url.delete_prefix("unix://"))
    worker("a", "unix://#{path("relay")}")
    worker("b")
    enqueue("Waiting", "a", 1)
    await("begins", 1)
    enqueue("Waiting", "b", 2)
    await_waiters
    relay.silence
    await("begins", 2)
    KINDS.each do |kind|
      steps = journal.select { |verb, id| id.start_with?(kind) && %w[begins loses].include?(verb) }
      assert_equal %w[begins loses begins], steps.map(&:first)
      eventually { journal.any? { |line| line.first(2) == ["loss.portalock", "Waiting#{kind}(#{name})"] } }
    end
    eventually { log.match?(/ERROR.*portalock: the lock is lost.* state=lost/) }
  end

  def test_a_conflict_discards_a_job
    %w[a b].each { |queue| worker(queue) }
    enqueue("Discarded", "a", 1)
    await("begins", 1)
    enqueue("Discarded", "b", 2)
    eventually { log.scan("the job is discarded").size == 2 }
    assert_equal [[], [], 0], [lines("begins", 2), lines("after", 2), server.run("ZCARD", "schedule")]
    if application.run("RailsJob.respond_to?(:after_discard)") == "true"
      eventually("after_discard") { journal.include?(%w[discarded RailsJob-2 Portalock::Locked]) }
    end
    assert_no_job_has_failed
  end

  def test_a_deployment_discards_no_job_for_its_own_hold
    worker("old", queue: "a", CLEAN_UP: 1)
    enqueue("Discarded", "a", 1)
    await("begins", 1)
    worker("new", queue: "a")
    signal("old", :TERM)
    await("begins", 1, times: 2)
    touch(1)
    await("ends", 1)
    assert_includes log, "the job is put off"
    refute_includes log, "the job is discarded"
    assert_no_job_has_failed
  end

  def test_a_job_is_retried_after_its_own_period_in_which_another_is_discarded
    worker("a")
    FileUtils.touch(KINDS.map { |kind| path("#{kind}-1-fails") })
    open_all
    enqueue("Periodic", "a", 1)
    await("fails", 1)
    enqueue("Periodic", "a", 2)
    eventually { log.scan("the job is discarded").size == 2 }
    FileUtils.rm(Dir[path("*-fails")])
    retry_all(2)
    await("ends", 1)
    assert_empty lines("begins", 2)
  end

  def test_a_conflict_keeps_the_count_of_retries
    worker("a")
    FileUtils.touch(KINDS.map { |kind| path("#{kind}-1-fails") })
    enqueue("Retried", "a", 1)
    await("fails", 1)
    enqueue("Retried", "a", 2)
    await("begins", 2)
    retry_all(2)
    await_parked(1)
    touch(2)
    eventually { server.run("ZCARD", "dead") == 2 }
    assert_equal [4, 0], [lines("fails", 1).size, server.run("ZCARD", "retry")]
  end

  def test_a_job_never_runs_beyond_any_of_its_limits
    %w[a b].each { |queue| worker(queue, queue: "a") }
    enqueue("Twice", "a", 0, key: "first")
    await("begins", 0)
    [1, 2].each do |id|
      enqueue("Twice", "a", id, key: "first")
      await_parked(id)
    end
    # Jobs 1 and 2 are parked for their key. They must not occupy the second place of the limit that all keys share, so
    # a job with another key can start.
    enqueue("Twice", "a", 3, key: "second")
    await("begins", 3)
    enqueue("Twice", "a", 4, 5, key: "third")
    await_parked(4)
    open_all
    6.times { |id| await("ends", id) }
    KINDS.each do |kind|
      assert_equal [2, [0, 1, 2]], [most_at_once(kind), ids("begins", kind).select { _1 < 3 }]
    end
    assert_no_job_has_failed
  end

  def test_jobs_never_exceed_the_greatest_limit_while_a_deployment_changes_it
    { "one" => 1, "two" => 2, "three" => 3 }.each { |queue, to| worker(queue, TO: to) }
    enqueue("Sized", "two", 0, 1)
    [0, 1].each { |id| await("begins", id) }
    enqueue("Sized", "three", 2)
    await("begins", 2)
    enqueue("Sized", "one", 3)
    enqueue("Sized", "three", 4)
    await_parked(2)
    open_all
    5.times { |id| await("ends", id) }
    assert_equal [3, 3], KINDS.map { most_at_once(_1) }
    assert_no_job_has_failed
  end

  # Workers of 0.3.0 take an ordinary lock for a limit of 1, and a permit of a semaphore for a higher limit. The test
  # stands in for them by holding those.
  def test_the_limit_holds_beside_workers_of_the_last_release
    { "one" => 1, "two" => 2 }.each { |queue, to| worker(queue, TO: to) }
    names = KINDS.map { |kind| "Sized#{kind}(#{name})" }
    locks = names.map { |lock| client.lock(lock).acquire }
    enqueue("Sized", "two", 0, 1)
    # One job can be parked before the other has written its start to the journal, so wait for both events.
    await_a_start
    await_parked(1)
    assert_equal [1, 1], KINDS.map { most_at_once(_1) }
    locks.each(&:release)
    open_all
    [0, 1].each { |id| await("ends", id) }

    permits = all_permits(names)
    enqueue("Sized", "one", 2)
    await_parked(1)
    permits.each(&:release)
    await("ends", 2)
    assert_no_job_has_failed
  end

  def test_a_server_that_is_away_discards_no_job
    locks = RedisServer.new
    locks.kill
    worker("a", "#{locks.url}?socket_timeout=0.5")
    [1, 2].each { |id| touch(id) }
    enqueue("Discarded", "a", 1)
    await("fetched", 1, times: 2)
    locks.start
    await("ends", 1)
    # Wait for the releases before stopping the server. A job whose release meets the stopped server would report a lost
    # lock.
    KINDS.each { |kind| eventually { log.match?(/#{kind}\(#{name}\) holder=\w+ state=released/) } }
    Process.kill(:STOP, locks.pid)
    enqueue("Discarded", "a", 2, key: "another")
    await("fetched", 2, times: 2)
    Process.kill(:CONT, locks.pid)
    await("ends", 2)
    assert_no_job_has_failed
  ensure
    locks&.stop
  end

  def test_a_job_stays_in_its_worker_while_its_queue_is_away_too
    worker("a")
    [1, "1-stalls"].each { |id| touch(id) }
    enqueue("Discarded", "a", 1)
    await("fetched", 1)
    begin
      server.kill
      FileUtils.rm(Dir[path("*-stalls")])
      eventually { log.scan("cannot be enqueued again").size >= 4 }
    ensure
      server.start
    end
    await("ends", 1)
    assert_equal 2, lines("begins", 1).size
  end

  def test_rails_is_told_of_waits_holds_and_losses
    holder = held_elsewhere
    application.run(<<~RUBY.tr("\n", ";"))
      Process.wait(fork do
        begin Portalock.synchronize(#{lock_name.inspect}, timeout: 0.2) { nil }; rescue Portalock::Busy; end
        Portalock.synchronize("free") { sleep 0.2 }
        begin Portalock.synchronize("outer") { Portalock.synchronize("inner", grace: 0) { Portalock.client.evict("inner") } }
        rescue Portalock::Lost; end
      end)
    RUBY
    holder.release
    wanted = ["wait #{lock_name}", "wait free", "hold free", "wait outer", "wait inner", "hold inner", "loss inner",
              "hold outer"]
    assert_equal(wanted, journal.map { |event, lock| "#{event.delete_suffix(".portalock")} #{lock}" })
    assert_equal(%w[false true], journal.first(2).map { |line| line[2] })
    journal.values_at(0, 2).each { |line| assert_operator line.last.to_i, :>=, 190 }
    assert_match(/INFO.*portalock: acquired channel=free holder=/, log)
  end
end
