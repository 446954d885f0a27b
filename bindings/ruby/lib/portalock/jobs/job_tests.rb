# frozen_string_literal: true

module Portalock
  # What differs for jobs in the tests of an application.
  # @api private
  module JobTests
    @mutex = Mutex.new
    @known = nil
    @parallel = false

    class << self
      # @return [Boolean] whether this job of a {JobRun} is part of a test
      def include?(job) = possible? && (job.tested? || (named? && job.awaited?))

      # Records that this process is a worker of Rails's parallel tests.
      def parallel!
        @parallel = true
      end

      # The variable is that of the gem parallel_tests.
      # @return [Boolean] whether other processes run tests too, in whose databases the same ids mean other records
      def parallel? = @parallel || (ENV.key?("TEST_ENV_NUMBER") && named?)

      # @return [Boolean] whether the environment is that of tests
      def named? = environment == "test"

      # A console in production may run jobs inline too, and needs the real limit.
      def possible? = [nil, "test", "development"].include?(environment)

      # @return [Boolean] whether Sidekiq keeps its jobs in the process, or runs them at once
      def sidekiq? = defined?(::Sidekiq::Testing) ? ::Sidekiq::Testing.fake? || sidekiq_inline? : false

      def sidekiq_inline? = defined?(::Sidekiq::Testing) ? ::Sidekiq::Testing.inline? : false

      # @return [Client] the default client, or one in memory if that has no server, or shares it with other tests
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
