# frozen_string_literal: true

require_relative "helper"

# Another thread disturbs a lock at each step of the gem's code. Ruby would switch threads at most of these steps
# only on a busy machine.
class RacesTest < PortalockTest
  # What the other thread does, and the errors that this may cause.
  DISTURBANCES = {
    close_lock: [Portalock::Cancelled, Portalock::Invalid],
    close_client: [Portalock::Cancelled, Portalock::Invalid],
    cancel: [Portalock::Cancelled],
    release: [Portalock::NotHeld],
    kill_pump: [Portalock::Cancelled],
    disconnect: [Portalock::Lost, Portalock::ConnectionError]
  }.freeze

  DISTURBANCES.each do |disturbance, errors|
    define_method("test_#{disturbance}_at_every_step_with_a_free_lock") do
      at_every_step(disturbance, errors) { @lock.synchronize(timeout: LONG) { nil } }
    end

    define_method("test_#{disturbance}_at_every_step_of_a_hand_over") do
      holder = client.lock(lock_name)
      at_every_step(disturbance, errors, holder) { @lock.synchronize(timeout: LONG) { nil } }
    end
  end

  DISTURBANCES.slice(:close_lock, :close_client, :kill_pump).each do |disturbance, errors|
    define_method("test_#{disturbance}_at_every_step_of_a_release_that_waits") do
      at_every_step(disturbance, errors, held: true) { @lock.release(confirm: LONG) }
    end
  end

  %i[close_lock close_client kill_pump].each do |disturbance|
    define_method("test_a_pending_release_keeps_its_result_after_#{disturbance}") do
      before = Thread.list
      @lock = doubtful_lock.acquire
      @client = @clients.last
      @pumps = (Thread.list - before).select { |thread| thread.name == "portalock events" }
      stall
      thread = Thread.new { @lock.release }
      await_pending_release(@lock)
      send(disturbance)
      stalled.resume
      assert_same @lock, thread.join(LONG)&.value
      assert @pumps.first.join(LONG) if @client.closed?
    end
  end

  {
    lock: ->(client, name) { client.lock(name) },
    permit: ->(client, name) { client.semaphore(name, 1).permit },
    set: ->(client, name) { client.lock_set([name]) }
  }.each do |kind, make|
    define_method("test_a_cancel_reaches_an_acquire_of_a_#{kind}_on_its_way_to_the_library") do
      make.call(client, lock_name).synchronize(timeout: LONG) do
        @lock = make.call(client, lock_name)
        %i[settle enter expect begin_acquire await_grant].each { |step| assert_cancelled_at(step) { cancel } }
      end
    end
  end

  def test_a_close_reaches_an_acquire_on_its_way_to_wait_for_another_thread
    @lock = client.lock(lock_name)
    inside = Queue.new
    holder = Thread.new { @lock.synchronize(timeout: LONG) { inside.close && sleep } }
    inside.pop
    assert_cancelled_at(:enter) { close_lock }
  ensure
    holder&.kill&.join
  end

  def test_an_interrupted_thread_leaves_no_other_waiting_for_the_start_of_the_event_thread
    mine = client
    waiters = nil
    trace = TracePoint.new(:call) do |point|
      next unless point.method_id == :kept_open

      waiters = Array.new(2) { |number| start_blocked_acquire(mine.lock("#{lock_name}-#{number}")) }
    end
    trace.enable(target_thread: Thread.current) { mine.start_pump }
    waiters.first.kill
    assert waiters.last.join(LONG)
  end

  { gate: :@mutex, inbox: :@mutex, handle: :@closing }.each do |part, variable|
    define_method("test_an_interrupted_thread_leaves_no_other_waiting_for_the_mutex_of_the_#{part}") do
      assert_passes_wake_up_on client.lock(lock_name).instance_variable_get(:"@#{part}").instance_variable_get(variable)
    end
  end

  def test_an_acquire_waits_until_an_unwanted_grant_is_released
    holder = held_elsewhere
    lock = client.lock(lock_name)
    inbox = lock.instance_variable_get(:@inbox)
    releasing = Queue.new
    inbox.define_singleton_method(:release_unused) { releasing.close && sleep(0.2) && super() }
    # As if the grant had overtaken the cancel of a killed pump.
    inbox.define_singleton_method(:cancel) { |_| nil }
    thread = waiter(lock) do
      assert_raises(Portalock::Cancelled) { lock.acquire(timeout: LONG) }
      release(holder)
      releasing.pop
      lock.synchronize(timeout: LONG) { true }
    end
    inbox.instance_variable_get(:@attempt).finish(Portalock.const_get(:Native)::CANCELLED, "given up") { nil }
    assert thread.join(LONG)&.value
  end

  private

  def close_lock = @lock.close
  def close_client = @client.close
  def cancel = @lock.cancel
  def kill_pump = @pumps.each { |thread| thread.kill.join }
  def disconnect = server.cut(lock_name)

  def release(lock = @lock)
    lock.release
  rescue Portalock::NotHeld, Portalock::Lost
    nil
  end

  def start_blocked_acquire(lock)
    Thread.new { lock.synchronize(timeout: LONG) { nil } }.tap { |thread| eventually { thread.stop? } }
  end

  # Runs the block in another thread when an acquire calls the method +step+.
  def assert_cancelled_at(step, &disturbance)
    trace = TracePoint.new(:call) { |point| Thread.new(&disturbance).join if point.method_id == step }
    assert_raises(Portalock::Cancelled, "at #{step}") do
      trace.enable(target_thread: Thread.current) { @lock.acquire(timeout: LONG) }
    end
  end

  def at_every_step(disturbance, errors, holder = nil, held: false)
    steps = (1..).find do |step|
      renew_lock
      holder&.acquire(timeout: LONG)
      @lock.acquire(timeout: LONG) if held
      disturbed = disturbed_at(step, disturbance, holder) do
        Timeout.timeout(LONG, RuntimeError, "a hang at step #{step}") { yield }
      rescue *errors
        nil
      end
      release(holder) if holder
      assert_nothing_left
      !disturbed
    end
    assert_operator steps, :>, 50
  end

  def renew_lock
    @client&.close
    before = Thread.list
    @client = client
    @lock = @client.lock(lock_name)
    @lock.synchronize(timeout: LONG) { nil }
    @pumps = Thread.list - before
  end

  # The holder releases its lock when the acquire begins to wait.
  # @return [Boolean] false if the work ended before this step
  def disturbed_at(step, disturbance, holder, &work)
    other = nil
    trace = TracePoint.new(:line, :return, :b_return) do |point|
      next unless point.path.include?("lib/portalock/")

      release(holder) if holder && point.method_id == :wait
      # The time limit is for steps that hold a mutex which the other thread needs.
      (other = Thread.new { send(disturbance) }).join(0.02) if (step -= 1).zero?
    end
    trace.enable(target_thread: Thread.current, &work)
    other && assert(other.join(LONG))
  end

  def assert_nothing_left
    await_members(0)
    assert @lock.closed? || @lock.synchronize(timeout: LONG) { true }
  end
end
