# frozen_string_literal: true

module Portalock
  # One campaign of {Recipes#campaign}, and the term that it wins.
  # @api private
  class Candidate
    # @return [Object] the result of the block
    attr_reader :result

    def initialize(lock)
      @lock = lock
      @term = @result = @error = nil
      @lost = false
    end

    # Waits for the lead, and yields the term. An error of the block is raised only if the term was not lost, because
    # it may be how the program has learned of the loss: from the lock, or from a resource that refuses its token.
    # @return [Boolean] whether the term was lost
    def serve(timeout, &block)
      hold(timeout, &block)
      raise @error if @error && !@lost

      Log.write(:warn, "a lost term has ended with #{@error.class}: #{@error.message}", @error.class) if foreign_error?
      @lock.note_lost_term if @lost
      @lost
    end

    private

    def hold(timeout, &block)
      @lock.synchronize(timeout:) { lead(&block) }
    rescue Error => e
      raise unless @term

      # A block that has itself released the lock got the loss from that release.
      @lost = e.is_a?(Lost) || (e.is_a?(NotHeld) && @error.is_a?(Lost))
      @error ||= e
    end

    def lead
      @term = @lock.begin_term
      begin
        @result = yield @term
      rescue StandardError => e
        @error = e
      end
      @lost = @term.over?
    end

    def foreign_error? = @error && !@error.is_a?(Error)
  end
end
