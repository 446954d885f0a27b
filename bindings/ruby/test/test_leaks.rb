# frozen_string_literal: true

require_relative "helper"

# An interrupt leaks no object of the C library, at whichever step it comes.
class LeaksTest < PortalockTest
  Stop = Class.new(StandardError)

  # Records the addresses of the objects that the library has made, until they are freed.
  module Ledger
    LIVE = {} # rubocop:disable Style/MutableConstant

    functions = Portalock::Native.singleton_methods
    functions.grep(/\Apl_(.*_new|client_stats)\z/).each do |function|
      define_method(function) { |*arguments| super(*arguments).tap { LIVE[arguments[-2].read_pointer.to_i] = true } }
    end
    functions.grep(/\Apl_.*_free\z/).each do |function|
      define_method(function) do |pointer|
        LIVE.delete(pointer.to_i)
        super(pointer)
      end
    end
    Portalock::Native.singleton_class.prepend(self)
  end

  WORK = {
    a_client: ->(_) { Portalock::Client.new("memory://leaks", pool_size: 1) },
    a_lock: ->(client) { client.lock("x", label: "y") },
    a_permit: ->(client) { client.semaphore("x", 2).permit },
    a_set: ->(client) { client.lock_set(%w[x y]) },
    a_watch: ->(client) { client.watch_leader("x") { break } },
    statistics: :stats.to_proc
  }.freeze

  WORK.each do |what, work|
    define_method("test_an_interrupt_at_every_step_of_making_#{what}_leaks_nothing") do
      assert_no_leak do |mine|
        steps = (1..).find { |step| ends_before?(step) { work.call(mine) } }
        assert_operator steps, :>, 10
      end
    end

    # Ruby does not defer Ctrl-C, or an exception from a signal handler.
    define_method("test_an_exception_that_is_not_deferred_does_not_leak_#{what}") do
      assert_no_leak do |mine|
        before = Ledger::LIVE.keys
        trace = TracePoint.new(:return) { raise Stop if (Ledger::LIVE.keys - before).any? && trace.disable }
        assert_raises(Stop) { trace.enable(target_thread: Thread.current) { work.call(mine) } }
      end
    end
  end

  # For each way in which the gem calls the library, a function and the work that makes it fail.
  FAILURES = {
    pl_lock_fencing_token: :fencing_token.to_proc,
    pl_lock_acquire_begin: ->(_) { Portalock::Native.begin_acquire(nil, 0, 0, nil) },
    pl_hold_release_begin: :release.to_proc,
    pl_lock_holder_id: ->(_) { Portalock::Native.make(:pl_lock_holder_id, nil, nil, 0) }
  }.freeze

  # Adds the errors of these functions to the {Ledger}.
  module ErrorLedger
    FAILURES.each_key do |function|
      define_method(function) do |*arguments|
        super(*arguments).tap { |status| Ledger::LIVE[arguments.last.read_pointer.to_i] = true if status.positive? }
      end
    end
    Portalock::Native.singleton_class.prepend(self)
  end

  FAILURES.each do |function, work|
    define_method("test_an_interrupt_at_every_step_of_a_failing_#{function}_leaks_no_error") do
      assert_no_leak do |mine|
        lock = mine.lock("x").tap { _1.synchronize { nil } } # Without an event thread, a release takes another way.
        (1..).find do |step|
          ends_before?(step) do
            assert_kind_of Portalock::Error, work.call(lock)
          rescue Portalock::Error
            nil
          end
        end
        lock.close
      end
    end
  end

  private

  # Yields in another thread, so that no stack refers to the objects afterwards.
  def assert_no_leak(&block)
    mine = client("memory://leaks")
    before = Ledger::LIVE.keys
    without_finalizers { Thread.new { block.call(mine) && nil }.join }
    eventually("the end of all objects") do
      GC.start
      (Ledger::LIVE.keys - before).empty?
    end
  end

  # A trace would raise its exception inside a finalizer too, which is not one of the steps under test.
  def without_finalizers
    GC.disable
    yield
  ensure
    GC.enable
  end

  # Interrupts the block at this step. Ruby handles interrupts at the end of a method or block.
  def ends_before?(step, &block)
    trace = TracePoint.new(:return, :b_return, :c_return) do |point|
      next if point.method_id == :backtrace # Ruby is in the middle of a raise, and a second one would be fatal.

      Thread.current.raise(Stop) if point.path.include?("lib/portalock/") && (step -= 1).zero?
    end
    trace.enable(target_thread: Thread.current, &block)
    step.positive?
  rescue Stop
    false
  end
end
