# frozen_string_literal: true

require_relative "data_changes"
require_relative "delivery"
require_relative "opaque"

module Portalock
  # The data of a job of Active Job, as its queue has delivered it.
  #
  # A job that is enqueued again before its callbacks have run may not know its tenant, and +serialize+ would store
  # another. But a job may also rely on a new +serialize+: to store what an enqueue callback has set, for example, or to
  # renew a signature. Only its class can say which it needs, with +portalock_keep_data+. Otherwise the gem guesses.
  # @api private
  class DeliveredData
    include Opaque

    # The keys by which the guess knows a tenant. Never add a word: a job with that key would stop renewing its other
    # values, such as a token. A program with another key sets +portalock_keep_data+.
    TENANT = /(\A|_)(tenant|shard|account|customer|organization)(_id|_name)?\z/i
    CHANGED = "portalock_limit in %s: serializing a postponed job anew changes %s. If the job needs the delivered " \
              "data, such as its tenant, set self.portalock_keep_data = true in the class. If it needs the change, " \
              "set it to false. With true, the queue stores in clear text whatever an adapter or wrapper has " \
              "decrypted, so such a class needs false"
    private_constant :TENANT, :CHANGED

    # Has to run before the job's own +deserialize+, which may decrypt the data in place, or delete a key.
    # @param base [Class] the class whose +deserialize+ has got the data
    # @return [DeliveredData, nil] nil if a wrapper has made the data contain itself
    def self.copy(job_data, base)
      new(job_data, base)
    rescue SystemStackError
      nil
    end

    def initialize(job_data, base)
      @data = Delivery.copy(job_data)
      @wrapped = base.method(:execute).owner != ::ActiveJob::Execution::ClassMethods ||
                 base.method(:deserialize).owner != ActiveJobLimit::ClassMethods
    end

    # @yieldreturn [Hash] the result of the job's own +serialize+
    # @return [Hash] the data that the queue has to store
    def to_store(job, &serialize)
      keep = job.class.portalock_keep_data
      return Delivery.copy(@data) if Arguments.flag(:portalock_keep_data, keep)
      return serialize_anew(job, &serialize) if keep == false

      @wrapped ? serialize_behind_wrapper(job, &serialize) : guess(job, &serialize)
    end

    private

    # Active Job stores the thread's locale, and may not have switched to the job's yet.
    def serialize_anew(job, &serialize)
      ::I18n.locale_available?(job.locale) ? ::I18n.with_locale(job.locale, &serialize) : yield
    end

    def guess(job, &serialize)
      fresh = ::I18n.with_locale(job.locale, &serialize)
      warn_of(job.class, DataChanges.between(@data, fresh))
      tenants_in(fresh) == tenants_in(@data) ? fresh : Delivery.copy(@data)
    rescue StandardError
      # A +serialize+ that needs a tenant fails without one.
      Delivery.copy(@data)
    end

    # The gem sees the data only after a wrapper, which may have decrypted, replaced or added any value, even the
    # tenant. So may the adapter, even if the wrapper changes nothing. Hence none of it goes back into the queue unless
    # the class says so.
    def serialize_behind_wrapper(job, &serialize)
      fresh = serialize_anew(job, &serialize)
      warn_of(job.class, DataChanges.between(@data, fresh))
      fresh
    end

    def warn_of(job_class, keys)
      Log.once([:changed_data, job_class.name], format(CHANGED, job_class, keys.join(", "))) if keys.any?
    end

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
