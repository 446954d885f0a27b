# frozen_string_literal: true

require_relative "../relaying_mutex"

module Portalock
  # Detects that jobs run in an application's tests, and chooses the client for their limits there.
  # @api private
  module JobTests
    @mutex = RelayingMutex.new
    @known = nil
    @parallel = false

    class << self
      # @return [Boolean] whether this job of a {JobRun} is part of a test
      def include?(job) = possible? && (job.tested? || (named? && job.awaited?))

      # Records that this process is a worker of Rails's parallel tests.
      def parallel!
        @parallel = true
      end

      # Detects both Rails's parallel tests and the gem parallel_tests, which sets TEST_ENV_NUMBER.
      # @return [Boolean] whether other processes run tests too. They have databases of their own, so the same record id
      #   in a job's key means another record there
      def parallel? = @parallel || (ENV.key?("TEST_ENV_NUMBER") && named?)

      # @return [Boolean] whether the application's environment is named "test"
      def named? = environment == "test"

      # Returns whether tests can run in this environment. In others, such as production, a console may run jobs inline
      # too, and those jobs need the real limit.
      def possible? = [nil, "test", "development"].include?(environment)

      # @return [Boolean] whether Sidekiq::Testing is in its fake mode or its inline mode
      def sidekiq? = defined?(::Sidekiq::Testing) ? ::Sidekiq::Testing.fake? || sidekiq_inline? : false

      def sidekiq_inline? = defined?(::Sidekiq::Testing) ? ::Sidekiq::Testing.inline? : false

      # @return [Client] the default client; or a client in memory, if the server cannot be used or parallel tests would
      #   share it
      def client
        default = Portalock.client
        @mutex.synchronize do
          @known = [default, Process.pid, choose(default)] unless @known&.first(2) == [default, Process.pid]
          @known.last
        end
      end

      private

      def environment
        return ::Rails.env.to_s if defined?(::Rails.env)

        ENV.values_at("APP_ENV", "RAILS_ENV", "RACK_ENV").find { |name| !name.to_s.empty? }
      end

      def choose(default)
        return own_client if parallel? && !Portalock.configuration.url.start_with?("memory:")

        default.ping
        default
      rescue Refused, Unreachable, Forked => e
        Log.write(:warn, "job limits apply only within this process during tests: #{e.message}", :tests)
        own_client
      end

      def own_client = Client.new("memory://jobs-#{Process.pid}")
    end
  end
end
