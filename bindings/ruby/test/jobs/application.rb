# frozen_string_literal: true

# An application that has two job classes for each kind of limit: one for Active Job, and one for plain Sidekiq.

require_relative "host"
require_relative "middleware"

ActiveSupport::Notifications.subscribe(/\.portalock\z/) do |event|
  note(event.name, event.payload[:name], event.payload[:acquired], event.duration.round)
end

# An error for which Sidekiq retries these jobs.
class Failure < StandardError; end

# The +perform+ of all jobs. A job runs until the test creates a file named after its id or the file "open", or until it
# loses its lock.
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
  # +after_discard+ exists from Rails 7.1 on.
  after_discard { |job, error| note("discarded", job.arguments.last, error.class) } if respond_to?(:after_discard)
  discard_on StandardError
  rescue_from(Failure) { |error| raise error }
  def tries = executions
end

# A plain Sidekiq job. It has no retries, so an error would end it for good.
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
  Hourly: { hold_at_least: 3600 }, Bounded: { hold_at_most: 3 }, Paced: { hold_at_least: 0.35 },
  Nightly: { on_conflict: :discard, hold_at_least: 3600 }, Stopped: { hold_at_most: 1, on_overrun: :interrupt },
  Undisclosed: { on_conflict: :discard, hold_at_least: 3600, disclose: false }
}.freeze

[RailsJob, PlainJob].product(LIMITS.to_a) do |base, (name, options)|
  job = Object.const_set("#{name}#{base}", Class.new(base))
  job.sidekiq_options(retry: 1) if %i[Periodic Retried Bounded Stopped].include?(name)
  job.rescue_from(Portalock::Lost) { |error| raise error } if %i[Bounded Stopped].include?(name) && base == RailsJob
  job.portalock_limit(to: 2, group: ->(*) { "all of #{self.class}" }) if name == :Twice
  job.portalock_limit(key: KEY, delay: 0.1, fencing: true, **options)
end

# Raises the interruption that an iterable job raises at a shutdown, once the test has created the file with its id.
class IteratingPlainJob < SinglePlainJob
  def perform(_key, id)
    super
    raise Sidekiq::Job::Interrupted if File.exist?(id) && File.delete(id)
  end
end

# A nightly job of two steps. The first one lasts until the worker shuts down, or the test creates the file "open".
class IterableNightlyPlainJob < NightlyPlainJob
  Sidekiq.configure_server { |config| config.on(:quiet) { ENV["QUIET"] = "yes" } }

  def build_enumerator(*, cursor:) = array_enumerator(%w[begins ends], cursor:)

  def each_iteration(step, _key, id)
    note(step, id)
    sleep 0.01 until ENV.key?("QUIET") || File.exist?("open")
  end

  if defined?(Sidekiq::IterableJob)
    include Sidekiq::IterableJob
  else
    def perform(*arguments)
      each_iteration("begins", *arguments)
      ENV.key?("QUIET") ? raise(Sidekiq::Job::Interrupted) : each_iteration("ends", *arguments)
    end
  end
end

# Lets a test hold a refused job back before and after its question for the holders.
module LateQuestion
  def holders(client)
    pause_at("question")
    super.tap { pause_at("answer") }
  end

  def pause_at(step)
    file = "PlainJob-#{step}"
    note("pauses", file) if File.exist?(file)
    sleep 0.01 while File.exist?(file)
  end
end
Portalock::JobPlace.prepend(LateQuestion)

# Active Job has continuations from 8.1 on. For earlier versions, this imitates what they do at a shutdown.
unless ActiveJob.const_defined?(:Continuable)
  ActiveJob.const_set(:Continuation, Module.new).const_set(:Interrupt, Class.new(Exception)) # rubocop:disable Lint/InheritException
  ActiveJob::Base.queue_adapter.define_singleton_method(:stopping?) { ENV.key?("STOPPING") }
  Sidekiq.configure_server { |config| config.on(:quiet) { ENV["STOPPING"] = "yes" } }
  continuable = ActiveJob.const_set(:Continuable, Module.new.extend(ActiveSupport::Concern))
  continuable.define_method(:checkpoint!) { raise ActiveJob::Continuation::Interrupt if queue_adapter.stopping? }
  continuable.included do
    around_perform do |job, work|
      work.call
    rescue ActiveJob::Continuation::Interrupt
      job.retry_job(wait: 5)
    end
  end
end

%w[Single Nightly].each do |limit|
  job = Object.const_set("Continuing#{limit}RailsJob", Class.new(Object.const_get("#{limit}RailsJob")))
  job.include(ActiveJob::Continuable).define_method(:held?) { checkpoint! || super() }
end

# These jobs get an id from the application, in place of the random id of Active Job.
ContinuingNightlyRailsJob.before_enqueue { |job| job.job_id = "nightly #{job.arguments.last}" }

# A job that fails once, and that Active Job retries with +retry_on+, not Sidekiq.
class RetryingRailsJob < SingleRailsJob
  retry_on Failure, wait: 3600

  def fail_once(id) = File.delete("#{id}-fails") && super
end

# Enqueues itself again once, without an error.
class YieldingRailsJob < SingleRailsJob
  def perform(key, id) = File.exist?("#{id}-fails") ? File.delete("#{id}-fails") && retry_job(wait: 3600) : super
end

# Enqueues itself again once, while it handles an error under its lock.
class RescuingRailsJob < SingleRailsJob
  def perform(key, id)
    super
  rescue Failure
    retry_job(wait: 3600)
  end

  def fail_once(id) = File.delete("#{id}-fails") && super
end

# A job that shares the limit of SinglePlainJob. The deployment "remove a class" deletes this class.
class RemovedPlainJob < PlainJob
  portalock_limit(key: KEY, group: "SinglePlainJob")
end

# Runs a job that has a limit inline, in the same thread.
class NestingPlainJob < PlainJob
  def perform(key, id) = SinglePlainJob.set(queue: ENV.fetch("QUEUE")).perform_inline(key, "#{id}0")
end

# Runs a nightly job inline, in the same thread. The inner job gets a new id each time.
class NightlyNestingPlainJob < PlainJob
  def perform(key, id)
    id.start_with?("Rails") ? NightlyRailsJob.perform_now(key, id) : NightlyPlainJob.perform_inline(key, id)
  end
end

# Holds the places of many keys on one connection, as a worker with that many threads would.
class HoardingPlainJob < PlainJob
  def perform(names)
    @locks = names.map { |name| Portalock.client.lock(Portalock::Maker.place(name, 1)).acquire }
    note("hoards", "PlainJob-0")
    sleep
  end
end

# Server middleware that records each job as a success or a failure, as the middleware of a batch does.
class Outcome
  def call(_job, payload, _queue)
    id = payload["args"].to_s[/\w+Job-\d+/]
    yield.tap { note("success", id) }
  rescue Exception # rubocop:disable Lint/RescueException
    note("failure", id)
    raise
  end
end

# Adds one Outcome before all other middleware, and one after the gem's middleware.
def note_outcomes(how)
  Sidekiq.configure_server do |config|
    config.server_middleware do |chain|
      chain.tap(&:clear).add(Portalock::SidekiqMiddleware) if how == "by hand"
      chain.prepend(Outcome)
      chain.add(Class.new(Outcome))
    end
  end
end

# Changes the job classes as a new version of the application would. It removes RemovedPlainJob, or it redefines the
# Single jobs without their limit or with a renamed one.
def deploy(change)
  return Object.send(:remove_const, :RemovedPlainJob) if change == "remove a class"

  [RailsJob, PlainJob].each do |base|
    Object.send(:remove_const, "Single#{base}")
    job = Object.const_set("Single#{base}", Class.new(base))
    next job.define_method(:portalock) { nil } if change == "remove"

    job.portalock_limit(key: KEY, fencing: true, group: "Renamed#{base}")
  end
end

def prepare_worker(env)
  deploy(env["DEPLOY"]) if env["DEPLOY"]
  note_outcomes(env["OUTCOMES"]) if env["OUTCOMES"]
  Portalock.configure { |config| config.returning_middleware << env["RETURNING"] } if env["RETURNING"]
  env["MIDDLEWARE"]&.split&.each { |name| Middleware.public_send(name) }
end

serve
