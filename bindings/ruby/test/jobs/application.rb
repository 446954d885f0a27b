# frozen_string_literal: true

# A Rails application with Sidekiq, for case.rb. It runs each line of its input as code, and prints the result.
# Workers are forks of it, because a start takes seconds.

require "logger"
require "rails"
require "active_job/railtie"
require "sidekiq/cli"
require "sidekiq/api"
require "portalock"

# The application. Its files are in the working folder.
class Application < Rails::Application
  config.root = Dir.pwd
  config.eager_load = false
  config.cache_classes = true
  config.logger = Logger.new("rails.log")
  config.log_level = :info
  config.active_job.queue_adapter = :sidekiq
end
Application.initialize!

def note(*words) = File.write("journal", "#{words.join(" ")}\n", mode: "a")

ActiveSupport::Notifications.subscribe(/\.portalock\z/) do |event|
  note(event.name, event.payload[:name], event.payload[:acquired], event.duration.round)
end

# An error for which Sidekiq retries these jobs.
class Failure < StandardError; end

# What all jobs do: they work until their file exists, or until they lose their lock.
module Work
  def perform(_key, id)
    note("begins", id, token, tries)
    fail_once(id) if File.exist?("#{id}-fails")
    hang(id)
    sleep 0.01 while held? && !File.exist?(id) && !File.exist?("open")
    note(held? ? "ends" : "loses", id)
  ensure
    sleep ENV["CLEAN_UP"].to_f
  end

  def token = (portalock&.fencing_token unless self.class.name.start_with?("Reading"))

  def held? = ENV["DEPLOY"] == "remove" || portalock.held?

  def hang(id)
    sleep 0.01 while File.exist?("#{id}-hangs")
  end

  def fail_once(id)
    note("fails", id)
    raise Failure
  end
end

# A job of Active Job.
class RailsJob < ActiveJob::Base
  include Work
  include Sidekiq::Worker::Options unless respond_to?(:sidekiq_options)
  after_perform { note("after", arguments.last) }
  # Rails has this from 7.1 on.
  after_discard { |job, error| note("discarded", job.arguments.last, error.class) } if respond_to?(:after_discard)
  discard_on StandardError
  rescue_from(Failure) { |error| raise error }
  def tries = executions
end

# A plain job of Sidekiq. An error would end it for good.
class PlainJob
  include Sidekiq::Job
  include Work
  sidekiq_options retry: 0
  def tries = 1
end

KEY = lambda do |key, id|
  note("fetched", id)
  sleep 0.01 while File.exist?("#{id}-stalls")
  raise "no such record" if File.exist?("#{id}-gone")

  key
end

LIMITS = {
  Pair: { to: 2 }, Single: {}, Waiting: { on_conflict: :wait }, Discarded: { on_conflict: :discard, timeout: 0.3 },
  Periodic: { on_conflict: :discard, hold_at_least: 3 }, Rated: { to: 2, hold_at_least: 1 }, Retried: {}, Twice: {},
  Sized: { to: ->(*) { Integer(ENV.fetch("TO")) } }, Reading: { shared: true, fencing: false },
  Hourly: { hold_at_least: 3600 }, Bounded: { hold_at_most: 3 }, Paced: { hold_at_least: 0.35 }
}.freeze

[RailsJob, PlainJob].product(LIMITS.to_a) do |base, (name, options)|
  job = Object.const_set("#{name}#{base}", Class.new(base))
  job.sidekiq_options(retry: 1) if %i[Periodic Retried Bounded].include?(name)
  job.rescue_from(Portalock::Lost) { |error| raise error } if name == :Bounded && base == RailsJob
  job.portalock_limit(to: 2, group: ->(*) { "all of #{self.class}" }) if name == :Twice
  job.portalock_limit(key: KEY, delay: 0.1, fencing: true, **options)
end

# Sidekiq has iterable jobs from 7.3 on. For earlier versions, this repeats what it does with an interrupted one.
unless defined?(Sidekiq::Job::InterruptHandler)
  Sidekiq::Job.const_set(:Interrupted, Class.new(RuntimeError))
  handler = Class.new do
    def call(_job, payload, _queue)
      yield
    rescue Sidekiq::Job::Interrupted
      Sidekiq::Client.push(payload)
    end
  end
  Sidekiq.configure_server { |config| config.server_middleware { |chain| chain.prepend(handler) } }
end

# Ends as an iterable job does at a shutdown, once its file exists.
class IteratingPlainJob < SinglePlainJob
  def perform(_key, id)
    super
    raise Sidekiq::Job::Interrupted if File.exist?(id) && File.delete(id)
  end
end

# Runs a job with a limit in its own thread.
class NestingPlainJob < PlainJob
  def perform(key, id) = SinglePlainJob.set(queue: ENV.fetch("QUEUE")).perform_inline(key, "#{id}0")
end

# Holds the places of many keys on one connection, as a worker with that many threads would.
class HoardingPlainJob < PlainJob
  def perform(names)
    @locks = names.map { |name| Portalock.client.lock(Portalock::Maker.place(name, 1)).acquire }
    note("hoards", "PlainJob-0")
    sleep
  end
end

# Server middleware that judges each job, as that of a batch does.
class Outcome
  def call(_job, payload, _queue)
    id = payload["args"].to_s[/\w+Job-\d+/]
    yield.tap { note("success", id) }
  rescue Exception # rubocop:disable Lint/RescueException
    note("failure", id)
    raise
  end
end

# Puts one Outcome before all other middleware, and one after ours.
def note_outcomes(how)
  Sidekiq.configure_server do |config|
    config.server_middleware do |chain|
      chain.tap(&:clear).add(Portalock::SidekiqMiddleware) if how == "by hand"
      chain.prepend(Outcome)
      chain.add(Class.new(Outcome))
    end
  end
end

# Replaces the classes with one place, as a new version of the application would.
def deploy(change)
  [RailsJob, PlainJob].each do |base|
    Object.send(:remove_const, "Single#{base}")
    job = Object.const_set("Single#{base}", Class.new(base))
    next job.define_method(:portalock) { nil } if change == "remove"

    job.portalock_limit(key: KEY, fencing: true, group: "Renamed#{base}")
  end
end

def enqueue(name, queue, *arguments)
  job = Object.const_get(name).set(queue:)
  name.end_with?("RailsJob") ? job.perform_later(*arguments) : job.perform_async(*arguments)
end

# Otherwise a worker first looks for due jobs after some seconds.
Sidekiq::Scheduled::Poller.define_method(:initial_wait) { nil }
(Sidekiq.respond_to?(:default_configuration) ? Sidekiq.default_configuration : Sidekiq.options)
  .then { |options| options[:poll_interval_average] = 0.1 }

def worker(queue, env)
  parent = Process.pid
  pid = fork do
    [$stdout, $stderr].each { |stream| stream.reopen("workers.log", "a") }
    Thread.new { Process.ppid == parent ? sleep(0.2) : exit! while parent }
    ENV.update(env)
    deploy(env["DEPLOY"]) if env["DEPLOY"]
    note_outcomes(env["OUTCOMES"]) if env["OUTCOMES"]
    # With less time to stop, a thread that still waits for a job takes one along.
    words = ["-r", File.expand_path(__FILE__), "-q", queue, "-c", ENV.fetch("THREADS", "5"), "-t", "3"]
    Sidekiq::CLI.instance.tap { |cli| cli.parse(words) }.run
  end
  Process.detach(pid).pid
end

$LOADED_FEATURES << File.expand_path(__FILE__)
$stdout.sync = true
$stdin.each_line { |code| puts "=> #{eval(code)}" } # rubocop:disable Security/Eval
