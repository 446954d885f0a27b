# frozen_string_literal: true

# A Rails application with Sidekiq, for test_jobs.rb. It runs each line of its input as code, and prints the result.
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

# What all jobs do: they work until their file exists, or until they lose their lock.
module Work
  def perform(_key, id)
    note("begins", id, portalock.fencing_token, tries)
    sleep 0.01 while portalock.held? && !File.exist?(id)
    note(portalock.held? ? "ends" : "loses", id)
  end
end

# A job of Active Job.
class RailsJob < ActiveJob::Base
  include Work
  after_perform { note("after", arguments.last) }
  discard_on StandardError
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
  key
end

[RailsJob, PlainJob].each do |base|
  { Pair: { to: 2 }, Waiting: { on_conflict: :wait }, Discarded: { on_conflict: :discard, timeout: 0.3 } }
    .each do |name, options|
    job = Object.const_set("#{name}#{base}", Class.new(base))
    job.portalock_limit(key: KEY, delay: 0.1, fencing: true, **options)
  end
end

def enqueue(name, queue, *arguments)
  job = Object.const_get(name).set(queue:)
  name.end_with?("RailsJob") ? job.perform_later(*arguments) : job.perform_async(*arguments)
end

# Otherwise a worker first looks for due jobs after some seconds.
Sidekiq::Scheduled::Poller.define_method(:initial_wait) { nil }
Sidekiq.options[:poll_interval_average] = 0.1

def worker(queue, url)
  parent = Process.pid
  pid = fork do
    [$stdout, $stderr].each { |stream| stream.reopen("workers.log", "a") }
    Thread.new { Process.ppid == parent ? sleep(0.2) : exit! while parent }
    ENV["PORTALOCK_URL"] = url
    Sidekiq::CLI.instance.tap { |cli| cli.parse(["-r", File.expand_path(__FILE__), "-q", queue, "-c", "3"]) }.run
  end
  Process.detach(pid).pid
end

$LOADED_FEATURES << File.expand_path(__FILE__)
$stdout.sync = true
$stdin.each_line { |code| puts "=> #{eval(code)}" } # rubocop:disable Security/Eval
