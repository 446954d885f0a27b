# frozen_string_literal: true

require "securerandom"

module Portalock
  # The place that one job needs under one {JobLimit}. All jobs with the same lock name compete for +to+ places.
  # {JobLimit} defines places and periods.
  # @api private
  class JobPlace
    # For how many seconds a job that does not wait for a place tries to reach the lock server. The limit's +timeout+
    # replaces this, unless the limit has <tt>on_conflict: :wait</tt>. {KeptPeriod} also waits this long for a list of
    # holders.
    PATIENCE = 5
    # Matches the end of a holder's label, and captures the id of the job that holds the place.
    JOB = /\bjob (\S+)\z/
    private_constant :JOB

    attr_reader :limit, :name, :to

    # @return [String] the end of the label with which this job holds a place
    def self.label_ending(job) = " job #{job.id}"

    def initialize(limit, name, to, **options)
      @limit = limit
      @name = name
      @to = to
      # Turn +linger+ off. It keeps a released lock subscribed until its period ends, which would look like a running
      # job. The server enforces the period without it.
      @options = { linger: false, **Portalock.configuration.lock_options, **limit.options, **options }
    end

    def waits? = limit.on_conflict == :wait

    def discards? = limit.on_conflict == :discard

    def shared? = @options[:shared] || false

    # @return [Numeric] the period: the least number of seconds for which the place stays taken after its job starts
    def period = @options[:hold_at_least] || 0

    # @return [Boolean] whether the period means "run once, and discard duplicates". Under a limit that discards no
    #   jobs, a period only limits their rate
    def once_per_period? = discards? && period.positive?

    # @return [Boolean] whether the rest of the period still keeps other jobs out after a shutdown has interrupted the
    #   job. See {KeptPeriod}. Without +disclose+ the period has no label, so the job could not tell that it is its own
    def keeps_period? = once_per_period? && to == 1 && !shared? && @options[:disclose] != false

    # @return [Numeric, nil] after how many seconds the job in this place has to be interrupted; nil for never
    def interrupts_after = (@options[:hold_at_most]&.to_f&.nonzero? if limit.on_overrun == :interrupt)

    # @return [JobPlace] a place with a random name and without a period, which is therefore free
    def substitute = JobPlace.new(limit, "#{name}#{SecureRandom.hex(8)}", 1, hold_at_least: 0)

    # @param wait [Numeric, Boolean] for how many seconds to wait for other jobs; true for the limit's +timeout+, and
    #   false not to wait
    # @return [Lock] a lock that is not held yet
    def lock(client, job, wait)
      options = { **@options, **timing(wait), label: label(job) }
      client.lock(shared? ? name : Maker.place(name, to), **options)
    end

    # @return [Array<Holder>] the holders of all places with this name
    # @raise [Error] the server, a holder or a waiter does not answer
    def probe(client, seconds) = Holder.of_places(client.pointer, name, to, seconds)

    # @return [Array<Holder>] like {#probe}, but empty after any {Error}, such as a server that does not answer
    def holders(client)
      probe(client, 1)
    rescue Error
      []
    end

    # @return [Array<Holder>] like {#holders}, but empty if the limit has no period, which saves the question
    def period_holders(client) = period.positive? ? holders(client) : []

    # Like {#holders}, but gives a job that has just ended time to finish its release. Such a job still looks like a
    # running one until the server has stored its period. So if the limit has a period, this asks up to 25 more times,
    # until no holder is left or one is marked +period_only+: a period without a running job.
    def lasting_holders(client)
      25.times do
        found = holders(client)
        return found if period.zero? || found.empty? || found.any?(&:period_only)

        sleep 0.02
      end
      holders(client)
    end

    # @return [Boolean] whether these holders occupy all places, and their labels show that all are other jobs
    def taken_by_others?(holders, job)
      holders.size >= to && holders.all? { |holder| ![nil, job.id].include?(holder.label&.slice(JOB, 1)) }
    end

    private

    def timing(wait)
      return { timeout: wait, fail_when_locked: false } if wait.is_a?(Numeric)

      timeout = limit.options.fetch(:timeout) { PATIENCE unless wait }
      { timeout: waits? && !wait ? PATIENCE : timeout, fail_when_locked: !wait }
    end

    def label(job)
      ending = JobPlace.label_ending(job)
      title = Arguments.relabel((@options[:label] || job.title).to_s)
      "#{title.byteslice(0, 256 - ending.bytesize).scrub("")}#{ending}"
    end
  end
end
