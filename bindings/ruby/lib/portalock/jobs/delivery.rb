# frozen_string_literal: true

require_relative "opaque"

module Portalock
  # A job of Sidekiq as a worker has fetched it, and its way through the server middleware.
  # @api private
  class Delivery
    include Opaque

    # @return [Delivery, nil] nil if the job has not come through {ChainExit}, as in a chain that a test has built
    def self.of(job) = job.instance_variable_get(:@portalock_delivery)

    # @return [Object] a copy of parsed JSON that no change of the original reaches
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

    # @param unwinds [Boolean] false if all middleware is to see a return from a postponed job
    def initialize(job, payload, unwinds:)
      @payload = Delivery.copy(payload)
      @unwinds = unwinds
      @claimed = @unwound = false
      job.instance_variable_set(:@portalock_delivery, self)
    end

    # Records that {SidekiqMiddleware} has got the job, and is responsible for its place in a line.
    def claim = tap { @claimed = true }

    def claimed? = @claimed

    # Records that the job is parked or enqueued again, and leaves the middleware.
    def postpone
      @unwound = @unwinds
      unwind
    end

    def unwound? = @unwound

    # Takes a postponed job to the nearest {#intercept}. Returns if middleware has yielded in another fiber or thread.
    def unwind
      throw self if @unwound
    rescue UncaughtThrowError
      nil
    end

    # Each delivery is its own tag, so a job that runs inline never ends the job around it.
    def intercept = catch(self) { yield } # rubocop:disable Style/ExplicitBlockArgument
  end
end
