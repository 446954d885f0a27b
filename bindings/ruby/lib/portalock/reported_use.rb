# frozen_string_literal: true

module Portalock
  # One {Lock#synchronize} that reports its wait, its hold and its loss to an instrumenter of Active Support.
  # @api private
  class ReportedUse
    def initialize(lock, instrumenter)
      @lock = lock
      @instrumenter = instrumenter
      @wait = { name: lock.name, acquired: false }
      @stage = :waiting
    end

    def run(&block)
      @instrumenter.start("wait.portalock", @wait)
      @lock.synchronize { hold(&block) }
    rescue Error => e
      @wait.update(exception: [e.class.name, e.message], exception_object: e) if @stage == :waiting
      @stage = :lost if e.is_a?(Lost) && @stage == :returned
      raise
    ensure
      @instrumenter.finish("wait.portalock", @wait) if @stage == :waiting
      @instrumenter.instrument("loss.portalock", name: @lock.name, loss: @lock.loss) if @stage == :lost
    end

    private

    # Reports the end of the wait, and runs the block. If the block raises, this asks the lock whether it was lost. The
    # block's error cannot tell: the block may raise any error after a loss, and a Lost may come from another lock.
    def hold
      @stage = :holding
      @instrumenter.finish("wait.portalock", @wait.update(acquired: true))
      @instrumenter.instrument("hold.portalock", name: @lock.name) { yield @lock }
    rescue StandardError
      @stage = @lock.held? ? :failed : :lost
      raise
    ensure
      @stage = :returned if @stage == :holding
    end
  end
end
