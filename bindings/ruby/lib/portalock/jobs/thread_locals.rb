# frozen_string_literal: true

module Portalock
  # A snapshot of the calling thread's thread-local values. It does not cover objects that are changed in place.
  # @api private
  class ThreadLocals
    def initialize
      @saved = read
    end

    # Gives each thread-local its saved value again, and removes the thread-locals that were added since the snapshot.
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

    # In Ruby's own stores, assigning nil removes a value. A Rails attribute needs a real deletion, because nil would
    # hide the attribute's default.
    def delete(store, key) = store == :rails_attributes ? rails_state.delete(key) : write(store, key, nil)

    # From Rails 7 on, +thread_mattr_accessor+ keeps its values in Active Support's execution state, under keys that
    # begin with +attr_+. The other entries must not be restored: Rails needs them to find what to reset after the job.
    def rails_attributes = rails_state.select { |key, _| key.to_s.start_with?("attr_") }

    def rails_state
      return {} unless Fiber.method_defined?(:active_support_execution_state)

      Thread.current.active_support_execution_state || Fiber.current.active_support_execution_state || {}
    end
  end
end
