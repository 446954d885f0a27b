# frozen_string_literal: true

require_relative "helper"

# The delivery of events under stress.
class EventsTest < PortalockTest
  def test_threads_build_permits_one_at_a_time_and_a_loss_is_told_meanwhile
    own = client
    exports = own.semaphore("#{lock_name}-exports", 100)
    builders = Portalock::Maker.const_get(:BUILDING).synchronize do
      threads = Array.new(20) { Thread.new { exports.permit.close } }
      eventually { threads.all? { |thread| thread.status == "sleep" } }
      assert_told_of_loss(own.lock(lock_name).acquire)
      threads
    end
    builders.each(&:join)
  end

  def test_a_loss_is_told_while_the_period_of_an_unwanted_grant_is_given_back
    own = client
    leader = own.lock(lock_name).acquire
    job = own.lock("#{lock_name}-job", hold_at_least: 60)
    slow = Thread::Queue.new
    start_unwanted_acquire(job.instance_variable_get(:@inbox)) { slow.pop }
    eventually { slow.num_waiting == 1 }
    assert_told_of_loss(leader)
  ensure
    slow&.close
  end

  # More events than the library keeps.
  MANY = 4200

  def setup
    super
    @client = client
    @client.lock("#{lock_name}-first").synchronize { nil }
    @pump = @client.instance_variable_get(:@pump)
  end

  # During the block the client's thread fetches no events.
  def without_events
    stopped = true
    @pump.define_singleton_method(:drain) do
      sleep 0.005 while stopped
      super()
    end
    yield
  ensure
    stopped = false
  end

  # Makes one event for each acquire, and no Ruby code waits for them. They disappear when the returned lock is freed.
  def flood
    lock = @client.lock("#{lock_name}-flood")
    pointer = lock.instance_variable_get(:@handle).pointer
    native = Portalock::Native
    MANY.times do
      failure = native.attempt(:pl_lock_acquire_start, pointer, 2, 5000, native::NO_CALLBACK)
      raise failure if failure

      Thread.pass until native.pl_lock_is_held(pointer)
      native.call(:pl_hold_release, pointer, native.pl_lock_latest_hold(pointer))
    end
    lock
  end

  def test_no_result_is_lost_when_the_event_queue_is_full
    holder = held_elsewhere
    ours = @client.lock(lock_name)
    given_up = @client.lock(lock_name)
    lost = @client.lock("#{lock_name}-lost").acquire
    told = Queue.new
    lost.on_lost { |loss| told << loss }
    granted = waiter(ours)
    cancelled = waiter(given_up)
    without_events do
      @flooded = flood
      given_up.cancel
      server.cut("#{lock_name}-lost")
      holder.release
      eventually { ours.held? && !lost.held? }
    end
    assert_same ours, granted.value
    assert_predicate ours, :held?
    assert_raises(Portalock::Cancelled) { cancelled.value }
    assert_equal :disconnected, told.pop.reason
    assert_raises(Portalock::Lost) { lost.release }
  end

  def test_each_loss_in_a_burst_is_reported
    locks = Array.new(200) { |i| @client.lock("#{lock_name}-#{i}") }
    told = Queue.new
    locks.each { |lock| lock.on_lost { told << lock } }
    locks.map { |lock| Thread.new { lock.acquire } }.each(&:join)
    server.run("CLIENT", "KILL", "TYPE", "pubsub")
    assert_equal locks.size, Array.new(locks.size) { told.pop }.uniq.size
  end

  private

  def assert_told_of_loss(lock)
    server.cut(lock.name)
    eventually("the loss") { lock.loss }
    refute_predicate lock, :held?
  end

  # The block stands for the wait of its release.
  def start_unwanted_acquire(inbox, &wait)
    inbox.define_singleton_method(:release_unused) { |*| wait.call }
    inbox.expect(Portalock::Attempt.new(inbox.mutex).tap(&:orphan))
    Portalock::Native.call(:pl_lock_acquire_start, inbox.handle.pointer, 2, -1, Portalock::Native::NO_CALLBACK)
  end
end
