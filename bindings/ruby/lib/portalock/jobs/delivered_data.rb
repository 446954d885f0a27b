# frozen_string_literal: true

require_relative "delivery"
require_relative "opaque"

module Portalock
  # The data of a job of Active Job, as its queue has delivered it.
  #
  # A job's *context* is what its +serialize+ takes from the thread and not from the job, such as the current tenant. A
  # job that is enqueued again before its callbacks have run lacks its context, so it has to go back as it was
  # delivered. Any other job is serialized anew, because it may rely on that: to store what an enqueue callback has
  # set, for example, or to renew a signature. The two forms are never mixed, since one value may describe another.
  # @api private
  class DeliveredData
    include Opaque

    TIMES = %w[enqueued_at scheduled_at].freeze
    KEYS_OF_RAILS = (TIMES + %w[job_class job_id provider_job_id queue_name priority arguments executions
                                exception_executions locale timezone]).freeze
    # A number of seconds or milliseconds since 1970, or a text that begins with a date.
    CLOCK_READING = /\A(\d{10}|\d{4}-\d\d-\d\d)/
    private_constant :TIMES, :KEYS_OF_RAILS, :CLOCK_READING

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
      fresh = ::I18n.with_locale(job.locale, &serialize)
      loses_context?(fresh, job.class) ? Delivery.copy(@data).merge(fresh.slice(*TIMES)) : fresh
    rescue StandardError
      # A +serialize+ that needs a tenant fails without one.
      Delivery.copy(@data)
    end

    private

    # A changed value comes from the context if a new job, which shares nothing else with this one, gets it too.
    def loses_context?(fresh, job_class)
      before, after = [@data, fresh].map { |data| values_of(data.except(*KEYS_OF_RAILS)) }
      changed = (before.keys | after.keys).reject do |path|
        before[path] == after[path] || CLOCK_READING.match?(after[path])
      end
      return false if changed.empty?

      of_new_job = values_of(job_class.new.serialize)
      changed.any? { |path| of_new_job[path] == after[path] }
    end

    # Uses texts for keys and values, because a queue that stores JSON turns symbols into texts.
    # @return [Hash] each value in nested hashes, under the list of the keys that lead to it
    def values_of(value, path = [])
      return { path => value&.to_s } unless value.is_a?(Hash)

      value.map { |key, inner| values_of(inner, [*path, key.to_s]) }.reduce({}, :merge)
    end
  end
end
