# frozen_string_literal: true

module Portalock
  # What +hold_at_most+ means at a {Gate}: when the next thread may overtake a turn that has not released, and which
  # threads were overtaken. The library cannot decide that, because it grants a reader or a free permit at once.
  # @api private
  class TimeLimit
    # The default of the library, in seconds.
    DEFAULT_GRACE = 0.5
    private_constant :DEFAULT_GRACE

    # @param settings [Hash] the options of the lock
    # @return [TimeLimit, nil] nil if they have no limit
    def self.of(settings)
      span = settings[:hold_at_most]
      new(span.to_f, (settings[:grace] || DEFAULT_GRACE).to_f) if span&.positive?
    end

    def initialize(span, grace)
      @span = span
      @grace = grace
      # The owners that were overtaken, until their next turn.
      @overtaken = Marks.new
      # The overtaken turns whose blocks may still run.
      @blocks = []
    end

    # A block that has lost its lock early keeps other threads out up to its limit, as it would without a loss.
    # @return [Boolean] whether this turn has no hold any more, and has had its grace
    def over?(turn)
      return false unless turn.ended_at

      grace_begins = turn.used? ? [turn.ended_at, turn.used_at + @span].max : turn.ended_at
      Process.clock_gettime(Process::CLOCK_MONOTONIC) >= grace_begins + @grace
    end

    # Records that another turn begins before this one has released.
    def overtake(turn)
      @overtaken[turn.owner] = true
      @blocks = [*@blocks, turn].select(&:running?)
    end

    # Records that this owner has a new turn.
    def readmit(owner)
      @overtaken.delete(owner)
    end

    def overtaken?(owner) = @overtaken[owner] || false

    # @return [Boolean] whether this owner is still in a block that was overtaken
    def in_block?(owner) = @blocks.any? { |turn| turn.of?(owner) && turn.running? }
  end
end
