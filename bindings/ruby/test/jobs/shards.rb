# frozen_string_literal: true

# An application with two shards that each have an account 1, and with one more database that has no shards.

require "fileutils"
require "logger"
require "rails"
require "active_record/railtie"
require "yaml"

FileUtils.mkdir_p("config")
databases = %w[primary two common copy].to_h { [_1, { "adapter" => "sqlite3", "database" => "#{_1}.sqlite3" }] }
File.write("config/database.yml", { Rails.env.to_str => databases }.to_yaml)
require_relative "host"

# Before Rails 7.1, only this setting lets some models switch their shard while the others stay on theirs.
settings = [ActiveRecord, ActiveRecord::Base].find { _1.respond_to?(:legacy_connection_handling) }
settings&.legacy_connection_handling = false

# The models that have shards.
class Sharded < ActiveRecord::Base
  self.abstract_class = true
  connects_to shards: { default: { writing: :primary }, two: { writing: :two, reading: :copy } }
end

# The models that have no shards.
class Common < ActiveRecord::Base
  self.abstract_class = true
  connects_to database: { writing: :common }
end

def on(shard, models = ActiveRecord::Base, &) = models.connected_to(role: :writing, shard:, &)

# Yields on the replica of shard two, with a role that the default shard lacks. From Rails 7 on, it also forbids further
# switches of the shard.
def on_replica_of_two(&work)
  ActiveRecord::Base.connected_to(role: :reading, shard: :two) do
    Sharded.respond_to?(:prohibit_shard_swapping) ? Sharded.prohibit_shard_swapping(&work) : work.call
  end
end

# The argument of the jobs.
class Account < Sharded
  def total = (@total ||= balance)

  def reload(...)
    @total = nil
    super
  end
end

# A model whose +find+ chooses shard two by itself.
class FindingAccount < Account
  def self.find(...) = on(:two) { super }
end

# Such a model that the application's own locator looks up.
class LocatedAccount < FindingAccount
  GlobalID::Locator.use("located", GlobalID::Locator::BaseLocator.new)

  def to_global_id(*) = super(app: "located")
end

# A model whose row a test deletes.
class DeletedAccount < Account; end

# The same, with a locator that returns nil for a missing row.
class MissingAccount < Account
  GlobalID::Locator.use("missing") { |id| find_by(id: id.model_id) }

  def to_global_id(*) = super(app: "missing")
end

# A model whose +find+ queries shard two once, and answers from a cache after that.
class CachingAccount < Account
  def self.find(...) = (@find ||= on(:two) { super })
end

# A model whose +find+ reads the replica of shard two, which never catches up, and selects a further column.
class ReplicatedAccount < Account
  attribute :fee, :integer
  attribute :available, :integer
  after_find { self.available = balance }
  after_find { clear_changes_information }

  def self.find(id) = ActiveRecord::Base.connected_to(role: :reading, shard: :two) { select("*, 0 AS fee").find(id) }

  def total = [super - fee, available].min
end

# Such a model whose defaults and callbacks must displace neither a fresh value nor a selected one.
class DefaultingAccount < Account
  attribute :balance, :integer, default: -> { raise "no current user" }
  attribute :fee, :integer
  attribute :poor, :boolean, default: false
  after_find { self.poor = true if balance < 5000 }
  after_find { self.fee ||= 50 }
  after_find { clear_attribute_changes(changed) }

  def self.find(id) = ActiveRecord::Base.connected_to(role: :reading, shard: :two) { select("*, 0 AS fee").find(id) }

  def total = poor ? 4000 : super - fee
end

# Such a model whose callback needs the further column.
class DemandingAccount < Account
  after_find { fee if balance.positive? }

  def self.find(id) = ActiveRecord::Base.connected_to(role: :reading, shard: :two) { select("*, 0 AS fee").find(id) }
end

# Such a model whose callback meets an outage when the fresh row is loaded.
class UnluckyAccount < Account
  after_find { raise Timeout::Error if balance > 5000 }

  def self.find(id) = ActiveRecord::Base.connected_to(role: :reading, shard: :two) { super }
end

# The same, for the test of the warning, which comes only once for each model.
class UnluckierAccount < UnluckyAccount; end

# Such a model with optimistic locking. The balance serves as the version.
class VersionedAccount < ReplicatedAccount
  self.locking_column = :balance
end

# The same, with a callback that needs the further column.
class VersionedDemandingAccount < DemandingAccount
  self.locking_column = :balance
end

# The same, but the further column has the value that a plain record has too.
class VersionedPlainAccount < DemandingAccount
  self.locking_column = :balance
  attribute :fee, :integer, default: 0
end

# A model whose +find+ reads the replica of a view, in which two rows have the same id.
class ViewedAccount < Account
  self.table_name = "account_views"
  self.primary_key = "id"

  def self.find(id) = ActiveRecord::Base.connected_to(role: :reading, shard: :two) { super }
end

# A model whose +find+ reads the replica, and preloads an association that must not be loaded later.
class StrictAccount < Account
  self.strict_loading_by_default = true
  has_many :slugs, foreign_key: :account_id

  def self.find(id) = ActiveRecord::Base.connected_to(role: :reading, shard: :two) { preload(:slugs).find(id) }

  def total = balance + association(:slugs).target.size
end

# A model whose +find+ also loads another account, from another shard's replica.
class ComparingAccount < Account
  def self.find(id) = super.tap { ReplicatedAccount.find(1) }
end

# A model whose +find+ queries in a way that Rails does not report as a load.
class RawAccount < Account
  def self.find(_id) = instantiate(connection.select_one("SELECT * FROM accounts"))
end

# Such a model whose +find+ assigns a value.
class AssigningAccount < RawAccount
  attribute :bonus, :integer

  def self.find(id) = super.tap { _1.bonus = 1000 }

  def total = super + bonus
end

# A model that asks the database for its table, as while that is renamed.
class RenamedAccount < Account
  def self.table_name = connection.table_exists?(:customers) ? :customers : :accounts

  def self.find(id) = super(id.to_i)
end

# The first model of a join.
class Slug < Sharded
  belongs_to :account, class_name: "JoinedAccount"
end

# A model that its +find+ loads through a join, on shard two.
class JoinedAccount < Account
  def self.find(id) = on(:two) { Slug.eager_load(:account).find_by!(account: { id: }).account }
end

# A model whose +find+ queries in another fiber.
class EnumeratingAccount < Account
  def self.find(id) = where(id:).find_each.next
end

# A model that queries the database without shards each time a record is loaded.
class RatedAccount < Account
  after_find { Common.connection.select_value("SELECT 1") }
end

# A model whose default scope raises, as a tenant's scope does while no tenant is set. Rails 7 can apply such a scope to
# a reload too.
class ScopedAccount < Account
  default_scope(-> { raise "no tenant" }, **(ActiveRecord::VERSION::MAJOR < 7 ? {} : { all_queries: true }))
end

%i[default two].each do |shard|
  on(shard) do
    Account.connection.create_table(:accounts) { _1.integer(:balance) }
    Account.connection.execute("CREATE VIEW account_views AS SELECT * FROM accounts UNION ALL SELECT * FROM accounts")
  end
end
on(:two) { Slug.connection.create_table(:slugs) { _1.integer(:account_id) } && Slug.create!(account_id: 1) }
on(:two) { Account.create!(id: 1, balance: 4000) && Account.connection.execute("VACUUM INTO 'copy.sqlite3'") }

# Returns the balance of the account that the key's proc has memoized. That proc also plays the previous holder of the
# lock: it adds 1 to both accounts between Active Job's look-up and the grant.
class ReadingJob < ActiveJob::Base
  class_attribute :look_up, :around_grant
  portalock_limit key: lambda { |account|
    @account = account.tap(&:total)
    Thread.new { %i[default two].each { |shard| on(shard) { Account.update_all("balance = balance + 1") } } }.join
    account.id
  }
  around_perform(prepend: true) { |_, work| around_grant ? around_grant.call(&work) : work.call }

  def perform(account) = account.equal?(@account) && Marshal.dump(account) && account.total

  private

  def deserialize_arguments(serialized) = on(*look_up) { super }
end

# A job that also accepts a new object as its argument, such as a locator returns.
class TotalJob < ReadingJob
  def perform(account) = account.total
end

# A job with a second limit, which turns the reload of the arguments off.
class UnreloadedJob < ReadingJob
  portalock_limit group: "other", reload: false
end

# A job that loads its account by itself, from the shard that its callbacks have chosen.
class SelfLoadingJob < UnreloadedJob
  def perform(account) = Account.find(account.id).balance
end

# Runs the job, and returns the balance that it sees. At the look-up, the balance is 100 on the default shard and 5000
# on shard two.
def seen(model, look_up:, around_grant: nil, job: ReadingJob)
  { default: 100, two: 5000 }.each do |shard, balance|
    on(shard) { Account.tap(&:delete_all).create!(id: 1, balance:) }
  end
  job.look_up = look_up
  job.around_grant = around_grant
  ActiveJob::Base.execute(job.new(model.unscoped { model.instantiate("id" => 1, "balance" => 0) }).serialize)
end

# Yields, and returns how many queries have read accounts in the role for writing.
def reads_of_primary(&)
  reads = 0
  count = lambda do |*, payload|
    reads += 1 if payload[:sql].match?(/\ASELECT .* FROM "accounts"/) && Account.current_role == :writing
  end
  ActiveSupport::Notifications.subscribed(count, "sql.active_record", &)
  reads
end

serve
