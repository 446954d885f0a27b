# frozen_string_literal: true

module Portalock
  # How Active Job has looked up one record, so that a reload reads the same row: on the same shard, without default
  # scopes, and through the application's own locator or +find+.
  # @api private
  class RecordLookUp
    # @return [Hash] the changes that the record's own callbacks have made at the look-up, such as defaults
    attr_reader :changes

    # Has to run where the look-up has run, while its shard is still the current one.
    # @param id [String] the record's global id
    def initialize(record, id)
      @record = record
      @id = id
      @changes = record.changes_to_save.deep_dup
      @shard = shard_of(record.class)
      @base_shard = shard_of(::ActiveRecord::Base)
    end

    # @return [Object] the same record with fresh values, or the new one that the application's own locator gives
    def repeat
      on_shard { look_up(::GlobalID.parse(@id)) } || @record
    rescue ::ActiveRecord::RecordNotFound
      @record # The job runs with the copy that it has, as it would without a limit.
    end

    private

    # Rails has shards from 6.1 on.
    def shard_of(model) = (model.current_shard if model.respond_to?(:current_shard))

    # The role stays the present one, because a replica that has served the look-up may still lag.
    def on_shard(&)
      model = @record.class
      return yield if shard_of(model) == @shard

      switched_class.connected_to(role: model.current_role, shard: @shard, &)
    end

    # Switches the same models as the application did. The record's callbacks may read a database without this shard.
    def switched_class
      return ::ActiveRecord::Base if @base_shard == @shard

      @record.class.ancestors.grep(Class).find { |model| model == ::ActiveRecord::Base || model.connection_class? }
    end

    # An application's own locator or +find+ may choose a shard, or preload. A plain reload would do neither.
    def look_up(id)
      return ::GlobalID::Locator.locate(id) if own_locator?(id)
      return reload_from(::GlobalID::Locator.locate(id)) if own_find?(id.model_class)

      @record.class.unscoped { @record.reload }
    end

    def own_locator?(id)
      registry = ::GlobalID::Locator
      locator = registry.send(:locator_for, id) if registry.respond_to?(:locator_for, true)
      !locator.instance_of?(registry::UnscopedLocator)
    end

    # Before Rails 7, +reload+ calls the model's +find+ by itself.
    def own_find?(model)
      ::ActiveRecord::VERSION::MAJOR >= 7 && model.method(:find).owner != ::ActiveRecord::Base.method(:find).owner
    end

    # Gives the record the values of a fresh copy, because a callback may have memoized the record. This goes through
    # +reload+, with the copy in place of its query, so that a model's own +reload+ still resets what it has computed.
    def reload_from(copy)
      return copy unless copy.is_a?(::ActiveRecord::Base) && @record.respond_to?(:_find_record, true)

      @record.define_singleton_method(:_find_record) { |*| copy }
      begin
        @record.reload
      ensure
        @record.singleton_class.remove_method(:_find_record) # Marshal refuses an object with a singleton method.
      end
    end
  end
end
