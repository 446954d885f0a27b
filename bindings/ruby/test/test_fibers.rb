# frozen_string_literal: true

require_relative "helper"

# A minimal fiber scheduler. Fibers can wait for IO, for a time, or until another thread wakes them.
class TinyScheduler
  def initialize
    @readable = {}
    @writable = {}
    @timers = {}
    @woken = Thread::Queue.new
    # Without this reference a blocked fiber could be garbage collected.
    @blocked = {}
    @wake, @waker = IO.pipe
  end

  def fiber(&block)
    Fiber.new(blocking: false, &block).tap(&:resume)
  end

  def run
    step until @readable.empty? && @writable.empty? && @timers.empty? && @blocked.empty?
  end

  def close
    run
    [@wake, @waker].each(&:close)
  end

  def io_wait(io, events, timeout = nil)
    fiber = Fiber.current
    @readable[io] = fiber if events & IO::READABLE != 0
    @writable[io] = fiber if events & IO::WRITABLE != 0
    @timers[fiber] = now + timeout if timeout
    Fiber.yield || false
  ensure
    @readable.delete_if { |_, waiting| waiting.equal?(fiber) }
    @writable.delete_if { |_, waiting| waiting.equal?(fiber) }
    @timers.delete(fiber)
  end

  def kernel_sleep(duration = nil)
    block(:sleep, duration)
    true
  end

  def block(_blocker, timeout = nil)
    fiber = Fiber.current
    @timers[fiber] = now + timeout if timeout
    @blocked[fiber] = true
    Fiber.yield || false
  ensure
    @blocked.delete(fiber)
    @timers.delete(fiber)
  end

  # Can be called from any thread.
  def unblock(_blocker, fiber)
    @woken << fiber
    @waker.write_nonblock(".")
  rescue IO::WaitWritable
    nil # The pipe is full, so the scheduler wakes anyway.
  end

  # Raises an error in a waiting fiber, as schedulers do for a timeout.
  def interrupt(fiber, error)
    fiber.raise(error)
  end

  private

  def now
    Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end

  def step
    first = @timers.values.min
    patience = first && [first - now, 0].max
    readable, writable = IO.select([@wake, *@readable.keys], @writable.keys, [], patience)
    @wake.read_nonblock(4096, exception: false) if readable&.delete(@wake)
    readable&.each { |io| @readable[io]&.resume(IO::READABLE) }
    writable&.each { |io| @writable[io]&.resume(IO::WRITABLE) }
    @woken.pop.then { |fiber| fiber.resume(true) if fiber.alive? } until @woken.empty?
    @timers.select { |_, time| time <= now }.each_key { |fiber| fiber.resume(false) if fiber.alive? }
  end
end

# A wait blocks only its own fiber.
class FibersTest < PortalockTest
  Stop = Class.new(StandardError)

  def with_scheduler
    Thread.new do
      scheduler = TinyScheduler.new
      Fiber.set_scheduler(scheduler)
      yield scheduler
    end.join(LONG) or flunk "the scheduler does not end"
  end

  def test_fibers_of_one_thread_hand_the_lock_over
    mine = client
    inside = 0
    order = []
    with_scheduler do
      5.times do |i|
        Fiber.schedule do
          # Fibers that come almost at the same time may be served in either order.
          sleep 0.05 * i
          mine.lock(lock_name).synchronize(timeout: LONG) do
            assert_equal 1, inside += 1
            order << i
            sleep 0.1
            inside -= 1
          end
        end
      end
    end
    assert_equal [0, 1, 2, 3, 4], order
    await_members(0)
  end

  def test_fibers_that_share_a_lock_object_wait_in_order
    lock = client.lock(lock_name)
    order = []
    with_scheduler do
      3.times do |i|
        Fiber.schedule do
          lock.synchronize(timeout: LONG) do
            order << i
            sleep 0.01
            order << i
          end
        end
      end
    end
    assert_equal [0, 0, 1, 1, 2, 2], order
  end

  def test_other_fibers_run_while_one_waits
    holder = held_elsewhere
    lock = client.lock(lock_name)
    ticks = 0
    ticks_at_grant = nil
    with_scheduler do
      Fiber.schedule do
        lock.acquire(timeout: LONG)
        ticks_at_grant = ticks
      end
      Fiber.schedule do
        10.times do
          sleep 0.01
          ticks += 1
        end
        holder.release
      end
    end
    assert_equal 10, ticks_at_grant
    assert_predicate lock, :held?
  end

  def test_queries_do_not_block_other_fibers
    private = RedisServer.new
    lock = client(private.url).lock("x").acquire
    ticks = 0
    Process.kill(:STOP, private.pid)
    with_scheduler do
      Fiber.schedule { assert_raises(Portalock::Timeout) { lock.verify(timeout: 0.3) } }
      Fiber.schedule do
        5.times do
          sleep 0.01
          ticks += 1
        end
        assert_predicate lock, :held?
      end
    end
    assert_equal 5, ticks
  ensure
    Process.kill(:CONT, private.pid)
    private.stop
  end

  RELEASES = {
    block: ->(lock, &work) { lock.synchronize(&work) },
    lock: ->(lock, &work) { lock.acquire.tap(&work).release },
    hold: ->(lock, &work) { lock.acquire.hold.tap(&work).release },
    confirmation: ->(lock, &work) { lock.acquire.tap(&work).release(confirm: LONG) }
  }.freeze

  # Yields in another fiber while the release waits for the server. Returns the error of the release.
  def during_release(lock, release)
    error = nil
    with_scheduler do |scheduler|
      fiber = Fiber.schedule do
        release.call(lock) { stall }
      rescue Portalock::Error, Stop => e
        error = e
      end
      Fiber.schedule { await_pending_release(lock) && yield(scheduler, fiber) }
    end
    error
  end

  RELEASES.each do |kind, release|
    define_method("test_other_fibers_run_and_get_interrupts_during_the_release_of_a_#{kind}") do
      lock = doubtful_lock
      error = during_release(lock, release) do
        assert_raises(Stop) { Thread.current.raise(Stop) }
        refute lock.try_acquire
        stalled.resume
        assert(lock.synchronize { true })
      end
      assert_nil error
    end

    define_method("test_a_fiber_learns_of_a_loss_during_the_release_of_a_#{kind}") do
      assert_kind_of Portalock::Lost, during_release(doubtful_lock, release) { stalled.tap(&:kill).start }
    end

    define_method("test_the_release_of_a_#{kind}_goes_on_after_an_interrupt") do
      lock = doubtful_lock
      assert_kind_of Stop, during_release(lock, release) { |scheduler, fiber| scheduler.interrupt(fiber, Stop) }
      refute lock.try_acquire
      stalled.resume
      assert_same lock, lock.acquire.release
    end
  end

  def test_an_interrupted_fiber_leaves_no_member
    held_elsewhere
    lock = client.lock(lock_name)
    error = nil
    with_scheduler do |scheduler|
      fiber = Fiber.schedule do
        lock.acquire(timeout: nil)
      rescue Stop => e
        error = e
      end
      Fiber.schedule do
        sleep 0.05
        scheduler.interrupt(fiber, Stop)
      end
    end
    assert_kind_of Stop, error
    await_members(1)
  end

  def test_an_interrupted_leader_gets_its_own_exception_and_resigns
    mine = client
    [nil, LONG].each do |timeout|
      leads = error = nil
      with_scheduler do |scheduler|
        fiber = Fiber.schedule do
          mine.campaign(lock_name) { |term| (leads = true) && term.wait(timeout) }
        rescue StandardError => e
          error = e
        end
        Fiber.schedule { eventually { leads } && scheduler.interrupt(fiber, Stop) }
      end
      assert_kind_of Stop, error
      await_members(0)
    end
  end

  def test_a_release_in_a_signal_handler_wakes_a_fiber_whose_scheduler_locks_a_mutex
    assert_raises(Portalock::NotHeld) do
      client.campaign(lock_name) do |term|
        before = trap(:USR1) { term.hold.release }
        with_scheduler do |scheduler|
          scheduler.define_singleton_method(:unblock) { |*arguments| Mutex.new.synchronize { super(*arguments) } }
          Fiber.schedule { term.wait }
          Process.kill(:USR1, Process.pid)
        end
      ensure
        trap(:USR1, before)
      end
    end
  end

  def test_no_other_fiber_runs_while_a_signal_handler_closes_a_lock
    lock = client.lock(lock_name).acquire
    order = []
    before = trap(:USR1) { order << lock.tap(&:close).closed? }
    Fiber.set_scheduler(TinyScheduler.new)
    Fiber.schedule { Process.kill(:USR1, Process.pid) }
    Fiber.schedule { order << :other }
    assert_equal [true, :other], order
  ensure
    Fiber.set_scheduler(nil)
    trap(:USR1, before)
  end

  def test_threads_and_fibers_can_share_a_client
    mine = client
    count = 0
    add = lambda do |_|
      mine.lock(lock_name).synchronize(timeout: LONG) do
        seen = count
        sleep 0.002
        count = seen + 1
      end
    end
    threads = Array.new(3) { Thread.new { 5.times(&add) } }
    with_scheduler { 3.times { Fiber.schedule { 5.times(&add) } } }
    threads.each(&:join)
    assert_equal 30, count
  end
end
