# frozen_string_literal: true

require_relative "delivery"
require_relative "parking"
require_relative "thread_locals"

module Portalock
  # The first server middleware of a worker. Other middleware treats a normal return as the success of its job, and an
  # exception as a failure. A *postponed* job is one that a limit has sent back to Sidekiq's schedule, to run later.
  # That is neither a success nor a failure, so the job leaves the other middleware with a +throw+, which this class
  # catches. The classes in {Configuration#returning_middleware} see a normal return instead.
  # @api private
  class ChainExit
    # Follows a class of {Configuration#returning_middleware} in the chain. It catches the throw of a postponed job, so
    # that the listed class sees a normal return.
    class Catch
      def call(job, _payload, _queue, &)
        delivery = Delivery.of(job)
        delivery ? delivery.intercept(&) : yield
      end
    end

    # Precedes a class of {Configuration#returning_middleware} in the chain. When that class has returned from a
    # postponed job, this throws again, so that the middleware further out sees no return.
    class Throw
      def call(job, _payload, _queue) = yield.tap { Delivery.of(job)&.unwind }
    end

    class << self
      # Puts this class first in each server middleware chain. To stay first, it has to be installed after the
      # application has added its own middleware. From Sidekiq 7 on, each capsule has a chain of its own.
      def install(config)
        capsules = config.respond_to?(:capsules) ? config.capsules.values : []
        [config, *capsules].each { |owner| owner.server_middleware { |chain| prepare(chain) } }
      end

      private

      # A capsule copies the chain of the configuration at its first use, so a capsule's chain may be prepared already.
      def prepare(chain)
        return if chain.exists?(self)

        unwinds = !returning?(Object)
        chain.map(&:klass).each { |klass| enclose(chain, klass) if unwinds && returning?(klass) }
        chain.prepend(self, unwinds)
      end

      # Returns whether {Configuration#returning_middleware} lists this class or one of its ancestors. Compares names,
      # because the listed classes need not be loaded.
      def returning?(klass)
        names = Array(Portalock.configuration.returning_middleware).map { |listed| listed.to_s.delete_prefix("::") }
        klass.is_a?(Module) && klass.ancestors.map(&:to_s).intersect?(names)
      end

      # Puts a {Throw} before this middleware, and a {Catch} after it. A chain holds each class only once, so each pair
      # needs new subclasses.
      def enclose(chain, klass)
        chain.insert_before(klass, Class.new(Throw))
        chain.insert_after(klass, Class.new(Catch))
      end
    end

    def initialize(unwinds)
      @unwinds = unwinds
    end

    # Restores the thread-local values after a throw. The throw skips the clean-up that middleware does after its
    # +yield+, so the thread's next job would find the postponed job's values, such as its tenant.
    def call(job, payload, queue, &)
      locals = ThreadLocals.new
      delivery = Delivery.new(job, payload, unwinds: @unwinds)
      delivery.intercept(&).tap { locals.restore if delivery.unwound? }
    ensure
      Parking.abandon(delivery.payload, queue) if delivery && !delivery.claimed?
    end
  end
end
