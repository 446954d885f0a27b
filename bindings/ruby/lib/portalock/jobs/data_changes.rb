# frozen_string_literal: true

require "time"

module Portalock
  # Finds what a new +serialize+ has changed in the delivered data of a job of Active Job. It leaves out the differences
  # that a plain job has too. A missing key counts as nil.
  # @api private
  module DataChanges
    # What Active Job and its adapters set at an enqueue or a delivery.
    QUEUE_KEYS = %w[enqueued_at scheduled_at executions provider_job_id good_job_concurrency_key good_job_labels].freeze
    # What Sentry, OpenTelemetry and other tracers renew at each enqueue.
    TRACER_KEYS = %w[_sentry __otel_headers traceparent tracestate trace_id span_id].freeze
    # What Active Job takes from the worker if the delivered data lacks it.
    DEFAULTED_KEYS = %w[locale timezone].freeze
    # Active Job's lists of the keys of an argument. Their order changes in a queue that sorts keys, as jsonb does.
    KEY_LISTS = %w[_aj_symbol_keys _aj_ruby2_keywords].freeze
    ZONED_TIME = "ActiveJob::Serializers::TimeWithZoneSerializer"
    private_constant :QUEUE_KEYS, :TRACER_KEYS, :DEFAULTED_KEYS, :KEY_LISTS, :ZONED_TIME

    class << self
      # Names only the outermost keys, because those of a nested hash can be the application's data.
      # @return [Array<String>] the keys of the changed values. Empty if the application has packed the data into
      #   something other than a hash
      def between(delivered, fresh)
        return [] unless [delivered, fresh].all?(Hash)

        ignored = QUEUE_KEYS + DEFAULTED_KEYS.select { |key| delivered[key].nil? }
        changed_keys(delivered, fresh) - ignored
      end

      private

      def changed_keys(delivered, fresh)
        delivered = comparable(delivered)
        fresh = comparable(fresh)
        (delivered.keys | fresh.keys).reject { |key| same?(delivered[key], fresh[key]) }
      end

      def same?(delivered, fresh)
        return true if delivered == fresh

        case [delivered, fresh]
        in [Hash, Hash] then changed_keys(delivered, fresh).empty?
        in [Array, Array] then same_elements?(delivered, fresh)
        in [nil, _] | [_, nil] then false
        else delivered.to_s == fresh.to_s # A queue that stores JSON turns symbols and the like into texts.
        end
      end

      def same_elements?(delivered, fresh)
        delivered.size == fresh.size && delivered.zip(fresh).all? { |before, after| same?(before, after) }
      end

      def comparable(hash)
        # Active Job may have moved such an argument into the worker's zone, which leaves it the same moment.
        return { "value" => Time.iso8601(hash["value"]) } if hash["_aj_serialized"] == ZONED_TIME

        hash.transform_keys(&:to_s).except(*TRACER_KEYS, *KEY_LISTS)
      rescue ArgumentError, TypeError
        hash # The application has encoded the time, for example by encrypting it.
      end
    end
  end
end
