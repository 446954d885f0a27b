# frozen_string_literal: true

# An application with Active Record. Its jobs and requests use a lock in different ways, and each adds 1 to a balance by
# reading it and writing it back.

require "logger"
require "rails"
require "active_record/railtie"
ENV["DATABASE_URL"] = "sqlite3:#{Dir.pwd}/shop.sqlite3?timeout=60000&pool=20"
require_relative "host"

# The record whose balance the locks protect.
class Account < ActiveRecord::Base
  has_many :orders
  after_initialize { self.currency ||= "EUR" if has_attribute?(:currency) }

  def credit = update!(balance: balance.tap { sleep 0.005 } + 1)
end

# A record through which a job reaches an account by an association.
class Order < ActiveRecord::Base
  belongs_to :account
end

ActiveRecord::Base.connection_pool.with_connection do |database|
  database.execute("PRAGMA journal_mode = WAL")
  database.create_table(:accounts) { |table| table.integer(:balance, default: 0) && table.string(:memo, :currency) }
  database.create_table(:orders) { |table| table.integer(:account_id) && table.string(:memo) }
end

# For each form of a job: its base class, its key, its arguments for an order, and how it finds the account.
JOBS = {
  Record: [ActiveJob::Base, ->(account) { account }, ->(order) { [order.account] }, ->(account) { account }],
  Nested: [ActiveJob::Base, ->(to) { to[:all] }, ->(order) { [{ all: [order.account] }] }, ->(to) { to[:all][0] }],
  Associated: [ActiveJob::Base, ->(order) { order.account }, ->(order) { [order] }, :account.to_proc],
  Plain: [Object, ->(id) { Account.find(id) }, ->(order) { [order.account_id] }, ->(id) { Account.find(id) }]
}.freeze

JOBS.to_a.product(%i[enqueue wait]) do |(form, (base, key, _, find)), on_conflict|
  job = Object.const_set("#{form}#{on_conflict.capitalize}Job", Class.new(base))
  job.include(Sidekiq::Job) if base == Object
  job.portalock_limit(key: ->(it) { key.call(it).tap { note("fetched", "Job-0") } }, on_conflict:, group: "account")
  job.define_method(:perform) { |argument| find.call(argument).credit && note("ends", "Job-0") }
end

def enqueue_credits(queue, id, on_conflict, times)
  order = Order.create!(account_id: id)
  JOBS.to_a.cycle(times) do |form, (base, _, arguments)|
    job = Object.const_get("#{form}#{on_conflict.capitalize}Job").set(queue:)
    job.public_send(base == Object ? :perform_async : :perform_later, *arguments.call(order))
  end
end

# The ways in which a request can take a lock. Each lambda runs a block under the lock with the given name.
REQUESTS = [
  ->(name, &work) { Portalock.synchronize(name, timeout: 60, &work) },
  ->(name, &work) { Portalock.synchronize(name, timeout: 60) { Account.transaction { work.call } } },
  ->(name, &work) { Portalock.client.lock(name).acquire(timeout: 60).tap(&work).release },
  ->(name, &work) { sleep 0.001 until Portalock.client.lock(name).try_acquire(&work) },
  ->(name, &work) { Portalock.synchronize(name, permits: 1, timeout: 60, &work) },
  ->(name, &work) { Portalock.client.lock_set([name, "ledger"], timeout: 60, &work) },
  ->(name, &work) { Portalock.client.campaign(name, &work) }
].freeze

# Returns the balance after three threads have each sent four requests of this form.
def balance_after_requests(form)
  id = Account.create!.id
  request = -> { Account.find(id) && form.call("account #{id}") { Account.find(id).credit } }
  Array.new(3) { Thread.new { 4.times { Rails.application.executor.wrap(&request) } } }.each(&:join)
  Account.find(id).balance
end

# Returns what it sees of its account. The key's proc runs between Active Job's look-up and the grant, so the tests
# change the account there, through +meanwhile+.
class LookingJob < ActiveJob::Base
  class_attribute :meanwhile, :places, default: 1
  portalock_limit to: ->(*) { places }, key: ->(account) { account.id.tap { meanwhile.call(account, arguments) } }

  def perform(account) = [account.balance, account.memo, *account.orders.target.map(&:memo)]
end

# Returns what the job sees if somebody else has set the balance to 7 before its grant.
def seen_by_job(places: 1, now: false)
  account = Account.create!.tap { |made| made.orders.create! && made.update_columns(currency: nil) }.reload
  LookingJob.places = places
  LookingJob.meanwhile = lambda do |own, arguments|
    Account.where(id: own.id).update_all(balance: 7)
    yield own, arguments if block_given?
  end
  now ? LookingJob.perform_now(account) : ActiveJob::Base.execute(LookingJob.new(account).serialize)
end

# Like +seen_by_job+, with the application's own locator. That locator sets a memo which a plain reload would not give.
def seen_with_own_locator
  GlobalID::Locator.use(GlobalID.app) { |id| Account.select(:id, :balance, "'located' memo").find(id.model_id) }
  seen_by_job
end

# Like +seen_by_job+, with a model whose +find+ answers from a cache, or no longer finds the changed record.
def seen_with_own_find(caches:)
  found = {}
  Account.define_singleton_method(:find) { |id| caches ? found[id] ||= super(id) : where(balance: 0).find(id) }
  seen_by_job
end

# Gives the model a +find+ whose cache is in the database, so that even a hit makes a query. Subscribing raises.
def seen_with_cache_in_database
  found = {}
  Account.define_singleton_method(:find) { |id| connection.select_value("SELECT 1") && (found[id] ||= super(id)) }
  %i[subscribe unsubscribe].each do |name|
    ActiveSupport::Notifications.notifier.define_singleton_method(name) { |*| raise "a reload has called #{name}" }
  end
  seen_by_job
end

# Returns what a lock leaves of an entry in the application's own store, which has a level called +local_cache+.
def left_in_own_local_cache
  level = { "page" => "kept" }
  Rails.cache = Class.new(ActiveSupport::Cache::Store) { define_method(:local_cache) { level } }.new
  Portalock.synchronize("report") { level["page"] }
end

# Writes "old" to the cache in a request, lets another thread write "new", and returns what the request then reads under
# a lock.
def cached_under_lock(...)
  Rails.cache = ActiveSupport::Cache.lookup_store(...)
  Rails.cache.with_local_cache do
    Rails.cache.write("report", "old")
    Thread.new { Rails.cache.write("report", "new") }.join
    Portalock.synchronize("report") { Rails.cache.read("report") }
  end
end

# A job that hangs inside a transaction until +hold_at_most+ interrupts it.
class HangingJob < ActiveJob::Base
  portalock_limit hold_at_most: 0.5, on_overrun: :interrupt

  def perform(account) = Account.transaction { account.credit && sleep }
end

def prepare_worker(_env) = nil

serve
