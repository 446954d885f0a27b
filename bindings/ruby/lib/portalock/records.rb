# frozen_string_literal: true

module Portalock
  # What a grant means for Active Record and +Rails.cache+, if the program uses them. Nothing here loads them or takes a
  # connection.
  # @api private
  module Records
    IN_TRANSACTION = "the lock %s is taken inside a database transaction. If it ends before the commit, the next " \
                     "holder reads old data. Take the lock first, and open the transaction inside it"
    private_constant :IN_TRANSACTION

    class << self
      # Active Record registers its base class for autoloading, so the constant is defined before its first use.
      def loaded? = defined?(::ActiveRecord::Base) && !::ActiveRecord.autoload?(:Base)

      # Forgets what this request has read so far, because the previous holder may have written since.
      def granted(name)
        refresh_database(name) if loaded?
        clear_local_cache if defined?(::Rails.cache)
      end

      def pools
        handler = ::ActiveRecord::Base.connection_handler
        # Rails 7.1 has replaced the second method with the first.
        handler.respond_to?(:each_connection_pool) ? handler.each_connection_pool : handler.connection_pool_list
      end

      private

      def refresh_database(name)
        clear_query_caches
        Log.once(:transaction, format(IN_TRANSACTION, name.inspect)) if in_transaction?
      rescue StandardError => e
        # A program that uses no database under this lock still needs the lock.
        Log.once(:query_cache, "the query cache cannot be cleared after a grant: #{e.class}: #{e.message}")
      end

      # During a request or a job, the store keeps a local copy of what it has read, even of a miss. The null store has
      # no other copy, so clearing it would lose what the request has written.
      def clear_local_cache
        store = ::Rails.cache
        copy = store.send(:local_cache) if store.respond_to?(:local_cache, true)
        copy.clear if copy && !store.is_a?(::ActiveSupport::Cache::NullStore)
      rescue StandardError => e
        Log.once(:local_cache, "Rails.cache's local copy cannot be cleared after a grant: #{e.class}: #{e.message}")
      end

      # Before Rails 7.1, the first call misses the connections of a program that uses Active Record without Rails.
      def clear_query_caches
        ::ActiveRecord::Base.clear_query_caches_for_current_thread
        return if ::ActiveRecord::VERSION::STRING.to_f >= 7.1

        pools.each { |pool| pool.active_connection?&.clear_query_cache }
      end

      # The transaction that Rails opens around a test is not joinable.
      def in_transaction? = pools.any? { |pool| pool.active_connection?&.current_transaction&.joinable? }
    end
  end
end
