# frozen_string_literal: true

require "digest"
require_relative "../portalock"

module Portalock
  # How many jobs with the same key may run at a time, and what the others do. Active Job and Sidekiq share it.
  class JobLimit
    CONFLICTS = %i[enqueue wait discard].freeze
    # For how many seconds a job that does not wait tries to reach the server, before it is enqueued again.
    PATIENCE = 5
    # The longest key that is part of a name as it is, in bytes.
    LONGEST_KEY = 512
    private_constant :CONFLICTS, :PATIENCE, :LONGEST_KEY

    # @param to [Integer] how many jobs may run at a time: 1 to 256
    # @param key [Proc, Object, nil] jobs with different keys do not limit each other. A proc runs in the job, with its
    #   arguments. The key consists of texts, numbers, dates and objects with a global id, also in arrays and hashes
    # @param group [String, nil] classes with the same group share their limits. The default is the name of the class
    # @param on_conflict [Symbol] +:enqueue+ the job again, +:wait+ in its thread, or +:discard+ it
    # @param delay [Numeric] after how many seconds a job that is enqueued again is due, plus up to a quarter
    # @param options [Hash] those of {Client#lock}. After the +timeout+, a job that waits is enqueued again
    def initialize(to: 1, key: nil, group: nil, on_conflict: :enqueue, delay: 5, **options)
      raise ArgumentError, "to is 1 to 256, not #{to.inspect}" unless to.is_a?(Integer) && to.between?(1, 256)
      raise ArgumentError, "on_conflict is one of #{CONFLICTS}" unless CONFLICTS.include?(on_conflict)
      raise ArgumentError, "delay must be above 0" unless delay.to_f.positive?

      @key = key
      @group = group
      @on_conflict = on_conflict
      @delay = delay.to_f
      waits = on_conflict == :wait
      @options = { timeout: (PATIENCE unless waits), **options, fail_when_locked: !waits, permits: (to if to > 1) }
    end

    # Yields the lock under which the job runs, unless the job is put off or discarded.
    #
    # @param enqueue [Proc] enqueues the job again for so many seconds later, and returns whether it did
    # @api private
    def run(job, arguments, enqueue, &block)
      name = name_of(job, arguments)
      while (obstacle = attempt(name, &block))
        return Log.write(:info, "the job is discarded: #{obstacle.message}", :discarded) if discard?(obstacle)

        seconds = @delay * rand(1..1.25)
        return if put_off(obstacle, seconds, enqueue)

        # The queue is often on the same server, and then this process has the only copy of the job.
        sleep seconds
      end
    end

    private

    # Returns why the job has not run, or nil. Errors of the job itself are raised, also those of its other locks.
    def attempt(name)
      entered = false
      Portalock.synchronize(name, **@options) do |lock|
        entered = true
        yield lock
      end
      nil
    rescue Error => e
      entered || !(e.retryable? || e.is_a?(ConnectionError)) ? raise : e
    end

    # A timeout may be the silence of the server. Only {Locked} proves that there is another job.
    def discard?(obstacle) = @on_conflict == :discard && obstacle.is_a?(Locked)

    # Some queues have no jobs for later, and raise NotImplementedError.
    def put_off(obstacle, seconds, enqueue)
      Log.write(obstacle.is_a?(Busy) ? :info : :warn, "the job is put off: #{obstacle.message}", obstacle.class)
      enqueue.call(seconds)
    rescue StandardError, NotImplementedError => e
      Log.write(:warn, "the job cannot be enqueued again, and waits in its thread: #{e.class}: #{e.message}", :kept)
      false
    end

    # The parentheses keep a key from ending like the other channels of a lock.
    def name_of(job, arguments)
      key = @key.is_a?(Proc) ? job.instance_exec(*arguments, &@key) : @key
      text = words(key).map { |word| escape(word) }.join(",")
      "#{@group || job.class.name}(#{text.bytesize > LONGEST_KEY ? Digest::SHA256.hexdigest(text) : text})"
    end

    def words(key)
      case key
      when Array then key.flat_map { |part| words(part) }
      when Hash then key.map { |pair| words(pair) }.sort.flatten
      when String, Symbol, Numeric, true, false, nil then [key.to_s]
      else [identity(key)]
      end
    end

    # The text of most other objects has their address. Each job would have a lock of its own.
    def identity(object)
      method = %i[to_global_id iso8601].find { |name| object.respond_to?(name) }
      method ? object.public_send(method).to_s : raise(TypeError, "a #{object.class} cannot be in the key of a job")
    end

    # In a cluster, braces have a meaning.
    def escape(word)
      hex = ->(bytes) { bytes.each_byte.map { |byte| format("%%%02X", byte) }.join }
      word.dup.force_encoding(Encoding::UTF_8).scrub(&hex).gsub(/[,{}[:cntrl:]]/, &hex)
    end
  end
end
