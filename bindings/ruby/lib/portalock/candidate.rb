# frozen_string_literal: true

module Portalock
  # One round of {Recipes#campaign}: it waits for the election's lock, and then leads for one {Term}, which lasts while
  # it holds that lock.
  # @api private
  class Candidate
    # @return [Object] the result of the block
    attr_reader :result

    def initialize(lock)
      @lock = lock
      @term = @result = @error = nil
      @lost = false
    end

    # Waits for the lock, and yields the term. A StandardError of the block is raised only if the term was not lost.
    # After a loss, the error may just be how the program has learned of it: from the lock, or from a resource that
    # refuses the fencing token.
    # @return [Boolean] whether the term was lost
    def serve(timeout, &block)
      hold(timeout, &block)
      raise @error if @error && !@lost

      Log.write(:warn, "a deposed leader has raised #{@error.class}: #{@error.message}", @error.class) if foreign_error?
      @lock.note_lost_term if @lost
      @lost
    end

    private

    def hold(timeout, &block)
      @lock.synchronize(timeout:) { lead(&block) }
    rescue Error => e
      raise unless @term

      # If the block has itself released a lost lock, that release has raised {Lost} inside the block. The second
      # release, at the end of the block, then raises only {NotHeld}, although the term was lost.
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
