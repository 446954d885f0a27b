# frozen_string_literal: true

module Portalock
  # What a grant means for Active Record, if the program uses it. Nothing here loads it or takes a connection.
  # @api private
  module Records
    IN_TRANSACTION = "the lock %s is taken inside a database transaction. If it ends before the commit, the next " \
                     "holder reads old data. Take the lock first, and open the transaction inside it"
    private_constant :IN_TRANSACTION

    class << self
      # Active Record registers its base class for autoloading, so the constant is defined before its first use.
      def loaded? = defined?(::ActiveRecord::Base) && !::ActiveRecord.autoload?(:Base)

      # Forgets the results of earlier queries, because the previous holder may have written since.
      def granted(name)
        return unless loaded?

        clear_query_caches
        Log.once(:transaction, format(IN_TRANSACTION, name.inspect)) if in_transaction?
      rescue StandardError => e
        # A program that uses no database under this lock still needs the lock.
        Log.once(:query_cache, "the query cache cannot be cleared after a grant: #{e.class}: #{e.message}")
      end

      private

      # Before Rails 7, the first call misses the connections of a program that uses Active Record without Rails.
      def clear_query_caches
        ::ActiveRecord::Base.clear_query_caches_for_current_thread
        pools.each { |pool| pool.active_connection?&.clear_query_cache } if ::ActiveRecord::VERSION::MAJOR < 7
      end

      # The transaction that Rails opens around a test is not joinable.
      def in_transaction? = pools.any? { |pool| pool.active_connection?&.current_transaction&.joinable? }

      def pools
        handler = ::ActiveRecord::Base.connection_handler
        # Rails 7.1 has replaced the second method with the first.
        handler.respond_to?(:each_connection_pool) ? handler.each_connection_pool : handler.connection_pool_list
      end
    end
  end
end
