# frozen_string_literal: true

module Portalock
  # Warns a Sidekiq worker whose job limits fall back to the Redis on localhost, while Sidekiq uses another server. Each
  # host would then enforce the limits on its own.
  #
  # Rails loads the Sidekiq integration even for an application without job limits, which needs no warning. Job classes
  # can be loaded before or after the worker starts, so both events lead to {.verify}.
  # @api private
  module ServerCheck
    WARNING = "job limits use the default server, 127.0.0.1:6379, but Sidekiq uses another one, so workers on " \
              "different hosts do not limit each other. Set PORTALOCK_URL, or config.url in Portalock.configure, to " \
              "a server that all workers share"
    LOCALHOST = ["", "localhost", "127.0.0.1", "::1", "[::1]", "0.0.0.0"].freeze
    private_constant :WARNING, :LOCALHOST

    @has_limits = false
    @queue_is_elsewhere = false

    class << self
      # Records that a job class has declared a limit.
      def limit_declared
        @has_limits = true
        verify
      end

      # Finds out which server Sidekiq uses. Call it from a startup hook of the worker.
      def start(config)
        @queue_is_elsewhere = ::Sidekiq.redis { |redis| !default_server?(settings_of(redis)) }
        # The application may set the URL in a later startup hook. A hook that is added now runs after all others.
        config.on(:startup) { verify }
      rescue StandardError
        nil # An unknown Redis client must not stop the worker.
      end

      # Writes the warning if it applies, at most once.
      def verify
        Log.once(:server_check, WARNING) if @has_limits && @queue_is_elsewhere && !Portalock.configuration.chosen_url
      end

      private

      # Returns the object that has the address of a Sidekiq connection: the client of redis-rb 4, or the configuration
      # of redis-client. The wrappers have to be removed first, because their +config+ sends the CONFIG command.
      def settings_of(redis)
        redis = redis.redis if redis.respond_to?(:namespace)
        redis = redis._client if redis.respond_to?(:_client)
        redis.respond_to?(:config) ? redis.config : redis
      end

      # A Unix socket counts as the default server, which may listen on both.
      def default_server?(settings)
        # With sentinels, redis-client may connect to one of them to answer +host+.
        return false if settings.respond_to?(:sentinels)
        return true if settings.path

        LOCALHOST.include?(settings.host.downcase) && settings.port == 6379
      end
    end
  end
end
