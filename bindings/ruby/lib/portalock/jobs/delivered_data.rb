# frozen_string_literal: true

require_relative "delivery"
require_relative "opaque"

module Portalock
  # The data of a job of Active Job, as its queue has delivered it.
  #
  # A job that is enqueued again before its callbacks have run may not know its tenant, and +serialize+ would store
  # another. Such a job goes back as it was delivered. Any other is serialized anew, because it may rely on that: to
  # store what an enqueue callback has set, for example, or to renew a signature.
  # @api private
  class DeliveredData
    include Opaque

    # Only its key tells a tenant from a value that has to change, such as a token or the id of a secret.
    TENANT = /(\A|_)(tenant|shard|account|customer|organization)(_id|_name)?\z/i
    private_constant :TENANT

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
      tenants_in(fresh) == tenants_in(@data) ? fresh : Delivery.copy(@data)
    rescue StandardError
      # A +serialize+ that needs a tenant fails without one.
      Delivery.copy(@data)
    end

    private

    # Compares texts, because a queue that stores JSON turns symbols into texts.
    # @return [Array<Array<String>>] each tenant in these nested hashes, after the keys that lead to it
    def tenants_in(data)
      found = data.flat_map do |key, value|
        next [[key.to_s, value.to_s]] if TENANT.match?(key.to_s) && !value.nil?

        value.is_a?(Hash) ? tenants_in(value).map { |path| [key.to_s, *path] } : []
      end
      found.sort
    end
  end
end
