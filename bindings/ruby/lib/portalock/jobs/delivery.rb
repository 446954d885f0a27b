# frozen_string_literal: true

require_relative "opaque"

module Portalock
  # A Sidekiq job as a worker has fetched it. Lets a postponed job leave the server middleware with a +throw+, so that
  # no middleware takes it for a success or a failure. A *postponed* job is one that a limit has sent back to Sidekiq's
  # schedule, to run later.
  # @api private
  class Delivery
    include Opaque

    # @return [Delivery, nil] nil if the job has not come through {ChainExit}, as in a chain that a test has built
    def self.of(job) = job.instance_variable_get(:@portalock_delivery)

    # @return [Object] a deep copy of parsed JSON, which later changes of the original do not affect
    def self.copy(value)
      case value
      when Hash then value.transform_values { |part| copy(part) }
      when Array then value.map { |part| copy(part) }
      when String then value.dup
      else value
      end
    end

    # @return [Hash] the payload before middleware has changed it, for example by decrypting the arguments
    attr_reader :payload

    # @param unwinds [Boolean] true if a postponed job leaves the middleware with a +throw+, false if it returns
    #   normally
    def initialize(job, payload, unwinds:)
      @payload = Delivery.copy(payload)
      @unwinds = unwinds
      @claimed = @unwound = false
      job.instance_variable_set(:@portalock_delivery, self)
    end

    # Records that the job has reached {SidekiqMiddleware}. If a job was chosen to run next under its limit and never
    # gets that far, {ChainExit} has to choose another of the waiting jobs.
    def claim = tap { @claimed = true }

    def claimed? = @claimed

    # Records that the job is postponed, and throws to leave the middleware, unless +unwinds+ is false.
    def postpone
      @unwound = @unwinds
      unwind
    end

    def unwound? = @unwound

    # Throws to the nearest {#intercept} if the job is postponed. If some middleware has yielded in another fiber or
    # thread, nothing can catch the throw, and this returns normally.
    def unwind
      throw self if @unwound
    rescue UncaughtThrowError
      nil
    end

    # Yields, and catches the throw of {#unwind}. Each delivery is its own tag, so the throw of a job that runs inline
    # never ends the job around it.
    def intercept = catch(self) { yield } # rubocop:disable Style/ExplicitBlockArgument
  end
end
