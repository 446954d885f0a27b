# frozen_string_literal: true

require_relative "helper"

# Threads that share one lock object.
class ThreadsTest < PortalockTest
  def setup
    super
    @lock = client.lock(lock_name, timeout: LONG, fencing: true)
  end

  # Starts a thread with the block, and returns the thread once it is blocked or has ended.
  def blocked(&)
    thread = Thread.new(&)
    thread.report_on_exception = false
    eventually { thread.stop? }
    thread
  end

  def elsewhere(&) = blocked(&).value

  def test_threads_wait_in_order
    order = []
    threads = @lock.synchronize { Array.new(8) { |i| blocked { @lock.synchronize { order << i } } } }
    @lock.synchronize { order << 8 }
    threads.each(&:join)
    assert_equal [*0..8], order
  end

  def test_no_update_is_lost
    count = 0
    add = proc { count = count.tap { Thread.pass } + 1 }
    Array.new(6) do |i|
      Thread.new { 100.times { i.even? ? @lock.synchronize(&add) : @lock.acquire.tap(&add).release } }
    end.each(&:join)
    assert_equal 600, count
  end

  def test_the_options_limit_the_wait_for_another_thread
    errors = { { timeout: 0.05 } => Portalock::Timeout, { fail_when_locked: true } => Portalock::Locked }
    errors.each do |options, error|
      lock = client.lock("#{lock_name}-#{error}", **options).acquire(timeout: LONG)
      assert_raises(error) { elsewhere { lock.acquire } }
      assert_equal(false, elsewhere { lock.try_acquire })
      lock.release
    end
  end

  def test_cancel_and_close_end_every_wait
    @lock.acquire
    %i[cancel close].each do |call|
      threads = Array.new(3) { blocked { @lock.acquire(timeout: nil) } }
      @lock.public_send(call)
      threads.each { |thread| assert_raises(Portalock::Cancelled) { thread.join(LONG) } }
    end
  end

  def test_a_refused_thread_releases_nothing
    refused = proc do
      @lock.acquire(timeout: 0.01)
    ensure
      @lock.release if @lock.held?
    end
    @lock.synchronize { assert_raises(Portalock::Timeout) { elsewhere(&refused) } }
    @lock.acquire
    assert_raises(Portalock::Timeout) { elsewhere(&refused) }
    assert @lock.verify
  end

  def test_a_thread_that_lost_the_lock_does_not_touch_the_next_hold
    @lock.acquire
    blocked { @lock.acquire }.tap { server.cut(lock_name) }.join
    refute_predicate @lock, :held?
    assert_nil @lock.certain_for
    assert_raises(Portalock::NotHeld) { @lock.fencing_token }
    %i[verify release].each { |call| assert_raises(Portalock::Lost) { @lock.public_send(call) } }
    assert(elsewhere { @lock.verify })
  end

  def test_a_lost_hold_that_was_handed_over_does_not_end_the_hold_of_a_third_thread
    @lock.acquire
    blocked { @lock.acquire }.tap { server.cut(lock_name) }.join
    assert_raises(Portalock::Lost) { elsewhere { @lock.release } }
    elsewhere { @lock.verify && @lock.release }
    await_members(0)
  end

  def test_a_hold_object_stands_for_one_grant
    lost = @lock.acquire.hold
    server.cut(lock_name)
    eventually { @lock.loss }
    following = @lock.acquire.hold
    assert_equal [false, true], [lost, following].map(&:held?)
    %i[verify release].each { |call| assert_raises(Portalock::Lost) { lost.public_send(call) } }
    elsewhere { following.verify.release }
  end

  def test_a_hold_object_ends_neither_a_later_grant_nor_the_block_of_another_thread
    released = @lock.acquire.hold.release
    assert_raises(Portalock::NotHeld) { @lock.hold }
    @lock.synchronize do
      [released, @lock.hold].each { |hold| assert_raises(Portalock::NotHeld) { elsewhere { hold.release } } }
      assert_equal @lock.fencing_token, @lock.hold.fencing_token
    end
  end

  def test_a_late_callback_does_not_release_the_next_hold
    told = Queue.new
    @lock.acquire
    following = blocked { @lock.acquire }
    @lock.on_lost do
      told << following.value.release
    rescue Portalock::Error => e
      told << e
    end
    server.cut(lock_name)
    assert_kind_of Portalock::Lost, told.pop
    assert(elsewhere { @lock.verify })
  end

  def test_a_callback_can_restore_the_hold_of_a_thread
    told = Queue.new
    @lock.on_lost { told << @lock.acquire }.acquire
    server.cut(lock_name)
    assert_predicate told.pop, :held?
    @lock.release
    await_members(0)
  end

  def test_the_end_of_a_block_that_has_released_does_not_touch_the_next_hold
    assert_raises(Portalock::NotHeld) { @lock.synchronize { @lock.release && elsewhere { @lock.acquire } } }
    assert @lock.verify
  end

  def test_another_thread_can_watch_a_block_and_release_a_plain_acquire
    assert(@lock.synchronize { elsewhere { @lock.held? } })
    @lock.acquire
    elsewhere { @lock.release if @lock.held? }
    await_members(0)
  end
end
