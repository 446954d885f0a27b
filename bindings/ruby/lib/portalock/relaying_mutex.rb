# frozen_string_literal: true

module Portalock
  # A mutex that loses no wake-up. When a mutex is unlocked, Ruby 3.1 wakes only the first waiting thread. If that
  # thread is interrupted just then, as by Timeout, the others sleep until the next unlock, which may never come. So
  # every mutex that the gem's threads share has to be of this class.
  # @api private
  class RelayingMutex < Mutex
    def synchronize
      entered = false
      super do
        entered = true
        yield
      end
    ensure
      Thread.handle_interrupt(UNINTERRUPTED) { unlock if try_lock } unless entered
    end
  end
end
