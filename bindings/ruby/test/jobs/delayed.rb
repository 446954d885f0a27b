# frozen_string_literal: true

# An application without Sidekiq. Its queue is Delayed Job, which stores the jobs in SQLite.

require "logger"
require "rails"
require "active_record/railtie"
ENV["DATABASE_URL"] = "sqlite3:#{Dir.pwd}/queue.sqlite3?timeout=60000"
require_relative "base"

Application.config.active_job.queue_adapter = :delayed_job
Application.initialize!
require "delayed_job_active_record"

ActiveRecord::Base.connection_pool.with_connection do |database|
  database.execute("PRAGMA journal_mode = WAL")
  database.create_table(:delayed_jobs) do |table|
    table.integer(:priority, :attempts, default: 0)
    table.text(:handler, :last_error, :locked_by, :queue)
    table.datetime(:run_at, :locked_at, :failed_at, precision: 6)
  end
end

I18n.available_locales = %i[en de]

# The customer for whom a request or a job works.
class Current < ActiveSupport::CurrentAttributes
  attribute :tenant
end

# An error for which Active Job retries a job.
class Failure < StandardError; end

# A job runs until the test creates the file "open". If a file tells it to, it fails once.
class BaseJob < ActiveJob::Base
  retry_on Failure, wait: 0, attempts: 2

  def perform(id, *others)
    note("begins", id, executions, Current.tenant || "nobody", I18n.locale, *others)
    raise Failure if File.exist?("#{id}-fails") && File.delete("#{id}-fails")

    sleep 0.01 until File.exist?("open")
    note("ends", id)
  end
end

# The parent of the jobs that share the lock "single()".
class SingleJob < BaseJob
  portalock_limit group: "single", delay: 0.1
end

# Two of these jobs run at a time.
class PairJob < BaseJob
  portalock_limit to: 2, delay: 0.1
end

# Runs once in an hour.
class NightlyJob < BaseJob
  portalock_limit on_conflict: :discard, hold_at_least: 3600, delay: 0.1
end

# Stores its tenant, and restores it in a callback.
class TenantJob < SingleJob
  around_perform { |_job, work| Current.set(tenant: @tenant, &work) }

  def serialize = super.merge("tenant" => Current.tenant)

  def deserialize(job_data)
    @tenant = job_data["tenant"]
    super
  end
end

# Deletes its tenant's key before the other methods see the data.
class DeletingJob < SingleJob
  before_perform { Current.tenant = @tenant }

  def serialize = super.merge("tenant" => @tenant || Current.tenant)

  def deserialize(job_data)
    @tenant = job_data.delete("tenant")
    super
  end
end

# Encrypts the arguments of a job.
module Encryption
  CIPHER = ActiveSupport::MessageEncryptor.new(SecureRandom.bytes(32))

  def self.decrypt(data) = data.merge("arguments" => JSON.parse(CIPHER.decrypt_and_verify(data["arguments"])))

  def serialize = super.tap { |data| data["arguments"] = CIPHER.encrypt_and_sign(data["arguments"].to_json) }
end

# Decrypts its data in place.
class EncryptedJob < TenantJob
  prepend Encryption

  def deserialize(job_data) = super(job_data.replace(Encryption.decrypt(job_data)))
end

# Leaves the decryption to a wrapper around a method of ActiveJob::Base.
class WrappedJob < SingleJob
  include Encryption
end

# Stores its tenant beside a value that differs each time.
class NestingJob < TenantJob
  def serialize = super.except("tenant").merge("trace" => { tenant: Current.tenant, id: SecureRandom.hex })

  def deserialize(job_data) = super(job_data.merge(job_data["trace"].stringify_keys))
end

# Cannot be serialized without a tenant.
class DemandingJob < TenantJob
  def serialize = super.merge("tenant" => Current.tenant.downcase)
end

# Relies on being serialized at each enqueue. It reads a value from its thread too, but only for logs.
class RenewedJob < SingleJob
  before_enqueue do
    @token = SecureRandom.hex
    self.priority = priority.to_i + 1
  end

  def serialize = super.merge("token" => @token, "request" => Current.tenant)
end

# Meets its limit inside a transaction. From Rails 7.2 on, it is then enqueued only at the commit.
class TransactionJob < TenantJob
  if respond_to?(:enqueue_after_transaction_commit)
    include ActiveJob::EnqueueAfterTransactionCommit
    self.enqueue_after_transaction_commit = ActiveJob::VERSION::MAJOR < 8 ? :always : true
  end
  around_perform(prepend: true) { |_job, work| ActiveRecord::Base.transaction(&work) }
end

# Fails after it has been put off, so Active Job retries it as well.
class FailingJob < SingleJob
  around_perform(prepend: true) do |_job, work|
    work.call
    raise Failure
  end
end

# Cannot be enqueued again before it has run, and so waits in its worker.
class StayingJob < SingleJob
  before_enqueue do
    next unless enqueued_at && executions.zero?

    note("stays", arguments.first)
    throw :abort
  end

  def perform(id) = note("begins", id, serialize["executions"])
end

def enqueue(name, queue, *arguments)
  I18n.with_locale(:de) do
    Current.set(tenant: "acme") { Object.const_get(name).set(queue:).perform_later(*arguments) }
  end
end

def stored(queue) = Delayed::Job.where(queue:).order(:id)

# Delivers the first job of this queue in this process. Returns the data that it had, and the data of the job that is in
# the queue afterwards.
def before_and_after_delivery(queue)
  before = stored(queue).first.payload_object.job_data
  Delayed::Worker.new.run(stored(queue).first)
  [before, stored(queue).first.payload_object.job_data].to_json
end

# Delivers a job with this limit, and returns when it is due again.
def due_time(group, **limit)
  job = Object.const_set("Job#{SecureRandom.hex(4)}", Class.new(BaseJob))
  job.portalock_limit(group:, **limit)
  ActiveJob::Base.execute(job.new("Job-0").serialize)
  Delayed::Job.last.run_at.to_f
end

def decrypt_around(method)
  wrapper = Module.new { define_method(method) { |job_data| super(Encryption.decrypt(job_data)) } }
  ActiveJob::Base.singleton_class.prepend(wrapper)
end

# A worker has the name of its queue. Delayed Job gives it the job that an earlier worker of that name has left.
def worker(queue, env)
  fork_worker(env) do
    decrypt_around(env["DECRYPT"]) if env["DECRYPT"]
    worker = Delayed::Worker.new(queues: [queue], sleep_delay: 0.05)
    worker.name = queue
    worker.start
  end
end

serve
