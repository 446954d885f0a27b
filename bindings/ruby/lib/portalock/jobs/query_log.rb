# frozen_string_literal: true

require "active_support/notifications"
require_relative "shard"

module Portalock
  # Records where a model's own +find+ reads, so that {RecordLookUp} can tell a fresh record from a stale one.
  # @api private
  class QueryLog
    # Passes the notifications of Active Record to the log that records in this fiber. It stays subscribed, because
    # Rails can deadlock if one thread subscribes or unsubscribes while another one queries.
    module Subscriber
      def self.start(_name, _id, _payload) = nil

      def self.finish(name, _id, payload) = Thread.current[:portalock_query_log]&.add(name, payload)
    end
    ::ActiveSupport::Notifications.subscribe(/\A(sql|instantiation)\.active_record\z/, Subscriber)

    # @return [Array] the connection pools of all queries
    attr_reader :pools
    # @return [Array<Shard>] where the model was loaded from; empty if it was not loaded, as with a cache
    attr_reader :sources

    def initialize(model)
      @table = model.table_name
      @pools = []
      @sources = []
    end

    # Yields, and records the block's queries.
    def record
      before = Thread.current[:portalock_query_log]
      Thread.current[:portalock_query_log] = self
      yield
    ensure
      Thread.current[:portalock_query_log] = before
    end

    def add(name, payload)
      return @pools |= [payload[:connection]&.pool] if name == "sql.active_record"

      # Compare the tables, because +find+ may query through a parent class or a subclass.
      loaded = payload[:class_name]&.safe_constantize
      @sources << Shard.new(loaded) if loaded&.table_name == @table
    end
  end
end
