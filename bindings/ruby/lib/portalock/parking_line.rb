# frozen_string_literal: true

require "digest"
require "securerandom"

module Portalock
  # The jobs of Sidekiq that are parked for the places of one name, in Sidekiq's own Redis. parking.lua has the rules.
  # @api private
  class ParkingLine
    SCRIPT = File.read(File.join(__dir__, "parking.lua")).gsub(/^ *--.*\n/, "").freeze
    HASH = Digest::SHA1.hexdigest(SCRIPT).freeze
    # After how many seconds a parked job is due by itself, in case its line is lost or no worker knows of lines.
    FALLBACK = 600
    private_constant :SCRIPT, :HASH, :FALLBACK

    # Claims a line that has to be looked at.
    # @return [ParkingLine, Boolean] the line, or whether there are any
    def self.due
      name = new("", 0).run("due")
      name.is_a?(String) ? new(name.dup.force_encoding(Encoding::UTF_8), 0) : name == 1
    end

    attr_reader :name

    def initialize(name, places)
      @name = name
      @places = places
    end

    # @return [Boolean] whether this line has called the job with this turn
    def arrive(turn) = run("arrive", turn) == 1

    # @return [String] where a job with an earlier turn is: "parked", "called" into this queue, or ""
    def older(turn, queue) = run("older", turn, queue)

    # @param behind_others [Boolean] park it only if others come first
    # @return [Integer, nil] how many parked jobs come first. nil if it is not parked
    def park(payload, turn, delay, behind_others:)
      json = ::Sidekiq.dump_json(payload)
      words = [turn, payload["queue"], json, [FALLBACK, delay].max, behind_others ? "behind" : "", SecureRandom.hex(8)]
      ahead = until_answered { run("park", *words) }
      ahead unless ahead.negative?
    end

    # @return [Boolean] whether this line had called the job with this turn
    def leave(turn) = run("leave", turn) == 1

    # Moves so many jobs into their queues. With the +version+ of {#review}, that is the number of free places.
    def call(count, version = nil) = run("call", count, enqueued_at, version)

    # Forgets calls that have come to nothing.
    # @return [Array(Integer, Integer), nil] the number of places and the version, if a job can be called
    def review = run("review").then { |state| state.map(&:to_i) if state.any? }

    def run(step, *words)
      line = %w[jobs called state].map { |part| "portalock:line:#{part}:#{name}" }
      # A namespace goes before each key, so the beginning of the queues is one too.
      keys = ["schedule", "queue:", "portalock:lines", "portalock:turn", "portalock:receipts", *line]
      words = [step, name, @places, *words].map(&:to_s)
      ::Sidekiq.redis do |redis|
        send_script(redis, :evalsha, HASH, keys, words)
      rescue StandardError => e
        e.message.include?("NOSCRIPT") ? send_script(redis, :eval, SCRIPT, keys, words) : raise
      end
    end

    private

    # Without an answer the job may be parked, so it must neither run nor be enqueued again.
    def until_answered
      yield
    rescue StandardError => e
      raise if e.class.ancestors.none? { |kind| kind.name&.end_with?("ConnectionError") }

      Log.write(:warn, "the queue does not answer, and the job waits in its thread: #{e.class}: #{e.message}", :kept)
      sleep 1
      retry
    end

    def major = ::Sidekiq::VERSION.to_i

    def enqueued_at = major < 8 ? Time.now.to_f : (Time.now.to_f * 1000).to_i

    def send_script(redis, command, script, keys, words)
      return redis.public_send(command, script, keys, words) if major < 7

      redis.call(command, script, keys.size, *keys, *words)
    end
  end
end
