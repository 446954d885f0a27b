# frozen_string_literal: true

require_relative "delivery"
require_relative "parking"
require_relative "thread_locals"

module Portalock
  # The first server middleware of a worker. Other middleware takes a return for the success of its job, and an
  # exception for a failure. A job that is put off is neither, so it leaves them with a +throw+, which ends here.
  # The classes in {Configuration#returning_middleware} see a return instead.
  # @api private
  class ChainExit
    # Stands directly after a returning middleware, and ends the throw before it gets there.
    class Catch
      def call(job, _payload, _queue, &)
        delivery = Delivery.of(job)
        delivery ? delivery.intercept(&) : yield
      end
    end

    # Stands directly before a returning middleware, and throws again.
    class Throw
      def call(job, _payload, _queue) = yield.tap { Delivery.of(job)&.unwind }
    end

    class << self
      # Has to run after the application has added its own middleware. From Sidekiq 7 on, each capsule has a chain.
      def install(config)
        capsules = config.respond_to?(:capsules) ? config.capsules.values : []
        [config, *capsules].each { |owner| owner.server_middleware { |chain| prepare(chain) } }
      end

      private

      # A capsule copies the chain of the configuration at its first use, so it may be prepared already.
      def prepare(chain)
        return if chain.exists?(self)

        unwinds = !returning?(Object)
        chain.map(&:klass).each { |klass| enclose(chain, klass) if unwinds && returning?(klass) }
        chain.prepend(self, unwinds)
      end

      # Compares names, because the classes in the list need not be loaded.
      def returning?(klass)
        names = Array(Portalock.configuration.returning_middleware).map { |listed| listed.to_s.delete_prefix("::") }
        klass.is_a?(Module) && klass.ancestors.map(&:to_s).intersect?(names)
      end

      # A chain has each class only once, so each pair needs classes of its own.
      def enclose(chain, klass)
        chain.insert_before(klass, Class.new(Throw))
        chain.insert_after(klass, Class.new(Catch))
      end
    end

    def initialize(unwinds)
      @unwinds = unwinds
    end

    # The throw skips what middleware does after its +yield+. So the next job of this thread would find the values that
    # were set for the postponed one, such as its tenant.
    def call(job, payload, queue, &)
      locals = ThreadLocals.new
      delivery = Delivery.new(job, payload, unwinds: @unwinds)
      delivery.intercept(&).tap { locals.restore if delivery.unwound? }
    ensure
      Parking.abandon(delivery.payload, queue) if delivery && !delivery.claimed?
    end
  end
end
