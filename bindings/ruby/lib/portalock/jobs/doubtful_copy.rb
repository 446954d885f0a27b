# frozen_string_literal: true

module Portalock
  # A record that a model's own +find+ has read from a replica, or from a cache in the database. It may be out of date,
  # but only it has what +find+ has selected or assigned.
  # @api private
  class DoubtfulCopy
    # @param queried [Boolean] whether a query has loaded the record
    def initialize(record, queried:)
      @attributes = record.instance_variable_get(:@attributes)
      @queried = queried
    end

    # Gives a plain record from the primary all of the copy's attributes, if both have the same row. Otherwise it gets
    # only the further columns, because any assigned value may be computed from the old row.
    def complete(fresh)
      own = fresh.instance_variable_get(:@attributes)
      columns = fresh.class.column_names
      names = @attributes.keys
      outdated = (names & columns).any? { |name| differs?(own[name], @attributes[name]) }
      names = (names - own.keys) | (selected(own) - columns) if outdated
      names.each { |name| own[name] = @attributes[name] }
    end

    private

    # Returns the names that +find+ has selected. A cache can mix computed values into the query's row, and Rails drops
    # that row when a record forgets its changes. Then only the gaps of the plain record show those names.
    def selected(own)
      row = @attributes.instance_variable_get(:@values) if @queried
      row ? row.keys : own.keys.select { |name| own[name].value_before_type_cast.nil? }
    end

    # Compares raw values, because the job may not have set the key yet that decrypts them.
    def differs?(one, other) = one.original_value_for_database != other.original_value_for_database
  end
end
