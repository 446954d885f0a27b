# frozen_string_literal: true

require "time"
require_relative "delivery"
require_relative "opaque"

module Portalock
  # The data of a job of Active Job, as its queue has delivered it. A job that is enqueued again before it has run goes
  # back in this form. Its callbacks have not run, so its own +serialize+ would store no tenant, or the wrong one.
  # @api private
  class DeliveredData
    include Opaque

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

    # @param due [Time, Float] when the job is due again
    # @return [Hash] the data with new times. A time that the application stores in a form of its own stays
    def renewed(due)
      data = Delivery.copy(@data)
      data["enqueued_at"] = text_of(Time.now) if data["enqueued_at"].is_a?(String)
      data["scheduled_at"] = text_of(Time.at(due)) if due && data.key?("scheduled_at") && rails_stores_due_time?
      data
    end

    private

    def text_of(time) = time.utc.iso8601(9)

    def rails_stores_due_time? = ::ActiveJob.version >= ::Gem::Version.new("7.1")
  end
end
