# frozen_string_literal: true

module Portalock
  # Starts the long-running threads of the gem. A forked child starts its own threads when it needs them.
  # @api private
  module Background
    def self.start(name, &)
      thread = Thread.new(&)
      thread.name = "portalock #{name}"
      # Without this mark, Puma warns of this thread before it forks its workers.
      thread.thread_variable_set(:fork_safe, true)
      thread
    end
  end
end
