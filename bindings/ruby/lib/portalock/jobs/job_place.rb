# frozen_string_literal: true

require "securerandom"

module Portalock
  # What one job needs under one {JobLimit}: one of so many places with a name.
  # @api private
  class JobPlace
    # For how many seconds a job that does not wait tries to reach the server, before it is enqueued again.
    PATIENCE = 5
    # The end of the label by which others know the job that has a place.
    JOB = /\bjob (\S+)\z/
    private_constant :JOB

    attr_reader :limit, :name, :to

    # @return [String] how the label of a place ends that this job has
    def self.label_ending(job) = " job #{job.id}"

    def initialize(limit, name, to, **options)
      @limit = limit
      @name = name
      @to = to
      # The server keeps a period. A lock that lingers would look like a job that runs.
      @options = { linger: false, **Portalock.configuration.lock_options, **limit.options, **options }
    end

    def waits? = limit.on_conflict == :wait

    def discards? = limit.on_conflict == :discard

    def shared? = @options[:shared] || false

    # @return [Numeric] for how many seconds it stays taken after the start of its job, at least
    def period = @options[:hold_at_least] || 0

    # @return [Boolean] whether its period lets a job run once. The period of a limit that drops no jobs is a rate
    def once_per_period? = discards? && period.positive?

    # @return [Boolean] whether an interrupted job keeps the rest of its period. See {KeptPeriod}
    def keeps_period? = once_per_period? && to == 1 && !shared?

    # @return [Numeric, nil] after how many seconds its job has to be interrupted
    def interrupts_after = (@options[:hold_at_most]&.to_f&.nonzero? if limit.on_overrun == :interrupt)

    # @return [JobPlace] one that no other job has, and that has no period
    def substitute = JobPlace.new(limit, "#{name}#{SecureRandom.hex(8)}", 1, hold_at_least: 0)

    # @param wait [Numeric, Boolean] for how many seconds to wait for other jobs; true for the time of the limit
    # @return [Lock] a lock that is not held yet
    def lock(client, job, wait)
      options = { **@options, **timing(wait), label: label(job) }
      client.lock(shared? ? name : Maker.place(name, to), **options)
    end

    # @return [Array<Holder>]
    # @raise [Error] the server or a member does not tell
    def probe(client, seconds) = Holder.of_places(client.pointer, name, to, seconds)

    # @return [Array<Holder>] nobody if the server or a member does not tell
    def holders(client)
      probe(client, 1)
    rescue Error
      []
    end

    # A job that has ended still answers as a holder until the server has stored its period. This waits for that.
    def lasting_holders(client)
      25.times do
        found = holders(client)
        return found if period.zero? || found.empty? || found.any?(&:period_only)

        sleep 0.02
      end
      holders(client)
    end

    # @return [Boolean] whether these holders are known to be other jobs, and have all places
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
