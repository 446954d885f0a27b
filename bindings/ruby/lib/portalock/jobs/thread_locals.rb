# frozen_string_literal: true

module Portalock
  # The thread-local values of the calling thread at one moment. Objects that are changed in place are not covered.
  # @api private
  class ThreadLocals
    def initialize
      @saved = read
    end

    # Gives each one its saved value again, and removes the new ones.
    def restore
      read.each do |store, values|
        saved = @saved.fetch(store)
        (values.keys - saved.keys).each { |key| delete(store, key) }
        saved.each { |key, value| write(store, key, value) unless values.key?(key) && values[key].equal?(value) }
      end
    end

    private

    # Ruby has fiber storage from 3.2 on.
    def read
      thread = Thread.current
      { fiber_locals: thread.keys.to_h { |key| [key, thread[key]] },
        thread_variables: thread.thread_variables.to_h { |key| [key, thread.thread_variable_get(key)] },
        fiber_storage: (Fiber.current.storage if Fiber.method_defined?(:storage)).to_h,
        rails_attributes: }
    end

    def write(store, key, value)
      case store
      when :fiber_locals then Thread.current[key] = value
      when :thread_variables then Thread.current.thread_variable_set(key, value)
      when :fiber_storage then Fiber[key] = value
      when :rails_attributes then ::ActiveSupport::IsolatedExecutionState[key] = value
      end
    end

    # In Ruby's own stores, nil removes a value. For Rails, nil is a value, and hides the attribute's default.
    def delete(store, key) = store == :rails_attributes ? rails_state.delete(key) : write(store, key, nil)

    # From Rails 7 on, the values of +thread_mattr_accessor+ are in the execution state. Its other entries have to stay:
    # through them Rails finds what to reset after the job.
    def rails_attributes = rails_state.select { |key, _| key.to_s.start_with?("attr_") }

    def rails_state
      return {} unless Fiber.method_defined?(:active_support_execution_state)

      Thread.current.active_support_execution_state || Fiber.current.active_support_execution_state || {}
    end
  end
end
