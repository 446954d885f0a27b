# frozen_string_literal: true

require_relative "delivery"

module Portalock
  # Warns if the key of a plain Sidekiq job depends on an argument that later middleware changes. For example, if that
  # middleware decrypts the argument, the key comes from the encrypted text. Each job then has a different key, and the
  # limit does not apply.
  # @api private
  class KeyCheck
    include Opaque

    WARNING = "the key depends on arguments that later Sidekiq middleware changes, so the limit may not apply. " \
              "Move the limits after that middleware: chain.insert_after(ThatMiddleware, Portalock::SidekiqMiddleware)"
    private_constant :WARNING

    # The names of the job classes that have been checked. Computing a key may be costly, so the check computes it again
    # for only one job of each class.
    @checked = {}

    class << self
      attr_reader :checked
    end

    # @param places [Array<JobPlace>] one for each limit of the job, with the lock name computed from these arguments
    def initialize(job, arguments, places)
      @job = job
      @arguments = Delivery.copy(arguments) unless checked?
      @places = places
    end

    # @param arguments [Array] the arguments as +perform+ gets them, after all middleware
    def verify(arguments)
      return if checked? || arguments == @arguments

      KeyCheck.checked[@job.class.name] = true
      JobLimit.warn_of(@job.class, WARNING) if @places.any? { |place| changes?(place, arguments) }
    end

    private

    def checked? = KeyCheck.checked.key?(@job.class.name)

    # Returns whether the changed arguments give another key. If the key's proc now raises or gives nil, it was written
    # for the arguments as they are stored, and needs no warning.
    def changes?(place, arguments)
      key = place.limit.key_for(@job, arguments)
      !JobKey.incomplete?(key) && !place.name.end_with?(JobKey.lock_name("", key))
    rescue StandardError
      false
    end
  end
end
