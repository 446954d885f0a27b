# frozen_string_literal: true

module Portalock
  # A record that a model's own +find+ has read from a replica, or from a cache in the database. It may be out of date,
  # but only it has what +find+ has selected or assigned.
  # @api private
  class DoubtfulCopy
    # @param queried [Boolean] whether a query has loaded the record
    def initialize(record, queried:)
      @record = record
      @attributes = record.instance_variable_get(:@attributes)
      @queried = queried
    end

    # Makes a plain record of this row. If the copy has the same row, the new record gets all of the copy's
    # attributes. Otherwise it gets only the further columns, because an assigned value may come from the old row.
    # @param row [Hash] the result of {#only_row}
    # @raise [StandardError] a callback of the model fails. It may need what only +find+ selects or sets up
    def refreshed(row)
      fresh = @record.class.unscoped { instantiate(row) }
      own = fresh.instance_variable_get(:@attributes)
      kept(own, fresh.class.column_names).each { |name| own[name] = @attributes[name] }
      fresh
    end

    # Gives the copy the columns that differ in this row. What its callbacks have computed stays as it is.
    # @param row [Hash] the result of {#only_row}
    def take_columns(row)
      own = @record.class.attributes_builder.build_from_database(row)
      attributes = @attributes.dup # Those of a frozen record are frozen.
      (row.keys - version).each { |name| attributes[name] = own[name] unless same?(own[name], attributes[name]) }
      @record.instance_variable_set(:@attributes, attributes)
    end

    # Reads the copy's row from the current database. This runs no callback, so an error comes from the database.
    # @return [Hash, nil] nil unless the copy's key names exactly one row. A view may exist only on the replica, or have
    #   no unique id
    def only_row
      model = @record.class
      key = Array(model.try(:query_constraints_list) || model.primary_key)
      return unless model.table_exists? && (key - model.column_names).empty?

      rows = rows_where(key.to_h { |name| [name, @attributes.fetch_value(name)] })
      rows.first if rows.one?
    end

    private

    # Preloads what Rails's own +reload+ does, because a record with +strict_loading+ could not load that later.
    def instantiate(row)
      fresh = @record.class.instantiate(row)
      associations = @record.send(:strict_loaded_associations)
      ::ActiveRecord::Associations::Preloader.new(records: [fresh], associations:).call
      fresh
    end

    def rows_where(key)
      model = @record.class
      model.connection_pool.with_connection { |database| database.select_all(model.unscoped.where(key).limit(2)) }
    end

    def kept(own, columns)
      names = @attributes.keys
      return names if (names & columns).all? { |name| same?(own[name], @attributes[name]) }

      further = (names - own.keys) | (selected(own) - columns)
      version.any? && alters?(own, further - @record.class.ignored_columns) ? further | version : further
    end

    def alters?(own, names) = names.any? { |name| !own.key?(name) || own[name].value != @attributes[name].value }

    # Returns the column of optimistic locking, if the copy has one. A record that keeps values of an old row keeps that
    # row's version too, so that Rails still refuses to save it.
    def version = @record.class.locking_enabled? ? [@record.class.locking_column] & @attributes.keys : []

    # Returns the names that +find+ has selected. A cache can mix computed values into the query's row, and Rails drops
    # that row when a record forgets its changes. Then only the gaps of the plain record show those names.
    def selected(own)
      row = @attributes.instance_variable_get(:@values) if @queried
      row ? row.keys : own.keys.select { |name| gap?(own[name]) }
    end

    def gap?(attribute)
      attribute.is_a?(::ActiveModel::Attribute::UserProvidedDefault) || attribute.value_before_type_cast.nil?
    end

    # A cache may store a value in another form than the database.
    def same?(one, other)
      one.original_value_for_database == other.original_value_for_database || one.original_value == other.original_value
    rescue StandardError
      false # The job has not yet set the key that decrypts this value.
    end
  end
end
