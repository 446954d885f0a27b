# frozen_string_literal: true

require_relative "helper"

# How the loss of a lock is reported.
class LossTest < PortalockTest
  def setup
    super
    @lock = client.lock(lock_name)
  end

  # Asks the server to end the lock's connection, and waits until the client knows.
  def lose(lock = @lock)
    assert_equal 1, server.cut(lock_name)
    eventually("the loss") { !lock.held? }
  end

  def test_a_loss_raises_at_the_end_of_the_block
    reached = false
    error = assert_raises(Portalock::Lost) do
      @lock.synchronize do
        lose
        reached = true
      end
    end
    assert reached
    assert_equal :lost, error.status
    assert_match(/lost/, error.message)
    @lock.synchronize { assert_predicate @lock, :held? }
  end

  def test_a_block_keeps_others_out_after_a_restart
    rival = client(stalled.url).lock(lock_name)
    assert_raises(Portalock::Lost) do
      client(stalled.url).lock(lock_name) do
        stalled.kill
        stalled.start
        eventually("the cover") { stalled.members(lock_name) == 1 }
        refute rival.try_acquire
      end
    end
    rival.synchronize(timeout: LONG) { assert_predicate rival, :held? }
  end

  # The thread that acquires may get the processor back only after the loss was reported.
  def test_a_loss_during_the_grant_is_reported_once
    losses = Thread::Queue.new
    @lock.on_lost { |loss| losses << loss }
    grant = TracePoint.new(:return) do |point|
      next unless point.method_id == :begin_acquire

      lose
      assert losses.pop
    end
    grant.enable { @lock.acquire }
    assert_raises(Portalock::Lost) { @lock.release }
    assert_empty losses
  end

  # The end of the block would release the hold of the other thread, and report no loss.
  def test_another_thread_cannot_acquire_a_lost_lock_while_its_block_runs
    assert_raises(Portalock::Lost) do
      @lock.synchronize do
        lose
        Thread.new { refute @lock.try_acquire }.join
      end
    end
  end

  def test_a_release_by_another_thread_does_not_end_the_block
    @lock.synchronize do
      Thread.new { assert_raises(Portalock::NotHeld) { @lock.release } }.join
      assert @lock.verify
    end
  end

  def test_a_block_can_acquire_its_lost_lock_again_after_a_release
    @lock.synchronize do
      lose
      assert_raises(Portalock::Lost) { @lock.release }
      @lock.acquire
    end
    refute_predicate @lock, :held?
  end

  def test_a_break_does_not_hide_a_loss
    assert_raises(Portalock::Lost) do
      @lock.synchronize do
        lose
        break
      end
    end
  end

  def test_an_exception_of_the_block_is_raised_instead_of_the_loss
    error = assert_raises(IndexError) do
      @lock.synchronize do
        lose
        raise IndexError, "of the body"
      end
    end
    assert_kind_of Portalock::Lost, error.cause
    assert_match(/of the body/, error.full_message)
    assert_match(/test_loss\.rb/, error.backtrace.first)
  end

  def test_an_existing_cause_is_kept
    error = assert_raises(IndexError) do
      @lock.synchronize do
        lose
        begin
          raise KeyError
        rescue KeyError
          raise IndexError
        end
      end
    end
    assert_kind_of KeyError, error.cause
    eventually { @lock.loss }
  end

  # The client may not have noticed the closed connection yet.
  def test_the_end_of_the_block_checks_the_connection
    20.times do
      assert_raises(Portalock::Lost) { @lock.synchronize { server.cut(lock_name) } }
    end
  end

  def test_an_unconfirmed_release_is_reported_as_a_loss
    silent = RedisServer.new
    lock = client(silent.url).lock(lock_name, unavailable_timeout: 0.1)
    turns = 0
    worker = Thread.new { loop { turns += 1 and sleep 0.01 } }
    took = seconds do
      assert_raises(Portalock::Lost) do
        lock.synchronize do
          sleep 0.1
          Process.kill(:STOP, silent.pid)
          turns = 0
        end
      end
    end
    assert_operator took, :>=, 1
    assert_operator turns, :>, 20, "other threads did not run"
    Process.kill(:CONT, silent.pid)
    assert_equal(1, lock.synchronize(timeout: LONG) { sleep(0.1) && 1 })
  ensure
    worker&.kill
    silent&.stop
  end

  def test_a_killed_thread_ends_without_an_error_after_a_loss
    thread = Thread.new do
      @lock.synchronize do
        sleep
      end
    end
    eventually { @lock.held? }
    lose
    thread.kill
    assert_nil thread.value
  end

  def test_a_lost_lock_raises_lost_until_it_is_released
    @lock.acquire
    lose
    2.times { assert_raises(Portalock::Lost) { @lock.verify } }
    assert_nil @lock.verified_age
    assert_raises(Portalock::Lost) { @lock.release }
    assert_raises(Portalock::NotHeld) { @lock.release }
  end

  def test_the_callback_gets_the_reason_in_a_ruby_thread
    told = Queue.new
    @lock.on_lost { |loss| told << [loss, Thread.current] }
    @lock.acquire
    lose
    loss, thread = told.pop
    assert_equal :disconnected, loss.reason
    assert_match(/closed the connection/, loss.message)
    assert_equal loss.message, loss.to_s
    assert_equal loss, @lock.loss
    assert_predicate loss, :frozen?
    refute_same Thread.current, thread
    assert_includes Thread.list, thread
  end

  def test_a_callback_can_be_replaced_and_removed
    told = Queue.new
    @lock.on_lost { flunk }
    @lock.on_lost { told << :second }
    @lock.acquire
    lose
    assert_equal :second, told.pop
    assert_raises(Portalock::Lost) { @lock.release }
    @lock.on_lost
    @lock.acquire
    before = @lock.loss
    lose
    eventually { !@lock.loss.equal?(before) }
    assert_empty told
  end

  def test_a_callback_can_acquire_the_lock_again
    regained = Queue.new
    @lock.on_lost do
      begin
        @lock.release
      rescue Portalock::Lost
        nil
      end
      regained << @lock.acquire(timeout: LONG)
    end
    2.times do
      @lock.try_acquire unless @lock.held?
      lose_without_waiting
      assert_predicate regained.pop, :held?
    end
  end

  # The callback may acquire the lock again before anything else notices the loss.
  def lose_without_waiting
    assert_equal 1, server.cut(lock_name)
  end

  def test_a_failing_callback_does_not_prevent_others
    told = Queue.new
    @lock.on_lost { raise "on purpose" }
    other = client.lock("#{lock_name}-other")
    @lock.acquire
    _, err = capture_subprocess_io do
      lose
      other.on_lost { told << 1 }
      other.acquire
      server.cut("#{lock_name}-other")
      told.pop
      eventually { @lock.loss }
      sleep 0.05
    end
    assert_match(/on_lost failed.*on purpose/, err)
  end

  def test_a_release_or_close_calls_no_callback
    @lock.on_lost { flunk }
    @lock.acquire
    @lock.release
    @lock.acquire
    @lock.close
    sleep 0.1
    assert_nil @lock.loss
  end

  def test_a_dead_server_is_reported_as_a_loss
    private = RedisServer.new
    lock = client(private.url).lock("x")
    told = Queue.new
    lock.on_lost { |loss| told << loss }
    error = assert_raises(Portalock::Lost) do
      lock.synchronize do
        private.kill
        told.pop
      end
    end
    assert_predicate error, :retryable?
    private.start
    assert lock.acquire(timeout: LONG).held?
  ensure
    private.stop
  end
end
