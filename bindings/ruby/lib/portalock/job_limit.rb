# frozen_string_literal: true

require_relative "../portalock"
require_relative "jobs/job_key"
require_relative "jobs/job_place"

module Portalock
  # Says how many jobs with the same key may run at a time, and what the other jobs do. Both Active Job and plain
  # Sidekiq jobs use this class. A limit of N has N *places*, and each running job holds one. A *period* is the time
  # for which +hold_at_least+ keeps a place taken, even after its job has ended.
  class JobLimit
    CONFLICTS = %i[enqueue wait discard].freeze
    OVERRUNS = %i[retry accept interrupt].freeze
    NIL_KEY = "the key is nil, or has a nil part, so unrelated jobs may share one limit. A key is computed before " \
              "the job's callbacks run: take it from the arguments. If nil is intended, use to_s"
    SYMBOL_KEY = "key: %s is a constant, so all jobs share one limit. Write it as a string, or use a proc such as " \
                 "->(id) { id } for a limit per argument"
    NO_GROUP = "an additional limit without group: renames the previous limit's lock, so workers with and without it " \
               "do not limit each other. Give each limit that you add a group: of its own"
    private_constant :CONFLICTS, :OVERRUNS, :NIL_KEY, :SYMBOL_KEY, :NO_GROUP

    # @api private
    attr_reader :key, :group, :on_conflict, :on_overrun, :delay, :options

    # Returns all limits of a job class after it has declared +limit+. The new limit replaces an inherited limit of the
    # same group.
    # @api private
    def self.add(limit, inherited, own, job_class)
      warn_of(job_class, format(SYMBOL_KEY, limit.key.inspect)) if limit.key.is_a?(Symbol)
      warn_of(job_class, NO_GROUP) unless limit.group || own.all?(&:group)
      ServerCheck.limit_declared
      inherited.reject { |other| other.group == limit.group } + own + [limit]
    end

    # @api private
    def self.warn_of(job_class, text) = "portalock_limit in #{job_class}: #{text}".then { |line| Log.once(line, line) }

    # Returns the {JobPlace} that the job needs under each limit. Limits without a group get different lock names, or a
    # limit for account 7 would share its lock with a limit for user 7. The last such limit uses the name of the class,
    # and the earlier ones append their position to it: #1, #2 and so on.
    # @api private
    def self.places(limits, job, arguments)
      earlier = limits.reject(&:group)[...-1]
      limits.map { |limit| limit.place_for(job, arguments, earlier.index(limit)&.then { |at| "##{at + 1}" }) }
    end

    # An option that is a proc is evaluated with the job as +self+, and gets the job's arguments.
    #
    # @param to [Integer, Proc] how many jobs may run at a time: 1 to 256
    # @param key [Proc, Object, nil] jobs with different keys do not limit each other. The key consists of strings,
    #   symbols, numbers, booleans, nil, dates, times and objects with a global id, also in arrays and hashes
    # @param group [String, Proc, nil] classes with the same group share their limits. The default is the name of the
    #   class
    # @param on_conflict [Symbol] for a job that finds no free place: +:enqueue+ it again, +:wait+ in its thread, or
    #   +:discard+ it. A job that is retried or resumed is not discarded, but runs later
    # @param on_overrun [Symbol] for a job that exceeds +hold_at_most+: +:retry+ it after its end, +:accept+ it as done
    #   if it finishes, or +:interrupt+ it with {Overrun} and retry it
    # @param delay [Numeric] after how many seconds a job that is enqueued again is due. Up to 25 % are added at random.
    #   On Sidekiq, a job normally waits only until a place is free for it, whatever the delay. Elsewhere, a job that
    #   periods of +hold_at_least+ keep out waits until the first of them ends, for up to a minute
    # @param reload [Boolean] false not to reload the records among an Active Job's arguments once the job has its
    #   place. One limit with false turns the reload off, whatever the job's other limits say
    # @param options [Hash] those of {Client#lock}, except +take+, +resizable+ and +hold+. +shared+ needs a limit of 1.
    #   After the +timeout+, a job that waits is enqueued again
    # @raise [ArgumentError]
    def initialize(to: 1, key: nil, group: nil, on_conflict: :enqueue, on_overrun: :retry, delay: 5, reload: true,
                   **options)
      raise ArgumentError, "on_conflict must be one of #{CONFLICTS}" unless CONFLICTS.include?(on_conflict)
      raise ArgumentError, "on_overrun must be one of #{OVERRUNS}" unless OVERRUNS.include?(on_overrun)
      raise ArgumentError, "delay must be above 0" unless delay.to_f.positive?
      raise ArgumentError, "reload must be true or false" unless [true, false].include?(reload)

      @to = to
      @key = key
      @group = group
      @on_conflict = on_conflict
      @on_overrun = on_overrun
      @delay = delay.to_f
      @reload = reload
      @options = options
      check
    end

    # @api private
    def reload? = @reload

    # @return [JobPlace] the place that a job with these arguments needs under this limit
    # @api private
    def place_for(job, arguments, suffix = nil)
      to, key, group = [@to, @key, @group].map { |it| evaluate(it, job, arguments) }
      JobLimit.warn_of(job.class, NIL_KEY) if @key.is_a?(Proc) && JobKey.incomplete?(key)
      JobPlace.new(self, JobKey.lock_name("#{name_of(group) || job.class.name}#{suffix}", key), number_of(to))
    end

    # @return [Object] the key of a job with these arguments
    # @api private
    def key_for(job, arguments) = evaluate(@key, job, arguments)

    private

    def evaluate(option, job, arguments) = option.is_a?(Proc) ? job.instance_exec(*arguments, &option) : option

    def check
      number_of(@to) unless @to.is_a?(Proc)
      name_of(@group) unless @group.is_a?(Proc)
      JobKey.text(@key) unless @key.is_a?(Proc)
      check_options
    rescue TypeError, Invalid => e
      raise ArgumentError, e.message
    end

    def check_options
      known = Client.instance_method(:lock).parameters.filter_map { |kind, name| name if kind == :key }
      unknown = @options.keys - (known - %i[take resizable hold ttl])
      Arguments.refuse_unknown(unknown, "portalock_limit has no option #{unknown.join(", ")}") if unknown.any?
      raise ArgumentError, "only a limit of 1 can be shared" if @options[:shared] && @to != 1

      Arguments.timeout(@options[:timeout]) unless @options[:timeout] == :default
      Arguments.options(:lock, @options.except(:shared, :timeout)) { nil }
    end

    def number_of(to)
      to.is_a?(Integer) && to.between?(1, 256) ? to : raise(ArgumentError, "to: must be 1 to 256, not #{to.inspect}")
    end

    def name_of(group)
      case group
      when nil, false then nil
      when String, Symbol, Module, Integer then group.to_s
      else raise ArgumentError, "a group must be a string, not a #{group.class}"
      end
    end
  end
end
