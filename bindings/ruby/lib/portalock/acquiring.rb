# frozen_string_literal: true

module Portalock
  # The steps by which a {Lock} acquires, and undoes that after an interrupt or at the end of a block.
  # @api private
  module Acquiring
    private

    # Releases the lock, or cancels the acquire of the block, however the block ends. The first undo runs
    # where no interrupt can come. The second one is for an interrupt that came before the first.
    def undone_at_the_end(turn) # rubocop:disable Metrics/CyclomaticComplexity
      unfinished = true
      begin
        yield
      rescue Exception => e # rubocop:disable Lint/RescueException
        error = e
        raise
      ensure
        Thread.handle_interrupt(UNINTERRUPTED) { undo(turn, error) } unless turn.kept?
        unfinished = !turn.kept?
        await_release(turn, error) if turn.release
      end
    ensure
      # Nothing else may come before the undo: Ruby can handle another interrupt at the end of each method,
      # and at each jump. It does not jump if this condition is true.
      if unfinished
        Thread.handle_interrupt(UNINTERRUPTED) { undo(turn, error || $!) unless turn.kept? } # rubocop:disable Style/SpecialGlobalVars
        await_undo(turn) unless turn.kept?
      end
    end

    def await_release(turn, error)
      failure = @releaser.await(turn.release)
      BlockEnd.report(failure, error) if failure
    end

    # Waits for the end of a cancelled attempt. If the pump was killed, a grant can still be in the event queue,
    # and only a new pump releases that lock.
    def await_undo(attempt)
      return unless attempt.started? && restart_pump

      attempt.await_end
      restart_pump
    end

    # @return [Boolean] whether the pump runs
    def restart_pump
      @client.start_pump
      true
    rescue Invalid, Forked, TooManyFiles, ThreadError
      false # The client is closed, or the process is ending. The caller has an error to raise already.
    end

    # Releases the lock, or cancels the acquire. May be called again after a signal whose default action has
    # interrupted it: Ruby does not defer that.
    def undo(turn, error)
      unless turn.used?
        return @inbox.forget(turn) unless turn.started?
        return unless turn.to_be_undone?

        @inbox.take_up(turn)
        return abandon(turn) unless turn.granted?
      end
      failure = release_failure(turn)
      turn.keep
      BlockEnd.report(failure, error) if failure
    ensure
      @inbox.leave(turn)
    end

    # Runs the attempt until the lock is held. The caller has to undo the attempt if this fails.
    def contend(turn, timeout, shared) # rubocop:disable Metrics/CyclomaticComplexity
      timeout = timeout == :default ? @timeout : Arguments.timeout(timeout)
      mode = shared.nil? ? Native::MODE_NONE : Arguments.mode(shared)
      pointer = @handle.pointer_or_null
      @client.start_pump
      @inbox.settle
      left = @gate.enter(turn, timeout, impatient: @settings && @settings[:fail_when_locked])
      # An interrupt can come at the end of each call. So the attempt itself records whether it was started.
      failure = begin_or_start(turn, pointer, mode, left)
      raise failure if failure

      await_grant(turn) unless @inbox.take_up(turn) || turn.granted?
      Records.granted(@name)
    rescue Busy => e
      raise Reentry.explain(e, @inbox), cause: e.cause
    end

    def await_grant(attempt)
      @client.start_pump # Again, because it may have been killed meanwhile.
      @inbox.cancel(attempt) if attempt.cancelled? # The C library ignores a cancel that comes before the acquire.
      error = attempt.wait
      raise error if error
    end

    # Starts the acquire, and waits up to 3 ms for its end. If there is a fiber scheduler it does not wait,
    # because other fibers would have to wait too.
    # @return [Error, nil] why it was not started
    def begin_or_start(attempt, pointer, mode, timeout)
      return Native.begin_acquire(pointer, mode, timeout, attempt.place) unless Fiber.current_scheduler

      Native.attempt(:pl_lock_acquire_start, pointer, mode, timeout, Native::NO_CALLBACK) do |status|
        attempt.started!(status)
      end
    end

    # Cancels the attempt after an interrupt. If the lock is granted meanwhile, the pump releases it.
    #
    # The caller waits for the end of the acquire later, where interrupts are allowed. This method runs where
    # interrupts are deferred, and a wait here would defer them for all fibers of the thread.
    def abandon(turn)
      ended = turn.orphan
      return release_failure(turn) if ended && turn.granted?

      @inbox.cancel(turn)
    end

    # Returns the error in place of raising it. Ruby would make the error of the block its cause, and then it
    # could not become the cause of the error of the block.
    def release_failure(turn)
      pointer = @handle.pointer
      outcome = @gate.release(turn.owner, own: true) do
        @releaser.start(pointer, Native.pl_lock_latest_hold(pointer), unused: turn.returns_period?)
      end
      return outcome unless outcome&.is_a?(Release) # rubocop:disable Lint/RedundantSafeNavigation -- saves a call

      turn.release = outcome
      nil
    rescue Error => e
      e
    end
  end
end
