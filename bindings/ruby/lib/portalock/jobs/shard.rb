# frozen_string_literal: true

module Portalock
  # Remembers which shard a model of Active Record uses at one moment, so that a later query can go to the same shard.
  # @api private
  class Shard
    attr_reader :name

    def initialize(model)
      @model = model
      @name = current_of(model)
      @role = model.current_role if @name
      @is_of_all_models = current_of(::ActiveRecord::Base) == @name
    end

    # @return [Boolean] whether the remembered shard is the model's only one. This method needs Rails 7 or later
    def only? = Records.pools.map { |pool| pool.pool_config.shard }.all? { |name| name == @name || !pool?(@role, name) }

    # @return [Boolean] whether the model was on a replica, and {#visit} would not be. It needs Rails 7 or later
    def lagging? = @role == ::ActiveRecord.reading_role && role != @role

    # Yields with the model on this shard, even if the job has since switched to another one and forbidden switches.
    def visit(&work)
      return yield if current_of(@model) == @name

      switch = proc { switched_class.connected_to(role:, shard: @name, &work) }
      @model.respond_to?(:prohibit_shard_swapping) ? @model.prohibit_shard_swapping(false, &switch) : switch.call
    end

    private

    # Rails has shards from 6.1 on.
    def current_of(model) = (model.current_shard if model.respond_to?(:current_shard))

    # Returns the database role for the query. Prefers the current role, because a replica that was used earlier may
    # still lag. Falls back to the remembered role, because not every shard has every role.
    def role = pool?(@model.current_role, @name) ? @model.current_role : @role

    def pool?(role, shard)
      @model.connection_handler.retrieve_connection_pool(@model.connection_specification_name, role:, shard:)
    end

    # Returns the class on which to switch the shard, so that the switch covers the same models as the application's own
    # switch did: all of them, or only those of this model's database. Switching all models could fail: a record's
    # callbacks may read a database that lacks this shard.
    def switched_class
      return ::ActiveRecord::Base if @is_of_all_models

      @model.ancestors.grep(Class).find { |model| model == ::ActiveRecord::Base || model.connection_class? }
    end
  end
end
