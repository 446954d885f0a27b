# frozen_string_literal: true

# The common part of the Rails applications that use Sidekiq.

require "logger"
require "rails"
require "active_job/railtie"
require "sidekiq/cli"
require "sidekiq/api"
require_relative "base"

Application.config.active_job.queue_adapter = :sidekiq
Application.initialize!

# Sidekiq has iterable jobs from 7.3 on. For earlier versions, this imitates how it pushes an interrupted job again.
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

def enqueue(name, queue, *arguments)
  job = Object.const_get(name).set(queue:)
  name.end_with?("RailsJob") ? job.perform_later(*arguments) : job.perform_async(*arguments)
end

# Remove the scheduler's initial wait. A new worker would otherwise poll for due jobs only after some seconds.
Sidekiq::Scheduled::Poller.define_method(:initial_wait) { nil }
(Sidekiq.respond_to?(:default_configuration) ? Sidekiq.default_configuration : Sidekiq.options)
  .then { |options| options[:poll_interval_average] = 0.1 }

def worker(queue, env)
  fork_worker(env) do
    prepare_worker(env)
    # -t gives the worker 3 s to shut down. With less, a thread could still be waiting for a job when the worker exits,
    #   and would take one from the queue.
    words = ["-r", File.expand_path(__FILE__), "-q", queue, "-c", ENV.fetch("THREADS", "5"), "-t", "3"]
    Sidekiq::CLI.instance.tap { |cli| cli.parse(words) }.run
  end
end
