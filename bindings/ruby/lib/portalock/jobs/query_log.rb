# frozen_string_literal: true

require "active_support/notifications"
require_relative "shard"

module Portalock
  # Records where a model's own +find+ reads, so that {RecordLookUp} can tell a fresh record from a stale one.
  # @api private
  class QueryLog
    KEY = :portalock_query_log
    private_constant :KEY

    # Passes the notifications of Active Record to the current log. It stays subscribed, because Rails can deadlock
    # if one thread subscribes or unsubscribes while another one queries.
    module Subscriber
      def self.start(_name, _id, _payload) = nil

      def self.finish(name, _id, payload)
        log = QueryLog.current or return
        QueryLog.current = nil # The log asks models for their tables, which can take a query.
        log.add(name, payload)
      ensure
        QueryLog.current = log if log
      end
    end
    # With two subscriptions, the second one stays if an application removes all listeners for SQL.
    ::ActiveSupport::Notifications.subscribe("sql.active_record", Subscriber)
    ::ActiveSupport::Notifications.subscribe("instantiation.active_record", Subscriber)

    # Returns the log that records now. Under a scheduler, other fibers belong to other jobs. Without one they belong
    # to the +find+, which may query in an enumerator.
    def self.current
      Fiber.scheduler ? Thread.current[KEY] : Thread.current.thread_variable_get(KEY)
    end

    def self.current=(log)
      Fiber.scheduler ? Thread.current[KEY] = log : Thread.current.thread_variable_set(KEY, log)
    end

    # @return [Array] the connection pools of all queries
    attr_reader :pools
    # @return [Array<Shard>] where the model was loaded from; empty if it was not loaded, as with a cache
    attr_reader :sources

    def initialize(model)
      @table = model.table_name.to_s
      @pools = []
      @sources = []
      @joined = false
    end

    # Yields, and records the block's queries.
    def record
      before = QueryLog.current
      QueryLog.current = self
      yield
    ensure
      QueryLog.current = before
    end

    def empty? = pools.empty? && sources.empty?

    def add(name, payload)
      if name == "sql.active_record"
        @pools |= [payload[:connection]&.pool]
        @joined ||= joins_model?(payload[:sql].to_s.scrub)
      else
        add_load(payload[:class_name]&.safe_constantize) unless payload[:record_count]&.zero?
        @joined = false
      end
    end

    private

    # Compares the tables, because +find+ may query through a parent class or a subclass.
    def add_load(loaded)
      @sources << Shard.new(loaded) if loaded && (@joined || loaded.table_name.to_s == @table)
    end

    # Of a load through a join, Rails reports only the first model. It gives the others' columns numbered aliases.
    def joins_model?(sql)
      @join ||= / AS t1_r0\b.* JOIN \S*\b#{Regexp.escape(@table.split(".").last)}\b/m
      sql.match?(@join)
    end
  end
end
