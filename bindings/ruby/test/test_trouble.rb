# frozen_string_literal: true

require_relative "helper"

# Unusual calls and orders of calls.
class TroubleTest < PortalockTest
  Stop = Class.new(StandardError)

  def assert_free
    await_members(0)
    assert client.lock(lock_name).synchronize(timeout: LONG) { true }
  end

  # The timeout hits the block: the lock was held, and is released.
  def test_a_timeout_inside_the_block
    lock = client.lock(lock_name)
    20.times do
      assert_raises(Timeout::Error) { lock.synchronize { Timeout.timeout(0.005) { sleep } } }
      refute_predicate lock, :held?
    end
    assert_raises(Timeout::Error) { Timeout.timeout(0.05) { lock.synchronize { sleep } } }
    assert_free
  end

  # The timeout can hit the acquire, the block or the release.
  def test_a_timeout_at_any_moment
    lock = client.lock(lock_name)
    60.times do |i|
      Timeout.timeout(0.0002 * (1 + (i % 15))) { loop { lock.synchronize(timeout: LONG) { nil } } }
    rescue Timeout::Error
      refute_predicate lock, :held?
    end
    assert_free
  end

  # Interrupts every single step of the gem's code, also those that an interrupt would seldom hit.
  def test_an_interrupt_at_every_step
    lock = client.lock(lock_name)
    lock.synchronize { nil } # Loads and starts everything that is needed only once.
    steps = interrupted_at_every_step(-> { lock.synchronize(timeout: LONG) { nil } }) do
      refute_predicate lock, :held?
    end
    assert_operator steps, :>, 100
    # The interrupt may come just after a successful acquire.
    interrupted_at_every_step(-> { lock.acquire(timeout: LONG) }) { lock.release if lock.held? }
    assert_free
  end

  def test_an_interrupt_at_every_step_of_a_wait_for_another_thread
    lock = client.lock(lock_name)
    Thread.new { lock.acquire }.join
    work = lambda do
      lock.synchronize(timeout: 0.002) { flunk }
    rescue Portalock::Timeout
      nil
    end
    assert_operator interrupted_at_every_step(work) { refute lock.try_acquire }, :>, 100
    assert lock.release.synchronize(timeout: LONG) { true }
  end

  # A second interrupt can come before the first one is handled completely.
  def test_two_interrupts_in_a_row
    lock = client.lock(lock_name)
    (1..6).each do |gap|
      interrupted_at_every_step(-> { lock.synchronize(timeout: LONG) { nil } }, gap: gap) do
        refute_predicate lock, :held?
      end
    end
    assert_free
  end

  # Ruby does not defer the default action of a signal.
  def test_ctrl_c_at_every_step
    lock = client.lock(lock_name)
    press = -> { Process.kill(:INT, Process.pid) }
    interrupted_at_every_step(-> { lock.synchronize(timeout: LONG) { nil } }, interrupt: press) do
      refute_predicate lock, :held?
    end
    assert_free
  end

  # A signal handler may not lock a mutex itself, so it uses another thread, and waits for it.
  def test_a_signal_handler_can_use_another_lock_at_every_step
    lock = client.lock(lock_name)
    other = client.lock("#{lock_name}-2")
    handler = -> { Thread.new { other.synchronize(timeout: LONG) { nil } }.join(LONG) or flunk }
    interrupted_at_every_step(-> { lock.synchronize(timeout: LONG) { nil } }, interrupt: handler) do
      refute_predicate lock, :held?
    end
    assert_free
  end

  def test_an_interrupt_at_every_step_of_a_close
    interrupt = -> { Thread.current.raise(Stop) }
    %i[lock client].each do |what|
      (1..).find do |step|
        mine = client
        lock = mine.lock(lock_name).acquire(timeout: LONG)
        closing = what == :lock ? lock : mine
        done = interrupted_at(step, 0, interrupt) { closing.close }
        mine.close
        await_members(0)
        done
      end
    end
  end

  # @return the number of steps
  def interrupted_at_every_step(work, gap: 0, interrupt: -> { Thread.current.raise(Stop) })
    (1..).each do |step|
      done = interrupted_at(step, gap, interrupt, &work)
      yield
      return step if done
    end
  end

  # Interrupts the work at this step, and +gap+ steps later. Returns whether it ended before the first one.
  def interrupted_at(step, gap, interrupt)
    thread = Thread.current
    # Between two lines nothing could interrupt twice: Ruby handles interrupts at the end of a method or block.
    kinds = gap.zero? ? %i[line call return b_call b_return c_call c_return] : %i[return b_return]
    trace = TracePoint.new(*kinds) do |point|
      next unless Thread.current == thread && point.path.include?("lib/portalock/")
      next if point.method_id == :backtrace # Ruby is in the middle of a raise, and a second one would be fatal.

      step -= 1
      interrupt.call if [0, -gap].include?(step)
    end
    trace.enable { yield }
    step.positive?
  rescue Stop, Interrupt
    false
  end

  # A second acquire of the same lock object is refused, and does not cancel the first one.
  def test_a_refused_acquire_does_not_cancel_the_first
    holder = held_elsewhere
    lock = client.lock(lock_name)
    thread = waiter(lock) { lock.synchronize(timeout: LONG) { :served } }
    refute lock.try_acquire
    assert_raises(Portalock::Timeout) { lock.synchronize(timeout: 0.01) { flunk } }
    holder.release
    assert_equal :served, thread.join(LONG)&.value
    assert_free
  end

  # Further interrupts come while the first one is handled.
  def test_several_interrupts_at_once
    holder = held_elsewhere
    lock = client.lock(lock_name)
    20.times do
      thread = waiter(lock) { lock.synchronize(timeout: nil) { flunk } }
      5.times { thread.raise(Stop) if thread.alive? }
      thread.kill
      thread.join rescue nil # rubocop:disable Style/RescueModifier
      await_members(1)
    end
    holder.release
    assert_free
  end

  def test_a_block_can_close_its_lock_and_client
    mine = client
    lock = mine.lock(lock_name)
    assert_raises(Portalock::Active) { lock.synchronize { lock.synchronize { flunk } } }
    assert_raises(Portalock::Invalid) { lock.synchronize(&:close) }
    other = mine.lock(lock_name)
    assert_raises(Portalock::Invalid) { other.synchronize { mine.close } }
    assert_free
  end

  def test_a_callback_can_close_its_client
    mine = client
    lock = mine.lock(lock_name).acquire
    told = Queue.new
    lock.on_lost do
      mine.close
      told << lock.closed?
    end
    assert_equal 1, server.cut(lock_name)
    assert_equal true, told.pop
    assert_free
  end

  def test_many_threads_can_close_a_client_while_others_wait
    15.times do |round|
      mine = client
      threads = Array.new(4) do
        lock = mine.lock(lock_name)
        Thread.new do
          loop { lock.synchronize(timeout: LONG) { nil } }
        rescue Portalock::Cancelled, Portalock::Invalid
          :closed
        end
      end
      sleep 0.0005 * round
      closers = Array.new(3) { Thread.new { mine.close } }
      assert_equal [:closed] * 4, threads.map { |thread| thread.join(LONG)&.value }
      closers.each(&:join)
    end
    assert_free
  end

  # With GC.stress every allocation collects all garbage.
  def test_the_garbage_collector_can_run_at_any_moment
    lock = client.lock(lock_name)
    told = Queue.new
    lock.on_lost { |loss| told << loss }
    GC.stress = true
    3.times { lock.synchronize(timeout: LONG) { lock.holders } }
    lock.acquire(timeout: LONG)
    GC.stress = false
    server.cut(lock_name)
    assert_equal :disconnected, told.pop.reason
  ensure
    GC.stress = false
  end

  def test_signals_do_not_disturb_locks
    before = trap(:USR2) { nil }
    over = false
    sender = Thread.new do
      until over
        Process.kill(:USR2, Process.pid)
        sleep 0.0002
      end
    end
    locks = Array.new(2) { client.lock(lock_name) }
    threads = locks.map { |lock| Thread.new { 50.times { lock.synchronize(timeout: LONG, &:verify) } } }
    threads.each { |thread| assert thread.join(LONG) }
  ensure
    over = true
    sender&.join
    trap(:USR2, before || "DEFAULT")
  end

  # Otherwise the lock would stay held after its holder's death.
  def test_child_processes_inherit_no_connection
    client.lock(lock_name).synchronize do
      list = IO.popen(%w[ls -l /dev/fd/], &:read)
      refute_empty list
      refute_match(/^s|socket:|eventfd/, list)
    end
  end

  def test_the_lock_is_free_after_exit_kill_or_exec_in_the_block
    [%(exit 3), %(abort), %(exit!), %(exec "true"), %(Process.kill(:KILL, $$); sleep)].each do |how|
      child = ruby("Portalock::Client.new(ARGV[0]).lock(ARGV[1]).synchronize { #{how} }", server.url, lock_name)
      assert_equal "", child.read.to_s.strip, how
      child.close
      await_members(0)
    end
  end

  # The first acquire needs descriptors for events, for the keep-alive thread and for a connection.
  def test_the_limit_of_open_files_is_named_in_the_error
    url = server.url
    acquire = -> { Portalock::Client.new(url).lock(lock_name).acquire(timeout: 0.05) }
    refused = (0..40).lazy.map { |more| starved(more, &acquire) }.take_while(&:itself).to_a
    refute_empty refused
    refused.each do |error, limit|
      assert_instance_of Portalock::TooManyFiles, error
      assert_equal "this process may open no more files (limit #{limit})", error.message
    end
  end

  # The error with only this many more open files permitted, and the limit.
  def starved(more)
    GC.disable # It would close the descriptors of earlier tests, and the acquire would get those.
    soft, hard = Process.getrlimit(:NOFILE)
    limit = File.open(File::NULL, &:fileno) + more
    Process.setrlimit(:NOFILE, limit, hard)
    yield
    nil
  rescue StandardError => e
    [e, limit]
  ensure
    Process.setrlimit(:NOFILE, soft, hard)
    GC.enable
  end
end
