# frozen_string_literal: true

module Portalock
  # The records that Active Job has looked up for the arguments of a job. That happens before the job has its lock, so
  # the previous holder may have changed them since.
  # @api private
  class JobRecords
    # @param serialized [Array] the arguments as the queue has stored them
    # @param arguments [Array] what Active Job has made of them
    def initialize(serialized, arguments)
      @looked_up = {}.compare_by_identity
      collect(serialized, arguments) if Records.loaded?
    end

    # Reloads those that are still among these arguments, unless that would drop changes.
    def reload(arguments)
      leaves(arguments).each do |record|
        record.reload if @looked_up.key?(record) && reloadable?(record)
      rescue ::ActiveRecord::RecordNotFound
        next # The job runs with the copy that it has, as it would without a limit.
      end
    end

    private

    # Records that come from a custom serializer are left out: a reload may not give what that has built.
    def collect(serialized, value)
      case [serialized, value]
      in [Array, Array] then serialized.zip(value) { |pair| collect(*pair) }
      in [Hash, Hash] then value.each { |key, part| collect(serialized[key.to_s], part) }
      in [Hash, ::ActiveRecord::Base] then @looked_up[value] = true if serialized.key?("_aj_globalid")
      else nil
      end
    end

    def leaves(value)
      case value
      when Array then value.flat_map { |part| leaves(part) }
      when Hash then leaves(value.values)
      else [value]
      end
    end

    # Before Rails 7, a reload drops the associations that strict loading needs.
    def reloadable?(record)
      !record.frozen? && !(::ActiveRecord::VERSION::MAJOR < 7 && record.try(:strict_loading?)) && saved?(record)
    end

    # A reload also drops the associated records, and so their changes.
    def saved?(record, seen = {}.compare_by_identity)
      return true if seen.key?(record)
      return false if !record.persisted? || record.has_changes_to_save? || record.marked_for_destruction?

      seen[record] = true
      associated(record).all? { |other| saved?(other, seen) }
    end

    def associated(record)
      names = record.class.reflect_on_all_associations.map(&:name).select { |name| record.association_cached?(name) }
      names.flat_map { |name| record.association(name).target }.compact
    end
  end
end
