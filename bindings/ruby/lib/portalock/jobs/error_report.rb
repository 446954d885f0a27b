# frozen_string_literal: true

require_relative "../background"
require_relative "../relaying_mutex"

module Portalock
  # Reports an error that keeps jobs from their locks and that no retry can fix, such as a wrong password. Those jobs
  # are postponed and never fail, so the application's error tracker would not learn of the error otherwise.
  # @api private
  module ErrorReport
    # The least number of seconds between two reports of a process.
    INTERVAL = 60
    # The context has no +job+, because Sidekiq's error handlers take that for a job that has failed. The gem's own
    # handler would remove such a job from the order of the parked jobs.
    CONTEXT = { context: "Jobs with portalock_limit cannot use their lock server, and are postponed" }.freeze
    private_constant :INTERVAL, :CONTEXT

    @mutex = RelayingMutex.new
    @due_at = -Float::INFINITY
    @reporter = nil

    class << self
      # Passes the error to Sidekiq's error handlers.
      def to_sidekiq(error) = report(error) { sidekiq.handle_exception(error, CONTEXT.dup) }

      # Passes the error to Rails's error reporter, which exists from Rails 7.0 on.
      def to_rails(error)
        return unless defined?(::Rails.error) && ::Rails.error

        report(error) { ::Rails.error.report(error, handled: true, severity: :error, context: CONTEXT.dup) }
      end

      private

      # Runs the handlers on a thread of their own. The job is stored already, so its queue would run it twice if a
      # handler made it fail, or kept it running until a shutdown.
      def report(error, &handlers)
        return unless error.is_a?(ConnectionError) && !error.retryable?

        now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
        @mutex.synchronize do
          next if now < @due_at || @reporter&.alive?

          @reporter = Background.start("error report") { call_safely(handlers) }
          @due_at = now + INTERVAL
        end
      rescue ThreadError
        nil # No thread can start at present. The next job that meets the error tries again.
      end

      def call_safely(handlers)
        handlers.call
      rescue Exception => e # rubocop:disable Lint/RescueException
        Log.write(:warn, "an error handler has failed: #{e.class}: #{e.message}", :error_handler)
      end

      # Returns the object that has +handle_exception+: in Sidekiq 7 and later, in 6.5, and in earlier versions.
      def sidekiq
        return ::Sidekiq.default_configuration if ::Sidekiq.respond_to?(:default_configuration)

        ::Sidekiq.respond_to?(:handle_exception) ? ::Sidekiq : Object.new.extend(::Sidekiq::ExceptionHandler)
      end
    end
  end
end
