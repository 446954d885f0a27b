# frozen_string_literal: true

require_relative "helper"

# Forks, as in servers that load the application first and then fork their workers.
class ForkTest < PortalockTest
  # Runs the block in a child, and returns its result through Marshal. The child ends normally, with its exit handlers,
  # but without those of the test runner.
  def in_child
    reader, writer = IO.pipe
    pid = fork do
      reader.close
      value = begin
        yield
      rescue Exception => e # rubocop:disable Lint/RescueException
        "#{e.class}: #{e.message}"
      end
      writer.write(Marshal.dump(value))
    ensure
      writer.close
      exit_for_good
    end
    writer.close
    Marshal.load(reader.read).tap { Process.wait(pid) }
  ensure
    reader.close
  end

  def test_a_daemon_is_warned_of_the_locks_that_it_drops
    io = ruby(<<~RUBY, server.url, lock_name)
      client = Portalock::Client.new(ARGV[0])
      $locks = [client.lock(ARGV[1]).acquire, client.lock("free")]
      Process.daemon(true, false)
    RUBY
    assert_equal [lock_name], io.read.scan(/Process.daemon drops the held lock "(.*?)"/).flatten
  ensure
    io&.close
  end

  # Runs all finalizers, but not the exit handlers of minitest.
  def exit_for_good
    ObjectSpace.garbage_collect
    $stderr.reopen(File::NULL)
    at_exit { exit! }
    exit
  end

  def raised
    yield
    :nothing
  rescue Portalock::Error => e
    [e.class, e.status]
  end

  def test_inherited_objects_work_in_the_child
    mine = client
    told = Queue.new
    lock = mine.lock(lock_name, label: "kept").on_lost { |loss| told << loss.reason }
    lock.synchronize { nil }
    answers = in_child do
      label = lock.acquire.holders.first.label
      server.cut(lock_name)
      [label, Timeout.timeout(LONG) { told.pop }, mine.lock("#{lock_name}-2", &:verify), mine.stats.acquires]
    end
    assert_equal ["kept", :disconnected, true, 2], answers
    assert lock.synchronize(&:verify)
  end

  def test_the_hold_of_the_parent_is_not_that_of_the_child
    lock = client.lock(lock_name, fencing: true).acquire
    answers = in_child do
      calls = -> { %i[release verify fencing_token holder_id].map { |call| raised { lock.cancel.send(call) } } }
      [*calls.call, lock.try_acquire, *calls.call, lock.close]
    end
    assert_equal [[Portalock::NotHeld, :not_held], false, nil], answers.uniq
    assert lock.verify
    assert_equal 1, server.members(lock_name)
    assert_nil lock.loss
  end

  def test_queries_without_errors_answer_for_the_child
    mine = client
    lock = mine.lock(lock_name).acquire
    answers = in_child { [lock.held?, lock.verified_age, lock.close, mine.close, raised { lock.acquire }] }
    assert_equal [false, nil, nil, nil, [Portalock::Invalid, :invalid]], answers
    assert lock.verify
  end

  def test_a_client_made_in_the_child_works
    lock = client.lock(lock_name).acquire
    answers = in_child do
      own = Portalock::Client.new(server.url).lock(lock_name)
      refused = own.try_acquire
      other = Portalock::Client.new(server.url).lock("#{lock_name}-child")
      [refused, other.synchronize { other.verify }]
    end
    assert_equal [false, true], answers
    assert lock.verify
  end

  def test_garbage_collection_in_the_child_does_not_touch_the_parent
    mine = client
    locks = Array.new(20) { |i| mine.lock("#{lock_name}-#{i}").acquire }
    in_child do
      locks.clear
      4.times { GC.start }
      sleep 0.05
    end
    locks.each { |lock| assert lock.verify }
  end

  def test_workers_of_a_preforking_server_take_turns
    parent = client.lock(lock_name).acquire
    reader, writer = IO.pipe
    workers = Array.new(4) do
      fork do
        lock = Portalock::Client.new(server.url).lock(lock_name)
        lock.synchronize(timeout: LONG) do
          writer.syswrite("+")
          sleep 0.02
          writer.syswrite("-")
        end
      ensure
        exit!
      end
    end
    writer.close
    await_members(5)
    parent.release
    assert_equal "+-" * 4, reader.read
    workers.each { |pid| Process.wait(pid) }
    assert parent.try_acquire
  end

  # The child of a fork inside synchronize leaves the block, too. It does not hold the lock, and keeps its exit status.
  def test_a_fork_inside_synchronize
    lock = client.lock(lock_name)
    lock.synchronize do
      pid = fork or begin
        at_exit { exit!($!.is_a?(SystemExit) ? 7 : 8) }
        exit
      end
      assert_equal 7, Process.wait2(pid).last.exitstatus
      assert lock.verify
    end
  end

  def test_a_fork_while_a_thread_waits
    held_elsewhere
    lock = client.lock(lock_name)
    thread = waiter(lock)
    assert_equal false, in_child { lock.try_acquire }
    assert_predicate thread, :alive?
    await_members(2)
    thread.kill.join
    await_members(1)
  end

  # During the fork the other threads may be anywhere in the library or the gem.
  def test_forks_at_any_moment
    stop = false
    lock = client.lock("#{lock_name}-busy")
    busy = Array.new(2) do
      Thread.new do
        lock.synchronize(timeout: LONG) { nil } until stop
      end
    end
    20.times do
      assert_equal true, in_child { lock.synchronize(timeout: LONG, &:verify) }
      assert_equal true, in_child { Portalock::Client.new(server.url).lock(lock_name).try_acquire }
      await_members(0)
    end
  ensure
    stop = true
    busy.each(&:join)
  end
end
