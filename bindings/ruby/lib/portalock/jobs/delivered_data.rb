# frozen_string_literal: true

require_relative "delivery"
require_relative "opaque"

module Portalock
  # The data of a job of Active Job, as its queue has delivered it.
  #
  # A job's *context* is what its +serialize+ takes from the thread and not from the job, such as the current tenant. A
  # job that is enqueued again before its callbacks have run lacks its context, so it gets the delivered one. It is
  # still serialized anew, because it may rely on that: to store what an enqueue callback has set, for example.
  # @api private
  class DeliveredData
    include Opaque

    KEYS_OF_QUEUE = %w[enqueued_at scheduled_at provider_job_id].freeze
    KEYS_OF_JOB = %w[job_class job_id queue_name priority arguments executions exception_executions locale
                     timezone].freeze
    # A number of seconds or milliseconds since 1970, or a text that begins with a date.
    CLOCK_READING = /\A(\d{10}|\d{4}-\d\d-\d\d)/
    private_constant :KEYS_OF_QUEUE, :KEYS_OF_JOB, :CLOCK_READING

    # Has to run before the job's own +deserialize+, which may decrypt the data in place, or delete a key.
    # @param base [Class] the class whose +deserialize+ has got the data
    # @return [DeliveredData, nil] nil if the application wraps +execute+ or +deserialize+ of that class. The wrapper
    #   may have decrypted the data already, and only the job's own +serialize+ would encrypt it again
    def self.copy(job_data, base)
      return unless base.method(:execute).owner == ::ActiveJob::Execution::ClassMethods
      return unless base.method(:deserialize).owner == ActiveJobLimit::ClassMethods

      new(job_data)
    end

    def initialize(job_data)
      @data = Delivery.copy(job_data)
    end

    # @yieldreturn [Hash] the result of the job's own +serialize+
    # @return [Hash] the data that the queue has to store
    def to_store(job, &serialize)
      ::I18n.with_locale(job.locale) { with_context(serialize.call, job) }
    rescue StandardError
      # A +serialize+ that needs a tenant fails without one.
      Delivery.copy(@data)
    end

    private

    def with_context(fresh, job)
      changes = changes_in(fresh)
      context = context_among(changes, job)
      return fresh if context.empty?

      # Arguments that are encoded anew fit only the new context, which may name their key or their format.
      delivered = Delivery.copy(@data)
      return delivered if context == changes || changes.key?(["arguments"])

      keys = context.keys.map(&:first)
      fresh.reject { |key, _| keys.include?(key.to_s) }.merge(delivered.slice(*keys))
    end

    # @return [Hash] the new values of all that has changed, except for times
    def changes_in(fresh)
      before, after = [@data, fresh].map { |data| values_of(data.except(*KEYS_OF_QUEUE)) }
      changed = (before.keys | after.keys).reject { |path| before[path] == after[path] }
      changed.to_h { |path| [path, after[path]] }.reject { |_, value| CLOCK_READING.match?(value) }
    end

    # A value comes from the context if a twin of the job gets it too, although no callback has seen the twin.
    def context_among(changes, job)
      own = changes.reject { |path, _| KEYS_OF_JOB.include?(path.first) }
      return own if own.empty?

      twin = job.class.new
      twin.job_id = job.job_id
      twin.arguments = job.arguments
      of_twin = values_of(twin.serialize)
      own.select { |path, value| of_twin[path] == value }
    end

    # Uses texts for keys and values, because a queue that stores JSON turns symbols into texts.
    # @return [Hash] each value in nested hashes, under the list of the keys that lead to it
    def values_of(value, path = [])
      return { path => value&.to_s } unless value.is_a?(Hash)

      value.map { |key, inner| values_of(inner, [*path, key.to_s]) }.reduce({}, :merge)
    end
  end
end
