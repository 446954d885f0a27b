# frozen_string_literal: true

module Portalock
  # Exactly one grant of a {Lock}. {Lock#synchronize} yields it with +hold: true+, and {Lock#hold} returns it. Any
  # thread can use it, but only a block's own thread can release the hold of that block. It neither sees nor ends a
  # later hold of the same lock object.
  class Hold
    include Described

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
    def held? = tell(Native.pl_hold_is_held(@inbox.handle.pointer_or_null, @number))

    # @return [Loss, nil] why this hold was lost; nil before a loss, and after the release. The reason is +:unknown+
    #   until the client's event thread has received the loss, and again once a later hold is lost for another reason
    def loss
      return if held?

      failure = Native.attempt(:pl_hold_verify, @inbox.handle.pointer_or_null, @number, 0)
      return unless failure.is_a?(Lost)

      known = @inbox.loss
      known && failure.message.include?(known.message) ? known : Loss.for(nil, failure.message)
    end

    # Like {Lock#certain_for}, for this hold.
    # @return [Float, nil]
    def certain_for = tell(own(Native.seconds(Native.pl_lock_certain_for(@inbox.handle.pointer_or_null))))

    # Like {Lock#verified_age}, for this hold.
    # @return [Float, nil]
    def verified_age = own(Native.seconds(Native.pl_lock_verified_age(@inbox.handle.pointer_or_null)))

    # Like {Lock#fencing_token}, for this hold.
    # @return [Integer]
    def fencing_token = Native.fetch(:pl_hold_fencing_token, :uint64, pointer, @number)

    # Like {Lock#fencing_token_of}, for this hold.
    # @return [Integer]
    def fencing_token_of(name)
      token = Native.fetch(:pl_lock_fencing_token_of, :uint64, pointer, Arguments.text(name, "the name"))
      own(token) or raise NotHeld, "this hold has ended"
    end

    # Like {Lock#slot}, for this hold.
    # @return [Integer, nil]
    def slot = slots.first

    # Like {Lock#slots}, for this hold.
    # @return [Array<Integer>]
    def slots = own(Native.slots(@inbox.handle.pointer_or_null)) || []

    # Like {Lock#verify}, for this hold.
    # @return [self]
    def verify(timeout: 1)
      timeout = Arguments.milliseconds(timeout)
      Native.aside { Native.call(:pl_hold_verify, pointer, @number, timeout) }
      self
    end

    # Like {Lock#release}, for this hold.
    # @return [self]
    def release(confirm: nil)
      timeout = Arguments.milliseconds(confirm) unless confirm.nil?
      releaser = @inbox.releaser
      end_turn { |lock| timeout ? releaser.confirm(lock, @number, timeout) : releaser.release(lock, @number) }
    end

    # Like {Lock#release_unused}, for this hold.
    # @return [self]
    def release_unused
      end_turn { |lock| @inbox.releaser.release(lock, @number, unused: true) }
    end

    # @return [String]
    def inspect = "#<#{self.class} #{@lock.name.inspect}>"

    private

    def latest? = Native.pl_lock_latest_hold(@inbox.handle.pointer_or_null) == @number

    # Returns +answer+, which the C library gave for the lock object as a whole. Returns nil instead if a later acquire
    # has begun, because the answer could then be about the later hold.
    def own(answer) = (answer if latest?)

    # Returns +answer+, which tells the program whether this hold lasts. If the hold belongs to an election, an answer
    # of false or nil also ends the leader's {Term}, because the program may now stop leading. The term is read first,
    # and +latest?+ then shows that no later acquire has begun. So this cannot end the term of a later hold.
    def tell(answer)
      term = @inbox.term
      term.over! if term && !answer && latest?
      answer
    end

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
