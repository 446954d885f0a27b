# frozen_string_literal: true

require_relative "helper"

# Garbage collection of locks and clients.
class GcTest < PortalockTest
  # Runs the block in a fiber of its own, so that no machine stack refers to its objects.
  def without_references(&block)
    Fiber.new do
      block.call
      nil
    end.resume
  end

  def collected
    eventually do
      GC.start
      yield
    end
  end

  def descriptors
    Dir.children("/dev/fd").size
  end

  def pumps
    Thread.list.count { |thread| thread.name == "portalock events" }
  end

  def test_an_unreferenced_lock_is_released
    mine = client
    without_references { 20.times { |i| mine.lock("#{lock_name}-#{i % 20}").acquire } }
    # A stack that was not overwritten may still refer to some of them.
    collected { Array.new(20) { |i| server.members("#{lock_name}-#{i}") }.sum <= 2 }
  end

  def test_only_a_held_lock_that_is_collected_gives_a_warning
    child = ruby(<<~'RUBY', server.url, lock_name)
      client = Portalock::Client.new(ARGV[0])
      $kept = client.lock("#{ARGV[1]}-kept").acquire
      Thread.new do
        20.times { client.lock("#{ARGV[1]}-free").acquire.release }
        20.times { client.lock(ARGV[1]).acquire(shared: true) }
      end.join
      4.times { GC.start }
    RUBY
    assert_equal [%(portalock: the held lock "#{lock_name}" was garbage collected, and is released\n)],
                 child.readlines.uniq
  ensure
    child&.close
  end

  def test_an_unreferenced_client_frees_its_thread_and_descriptors
    # The first client starts the server and the log, whose descriptors stay.
    client.close
    collected { pumps <= 2 }
    threads = pumps
    files = descriptors
    without_references { 10.times { |i| Portalock::Client.new(server.url).lock("#{lock_name}-#{i}").acquire } }
    collected { pumps <= threads + 1 && descriptors <= files + 4 }
  end

  def test_a_lock_keeps_its_client
    lock = held_elsewhere
    @clients.clear
    4.times { GC.start }
    assert lock.verify
    assert_raises(Portalock::Timeout) { client.lock(lock_name).acquire(timeout: 0.05) }
    lock.close
  end

  def test_a_callback_that_refers_to_its_lock_does_not_keep_it
    mine = client
    without_references do
      20.times do |i|
        lock = mine.lock("#{lock_name}-#{i}")
        lock.on_lost { lock.release }
        lock.acquire
      end
    end
    collected { Array.new(20) { |i| server.members("#{lock_name}-#{i}") }.sum <= 2 }
  end

  def test_callbacks_find_their_locks_after_compaction
    mine = client
    locks = Array.new(50) { |i| mine.lock("#{lock_name}-#{i}") }
    GC.compact
    GC.start
    told = Queue.new
    locks.each { |lock| lock.on_lost { told << lock } }
    GC.compact
    locks.each { |lock| lock.acquire(timeout: LONG) }
    server.cut("#{lock_name}-7")
    assert_same locks[7], told.pop
    assert(locks.each_with_index.all? { |lock, i| lock.held? == (i != 7) })
  rescue NotImplementedError
    skip "this Ruby has no compaction"
  end

  def test_closing_a_client_ends_its_thread
    before = pump_threads
    mine = client
    mine.lock(lock_name).acquire
    thread, = pump_threads - before
    mine.close
    assert_same thread, thread.join(LONG)
  end

  def test_a_killed_client_thread_is_replaced
    holder = held_elsewhere
    mine = client
    lock = mine.lock(lock_name)
    before = pump_threads
    thread = waiter(lock)
    (pump_threads - before).each(&:kill)
    assert_raises(Portalock::Cancelled) { thread.value }
    await_members(1)
    thread = waiter(lock)
    holder.release
    assert_predicate thread.value, :held?
  end

  # Then the thread reports the end of an acquire that the library has not started yet.
  def test_a_client_thread_can_be_killed_before_the_start_of_an_acquire
    held_elsewhere
    lock = client.lock(lock_name)
    refute lock.try_acquire
    killer = TracePoint.new(:return) do |point|
      pump_threads.each { |thread| thread.kill.join } if point.method_id == :expect
    end
    assert_raises(Portalock::Cancelled) { killer.enable { lock.acquire(timeout: LONG) } }
    await_members(1)
    refute lock.try_acquire
  end

  def test_an_interrupted_acquire_ends_although_the_client_thread_was_killed
    holder = held_elsewhere
    lock = client.lock(lock_name)
    faults = TracePoint.new(:return) do |point|
      pump_threads.each { |thread| thread.kill.join } if point.method_id == :settle
      raise IndexError if point.method_id == :begin_acquire
    end
    assert_raises(IndexError) { Timeout.timeout(LONG) { faults.enable { lock.acquire(timeout: nil) } } }
    holder.release
    await_members(0)
  end

  def pump_threads
    Thread.list.select { |thread| thread.name == "portalock events" }
  end

  # The client's thread must end with the process, even if it was started while interrupts were deferred.
  def test_a_process_can_end_while_its_threads_wait
    child = ruby(<<~RUBY, server.url, lock_name)
      lock = Portalock::Client.new(ARGV[0]).lock(ARGV[1])
      Thread.handle_interrupt(Object => :never) { lock.acquire }
      lock.on_lost { sleep }
      2.times { Thread.new { Portalock::Client.new(ARGV[0]).lock(ARGV[1]).acquire(timeout: nil) } }
      sleep 0.2
      puts "over"
    RUBY
    took = seconds { assert_equal "over\n", child.read }
    child.close
    assert_predicate $?, :success?
    assert_operator took, :<, LONG
    await_members(0)
  end
end
