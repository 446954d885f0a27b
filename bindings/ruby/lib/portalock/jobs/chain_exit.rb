# frozen_string_literal: true

module Portalock
  # The first server middleware of a worker. Other middleware takes a return for the success of its job, and an
  # exception for a failure. A job that is put off is neither, so it leaves them with a +throw+, which ends here.
  # @api private
  class ChainExit
    # Has to run after the application has added its own middleware. From Sidekiq 7 on, each capsule has a chain.
    def self.install(config)
      capsules = config.respond_to?(:capsules) ? config.capsules.values : []
      [config, *capsules].each { |owner| owner.server_middleware { |chain| chain.prepend(self) } }
    end

    # Returns only if the job has not come through this middleware in this fiber, as in a chain that a test has built.
    def self.take(job)
      throw job
    rescue UncaughtThrowError
      nil
    end

    # The job is the tag, so one that runs inline never ends the job around it.
    def call(job, _payload, _queue) = catch(job) { yield } # rubocop:disable Style/ExplicitBlockArgument
  end
end
