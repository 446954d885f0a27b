# frozen_string_literal: true

# Middleware as applications write it. Each method of the module adds one kind to a worker.
module Middleware
  def self.arguments(payload) = payload["args"][0].then { |it| it.is_a?(Hash) ? it["arguments"] : payload["args"] }

  # Stands in for decryption: it turns the job's key "SALT/yek" into "key", and fails if the key is not in that form.
  class Unseal
    def call(_job, payload, _queue)
      Middleware.arguments(payload)[0].then { |key| key.replace(key.split("/").fetch(1).reverse) }
      yield
    end
  end

  # Sets a tenant in each kind of thread-local, and clears it after its +yield+, but not in an +ensure+.
  class Tenant
    thread_mattr_accessor :current

    def call(_job, payload, _queue)
      note("finds", payload["args"].to_s[/\w+Job-\d+/], *values.compact)
      assign("acme")
      yield
      assign(nil)
    end

    def values
      [Thread.current[:tenant], Thread.current.thread_variable_get(:tenant), Tenant.current,
       (Fiber[:tenant] if Fiber.respond_to?(:[]))]
    end

    def assign(tenant)
      Tenant.current = Thread.current[:tenant] = Thread.current.thread_variable_set(:tenant, tenant)
      Fiber[:tenant] = tenant if Fiber.respond_to?(:[])
    end
  end

  # Records "fine" if the job returns normally, and "broken" if it ends in any other way.
  class Metrics
    def call(_job, payload, _queue)
      outcome = "broken"
      yield
      outcome = "fine"
    ensure
      note(outcome, payload["args"].to_s[/\w+Job-\d+/])
    end
  end

  # Imitates batch middleware, on the server and the client side: a job that is pushed while another job runs joins that
  # job's batch.
  class Batch
    def call(_job, payload, _queue, pool = nil)
      note("joins", payload["args"].to_s[/\w+Job-\d+/]) if pool && Thread.current[:batch]
      Thread.current[:batch] = true unless pool
      yield
    ensure
      Thread.current[:batch] = nil unless pool
    end
  end

  # Writes each job as JSON, as a logger may.
  class Dump
    def call(job, _payload, _queue) = note("dump", "Job-0", job.as_json(except: "_context").to_json.size) && yield
  end

  # Drops each job for which the file ID-cancelled exists, as middleware for cancelled or expired jobs does.
  class Cancel
    def call(_job, payload, _queue) = File.exist?("#{payload["args"].to_s[/\w+Job-\d+/]}-cancelled") || yield
  end

  class << self
    def unseal = server { |chain| chain.add(Unseal) }

    def cure = server { |chain| chain.insert_after(Unseal, Portalock::SidekiqMiddleware) }

    def tenant = server { |chain| chain.prepend(Tenant) }

    def metrics = server { |chain| chain.insert_before(Portalock::SidekiqMiddleware, Metrics) }

    def dump = server { |chain| chain.insert_before(Portalock::SidekiqMiddleware, Dump) }

    def cancel = server { |chain| chain.prepend(Cancel) }

    def batch
      server { |chain| chain.prepend(Batch) }
      Sidekiq.configure_server { |config| config.client_middleware { |chain| chain.add(Batch) } }
    end

    # Records each error, and then raises an exception that Sidekiq does not rescue. The gem's handler runs before it.
    def broken_error_handler
      handler = lambda do |error, *|
        note("reported", "Job-0", error.class, Sidekiq::ScheduledSet.new.size)
        raise NotImplementedError
      end
      Sidekiq.configure_server { |config| config.on(:startup) { config.error_handlers << handler } }
    end

    # Corrects the URL of the lock server at the first error, as an operator would.
    def repairing_error_handler
      handler = ->(*) { Portalock.configure { |config| config.url = ENV.fetch("REDIS_URL") } }
      Sidekiq.configure_server { |config| config.error_handlers << handler }
    end

    # Returns only when one of three parked jobs has been chosen to run next. The gem's handler runs after it.
    def slow_error_handler
      handler = ->(*) { sleep 0.01 until Sidekiq::ScheduledSet.new.size < 3 }
      Sidekiq.configure_server { |config| config.error_handlers << handler }
    end

    # Never returns, like a handler whose error tracker does not answer.
    def hanging_error_handler
      handler = lambda do |error, *|
        note("reported", "Job-0", error.class)
        sleep
      end
      Sidekiq.configure_server { |config| config.error_handlers << handler }
    end

    def no_watch = Portalock::ParkingWatch.define_singleton_method(:start) { nil }

    # Keeps postponed jobs in the schedule, even when they are due.
    def frozen_schedule = Sidekiq::Scheduled::Poller.define_method(:enqueue) { nil }

    def server(&block) = Sidekiq.configure_server { |config| config.server_middleware(&block) }
  end
end
