# frozen_string_literal: true

module Portalock
  # Exactly one grant of a {Lock}. {Lock#hold} returns it. Any thread can use it, and it neither sees nor ends a
  # later hold of the same lock object.
  class Hold
    # @return [Lock]
    attr_reader :lock

    # @api private
    def initialize(lock, inbox, turn, number)
      @lock = lock
      @inbox = inbox
      @turn = turn
      @number = number
    end

    # Like {Lock#held?}, for this hold.
    # @return [Boolean]
    def held? = Native.pl_hold_is_held(@inbox.handle.pointer_or_null, @number)

    # Like {Lock#fencing_token}, for this hold.
    # @return [Integer]
    def fencing_token = Native.fetch(:pl_hold_fencing_token, :uint64, pointer, @number)

    # Like {Lock#slot}, for this hold.
    # @return [Integer, nil]
    def slot = slots.first

    # Like {Lock#slots}, for this hold.
    # @return [Array<Integer>]
    def slots
      lock = @inbox.handle.pointer_or_null
      own = Native.slots(lock)
      Native.pl_lock_latest_hold(lock) == @number ? own : []
    end

    # Like {Lock#verify}, for this hold.
    # @return [self]
    def verify(timeout: 1)
      timeout = Arguments.milliseconds(timeout)
      Native.aside { Native.call(:pl_hold_verify, pointer, @number, timeout) }
      self
    end

    # Like {Lock#release}, for this hold.
    # @return [self]
    def release
      end_turn { |lock| @inbox.releaser.release(lock, @number) }
    end

    # Like {Lock#release_unused}, for this hold.
    # @return [self]
    def release_unused
      end_turn { |lock| @inbox.releaser.release(lock, @number, unused: true) }
    end

    private

    def end_turn
      lock = pointer
      failure = @inbox.gate.release_turn(@turn) { yield lock }
      raise failure if failure

      self
    end

    def pointer
      raise NotHeld, "this hold belongs to the parent process" if @inbox.handle.inherited?

      @inbox.handle.pointer
    end
  end
end
