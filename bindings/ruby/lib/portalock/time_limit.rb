# frozen_string_literal: true

module Portalock
  # Applies +hold_at_most+ among the threads that share a lock object. Each use of the object is a *turn* (see {Turn}).
  # This class decides when the next thread may *overtake* a turn, that is, take the object although that turn has not
  # released. It also remembers which threads were overtaken. The next thread has to wait for the lock's +grace+ first,
  # in which the overtaken thread can stop its work. The C library cannot enforce that wait, because it grants a shared
  # lock or a semaphore's free permit at once.
  # @api private
  class TimeLimit
    # The library's default for +grace+, in seconds.
    DEFAULT_GRACE = 0.5
    private_constant :DEFAULT_GRACE

    # @param settings [Hash] the options of the lock
    # @return [TimeLimit, nil] nil if the options set no +hold_at_most+
    def self.of(settings)
      span = settings[:hold_at_most]
      new(span.to_f, (settings[:grace] || DEFAULT_GRACE).to_f) if span&.positive?
    end

    def initialize(span, grace)
      @span = span
      @grace = grace
      # The threads and fibers that were overtaken. Each stays in here until it uses the lock object again.
      @overtaken = Marks.new
      # The overtaken turns whose blocks may still run.
      @blocks = []
    end

    # If a block loses its lock early, its +grace+ still begins only when +hold_at_most+ has passed. So it keeps the
    # other threads out for as long as it would without the loss.
    # @return [Boolean] whether this turn's hold has ended and its grace has passed, so that it may be overtaken
    def over?(turn)
      return false unless turn.ended_at

      grace_begins = turn.used? ? [turn.ended_at, turn.used_at + @span].max : turn.ended_at
      Process.clock_gettime(Process::CLOCK_MONOTONIC) >= grace_begins + @grace
    end

    # Records that another thread takes the lock object although +turn+ has not released.
    def overtake(turn)
      @overtaken[turn.owner] = true
      @blocks = [*@blocks, turn].select(&:running?)
    end

    # Records that this thread or fiber has the lock object again, and so no longer counts as overtaken.
    def readmit(owner)
      @overtaken.delete(owner)
    end

    def overtaken?(owner) = @overtaken[owner] || false

    # @return [Boolean] whether this owner is still in a block that was overtaken
    def in_block?(owner) = @blocks.any? { |turn| turn.of?(owner) && turn.running? }
  end
end
