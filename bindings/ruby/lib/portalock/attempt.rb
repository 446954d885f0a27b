# frozen_string_literal: true

module Portalock
  # One acquire. A thread waits for its end, and the pump reports the end. Thread-safe.
  #
  # The waiting thread may be interrupted at any time, also at the moment of the grant. Then either this
  # thread or the pump must release the lock, but not both. This class decides which of them does.
  # @api private
  class Attempt
    # The value of {#place} before the start. The library writes 0 if the acquire continues, and 1 if the lock
    # is held. A Ruby variable that is set after the call would not do, because a signal could come in
    # between.
    NOT_STARTED = 0xFF
    # The value of {#place} for each status of pl_lock_acquire_start. This is a table, because Ruby checks for
    # signals at each branch.
    WRITTEN = Hash.new(NOT_STARTED).merge(Native::OK => 0).freeze
    private_constant :NOT_STARTED, :WRITTEN

    # @return [FFI::Pointer] where the library writes whether the lock is held after the start
    attr_reader :place

    # @param mutex [Mutex] that of the lock
    def initialize(mutex)
      @place = FFI::MemoryPointer.new(1).write_uint8(NOT_STARTED)
      @mutex = mutex
      @ended = @status = nil
      @over = @under_way = @kept = @orphaned = false
    end

    # Records whether it was started, for a function that does not write to {#place}.
    def started!(status)
      @place.write_uint8(WRITTEN[status])
    end

    # @return [Boolean]
    def started?
      @place.read_uint8 != NOT_STARTED
    end

    # @return [Boolean] whether the lock was held after the start. There is no event in this case
    def held_at_once?
      @place.read_uint8 == 1
    end

    # Records that the acquire runs. From now on {#finish} reports its end.
    def under_way!
      @mutex.synchronize { @under_way = true }
    end

    # Waits for the end. It can be interrupted. Other threads run meanwhile, and other fibers too if there is
    # a scheduler.
    # @return [Error, nil] nil if the lock was granted
    def wait
      # Most attempts need no queue. The end may have come before there is one.
      @mutex.synchronize { @ended ||= Thread::Queue.new }
      @ended.pop until @over
      error
    end

    # @return [Boolean]
    def granted?
      @status == Native::OK
    end

    # Records that the caller has taken the lock over, or has released it.
    def keep
      @kept = true
    end

    # @return [Boolean] whether {#keep} was called. Then there is nothing left to undo
    attr_reader :kept
    alias kept? kept

    # @return [Boolean] whether it was started, and neither {#keep} nor {#orphan} was called
    def to_be_undone?
      started? && !@kept && !@orphaned
    end

    # Records that the caller no longer wants the lock. If the acquire is still running, {#finish} releases a
    # later grant.
    # @return [Boolean] whether the acquire has ended already
    def orphan
      @mutex.synchronize do
        @orphaned = true
        !@status.nil?
      end
    end

    # @return [Boolean]
    def orphaned?
      @orphaned
    end

    # Like {#wait}, but returns at once if the acquire was not started.
    def await_end
      wait if @under_way
    end

    # Records that it got the lock, unless another end was reported, or the caller no longer wants the lock.
    # Needs the mutex.
    # @return [Boolean]
    def take
      return false if @status || @orphaned

      @status = Native::OK
      true
    end

    # Reports the end. Only the first report counts.
    # @yield if the lock was granted and the caller no longer wants it
    def finish(status, message)
      unwanted = @mutex.synchronize do
        told = !@status.nil?
        @message, @status = message, status unless told
        told || @orphaned
      end
      yield if unwanted && status == Native::OK
    ensure
      @over = true if @status
      @ended&.close if @over
    end

    private

    def error
      Error.for(@status, @message) unless granted?
    end
  end
end
