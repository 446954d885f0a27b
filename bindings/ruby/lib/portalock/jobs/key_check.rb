# frozen_string_literal: true

require_relative "delivery"

module Portalock
  # Warns if the key of a plain Sidekiq job depends on an argument that later middleware changes. If that middleware
  # decrypts, each job has had a key of its own, and the limit has not applied.
  # @api private
  class KeyCheck
    include Opaque

    WARNING = "the key depends on arguments that later Sidekiq middleware changes, so the limit may not apply. " \
              "Move the limits after that middleware: chain.insert_after(ThatMiddleware, Portalock::SidekiqMiddleware)"
    private_constant :WARNING

    # The names of the classes that have been checked. A key may be costly, so this computes it again for only one job.
    @checked = {}

    class << self
      attr_reader :checked
    end

    # @param places [Array<JobPlace>] what the job has got for these arguments
    def initialize(job, arguments, places)
      @job = job
      @arguments = Delivery.copy(arguments) unless checked?
      @places = places
    end

    # @param arguments [Array] what +perform+ gets
    def verify(arguments)
      return if checked? || arguments == @arguments

      KeyCheck.checked[@job.class.name] = true
      JobLimit.warn_of(@job.class, WARNING) if @places.any? { |place| changes?(place, arguments) }
    end

    private

    def checked? = KeyCheck.checked.key?(@job.class.name)

    # A key that fails or is nil now was written for the arguments as they are stored.
    def changes?(place, arguments)
      key = place.limit.key_for(@job, arguments)
      !JobKey.incomplete?(key) && !place.name.end_with?(JobKey.lock_name("", key))
    rescue StandardError
      false
    end
  end
end
