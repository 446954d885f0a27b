# frozen_string_literal: true

require_relative "opaque"
require_relative "record_look_up"

module Portalock
  # The records that Active Job has looked up for the arguments of a job. That happens before the job has its lock, so
  # the previous holder may have changed them since.
  # @api private
  class JobRecords
    include Opaque

    UNSAVED = "a record among the arguments has unsaved changes, so it is not reloaded after the lock is acquired, " \
              "and may be stale. Load it again in perform"
    private_constant :UNSAVED

    # @param serialized [Array] the arguments as the queue has stored them
    # @param arguments [Array] what Active Job has made of them
    def initialize(job_class, serialized, arguments)
      @job_class = job_class
      @look_ups = {}.compare_by_identity
      collect(serialized, arguments) if Records.loaded?
    end

    # Reloads the looked-up records that are still among these arguments, so that the job sees what the lock's previous
    # holder has written. Skips records that are frozen or have unsaved changes, with a warning.
    def reload(arguments)
      (arguments.is_a?(Hash) ? arguments.keys : arguments.each_index).each do |key|
        part = arguments[key]
        next reload(part) if part.is_a?(Array) || part.is_a?(Hash)

        fresh = @look_ups.key?(part) ? refresh(part) : part
        arguments[key] = fresh unless fresh.equal?(part)
      end
    end

    private

    # Finds the records that Active Job has looked up by a global id. Records from a custom serializer are left out,
    # because a reload may not give what the serializer has built.
    def collect(serialized, value)
      case [serialized, value]
      in [Array, Array] then serialized.zip(value) { |pair| collect(*pair) }
      in [Hash, Hash] then value.each { |key, part| collect(serialized[key.to_s], part) }
      in [Hash, ::ActiveRecord::Base] if (id = serialized["_aj_globalid"])
        @look_ups[value] = RecordLookUp.new(value, id)
      else nil
      end
    end

    def refresh(record)
      return record.tap { JobLimit.warn_of(@job_class, UNSAVED) } if record.frozen? || !saved?(record)

      @look_ups[record].repeat
    end

    # Returns whether neither the record nor its loaded associations have unsaved changes. A reload also drops the
    # associated records, so their changes would be lost too.
    def saved?(record, seen = {}.compare_by_identity)
      return true if seen.key?(record)
      return false if !record.persisted? || changed?(record) || record.marked_for_destruction?

      seen[record] = true
      associated(record).all? { |other| saved?(other, seen) }
    end

    def changed?(record) = record.has_changes_to_save? && record.changes_to_save != @look_ups[record]&.changes

    def associated(record)
      names = record.class.reflect_on_all_associations.map(&:name).select { |name| record.association_cached?(name) }
      names.flat_map { |name| record.association(name).target }.compact
    end
  end
end
