# frozen_string_literal: true

module Portalock
  # Clears Active Record's query cache and the local copy of +Rails.cache+ after a lock is granted, if the program uses
  # them. Nothing here loads these libraries, or takes a database connection.
  # @api private
  module Records
    IN_TRANSACTION = "the lock %s is taken inside a database transaction. If it ends before the commit, the next " \
                     "holder reads old data. Under REPEATABLE READ, updates can be lost even if it ends after the " \
                     "commit. Take the lock first, and open the transaction inside it"
    private_constant :IN_TRANSACTION

    class << self
      # Returns whether ActiveRecord::Base is really loaded. <tt>defined?</tt> alone would not do, because Active Record
      # registers the class for autoloading.
      def loaded? = defined?(::ActiveRecord::Base) && !::ActiveRecord.autoload?(:Base)

      # Clears what this request or job has cached so far, because the lock's previous holder may have written since.
      def granted(name)
        refresh_database(name) if loaded?
        clear_local_cache if defined?(::Rails.cache)
      end

      def pools
        handler = ::ActiveRecord::Base.connection_handler
        # Prefer +each_connection_pool+, which covers all database roles. In Rails 7.1, +connection_pool_list+ without a
        # role can print a deprecation warning.
        handler.respond_to?(:each_connection_pool) ? handler.each_connection_pool : handler.connection_pool_list
      end

      private

      def refresh_database(name)
        clear_query_caches
        Log.once(:transaction, format(IN_TRANSACTION, name.inspect)) if in_transaction?
      rescue StandardError => e
        # Only warn: the acquire must not fail, because the program may use no database under this lock.
        Log.once(:query_cache, "the query cache cannot be cleared after acquiring a lock: #{e.class}: #{e.message}")
      end

      # During a request or a job, the cache store keeps a local copy of what it has read, even of a miss. The null
      # store is left alone: the local copy is its only one, so clearing it would lose what the request has written.
      def clear_local_cache
        store = ::Rails.cache
        copy = store.send(:local_cache) if store.respond_to?(:local_cache, true)
        # An application's own store may use that name for data that has to stay.
        return if copy.nil? || !copy.is_a?(::ActiveSupport::Cache::Strategy::LocalCache::LocalStore)

        copy.clear unless store.is_a?(::ActiveSupport::Cache::NullStore)
      rescue StandardError => e
        Log.once(:local_cache, "Rails.cache's local copy cannot be cleared after acquiring a lock: #{e.class}: " \
                               "#{e.message}")
      end

      # Before Rails 7.1, +clear_query_caches_for_current_thread+ misses the connections of a program that uses Active
      # Record without Rails. So those versions also clear each pool's connection.
      def clear_query_caches
        ::ActiveRecord::Base.clear_query_caches_for_current_thread
        return if ::ActiveRecord::VERSION::STRING.to_f >= 7.1

        pools.each { |pool| pool.active_connection?&.clear_query_cache }
      end

      # Counts only joinable transactions, which leaves out the transaction that Rails opens around a test.
      def in_transaction? = pools.any? { |pool| pool.active_connection?&.current_transaction&.joinable? }
    end
  end
end
