# frozen_string_literal: true

module Portalock
  # Starts the lasting threads of the gem. A forked child starts its own when it needs them.
  # @api private
  module Background
    def self.start(name, &)
      thread = Thread.new(&)
      thread.name = "portalock #{name}"
      # Otherwise Puma warns of this thread before it forks.
      thread.thread_variable_set(:fork_safe, true)
      thread
    end
  end
end
