# frozen_string_literal: true

require_relative "helper"
require "json"
require "logger"
require "stringio"
require "active_job"
require "active_support/time"
require "portalock/active_job"

ActiveJob::Base.logger = Logger.new(nil)
I18n.available_locales = %i[en de]

# The data that a queue other than Sidekiq stores for a postponed job.
class JobDataTest < PortalockTest
  # A queue that stores one job.
  class Adapter
    attr_reader :stored

    def enqueue(job) = (@stored = job.serialize)

    def enqueue_at(job, _time) = enqueue(job)

    def enqueue_after_transaction_commit? = false
  end

  # Stands for an ActiveJob::Base whose +execute+ a monitor has wrapped.
  class Wrapped < ActiveJob::Base
    def self.execute(job_data) = super(job_data.dup)
  end

  BASES = [ActiveJob::Base, Wrapped].freeze

  # Adds to its data whatever the test says.
  class Job < ActiveJob::Base
    class_attribute :additions, default: -> { {} }
    portalock_limit group: "data"

    def serialize = super.merge(additions.call)

    def perform(*) = raise("the job was not postponed")
  end

  def setup
    super
    @log = StringIO.new
    Portalock.logger = Logger.new(@log, level: :warn)
    Portalock.configure { |config| config.url = server.url }
    Job.queue_adapter = Adapter.new
    @holder = client.lock("data()", timeout: LONG, session_timeout: 60).acquire
    @job = job_class
  end

  def job_class(parent = Job) = self.class.const_set("Job#{SecureRandom.hex(8)}", Class.new(parent))

  def plain_data(*arguments)
    @job.additions = -> { {} }
    JSON.parse(JSON.generate(I18n.with_locale(:de) { @job.new(*arguments).serialize }))
  end

  # Delivers a job with the additions +delivered+, whose +serialize+ adds +fresh+. Returns the stored additions.
  def postpone(delivered, fresh, base: ActiveJob::Base)
    plain = plain_data
    @job.additions = -> { fresh }
    base.execute(plain.merge(delivered))
    assert_equal [plain["job_id"], "de", 0], Job.queue_adapter.stored.values_at("job_id", "locale", "executions")
    Job.queue_adapter.stored.except(*plain.keys)
  end

  def warned_keys = @log.string.scan(/anew changes (.*?)\. /).flatten

  def test_true_keeps_the_delivered_data_also_in_a_subclass
    @job.portalock_keep_data = true
    @job = job_class(@job)
    delivered = { "company_id" => 7, "token" => "old" }
    BASES.each { |base| assert_equal delivered, postpone(delivered, { "token" => "new" }, base:) }
    assert_empty warned_keys
  end

  def test_false_serializes_the_job_anew
    @job.portalock_keep_data = false
    BASES.product([{ "account_id" => nil }, { "token" => "new" }]) do |base, fresh|
      assert_equal fresh, postpone({ "account_id" => 7 }, fresh, base:)
    end
    assert_empty warned_keys
  end

  def test_a_failing_serialize_never_stores_data_that_may_be_decrypted
    { ActiveJob::Base => false, Wrapped => nil }.each do |base, keep|
      @job.portalock_keep_data = keep
      delivered = Portalock::DeliveredData.new(plain_data("top-secret"), base)
      assert_raises(KeyError) { delivered.to_store(@job.new) { raise KeyError } }
    end
  end

  def test_each_class_warns_once_with_the_keys_and_no_value
    BASES.each do |base|
      @job = job_class
      fresh = { "company_id" => nil, "roles" => {}, "token" => "secret-1" }
      assert_equal fresh, postpone({ "company_id" => "secret-2", "roles" => { "secret-3" => 1 } }, fresh, base:)
      postpone({ "other" => 1 }, {}, base:)
    end
    assert_equal ["company_id, roles, token"] * 2, warned_keys
    assert_match(/#{@job}: .*portalock_keep_data.*in clear.*needs false/, @log.string)
    refute_includes @log.string, "secret"
  end

  def test_a_guess_that_keeps_an_old_token_warns
    delivered = { "account_id" => 7, "token" => "old" }
    assert_equal delivered, postpone(delivered, { "token" => "new" })
    assert_equal ["account_id, token"], warned_keys
  end

  def test_plain_jobs_cause_no_warning
    BASES.each do |base|
      data = plain_data({ b: 1, a: 2 }, :word, 1.5, nil, 3.days, Date.today, Time.now, Time.now.in_time_zone("Tokyo"))
      data["arguments"][0] = data["arguments"][0].sort.to_h # PostgreSQL's jsonb sorts the keys.
      data.update("enqueued_at" => "2020-01-01T00:00:00Z", "provider_job_id" => 1, "good_job_labels" => ["a"])
      Time.use_zone("Berlin") { base.execute(data) }
    end
    assert_empty warned_keys
  end

  def test_tracers_and_symbols_cause_no_warning
    delivered = { "_sentry" => { "a" => 1 }, "__otel_headers" => [1], "meta" => { "kind" => "a", "trace_id" => 1 } }
    fresh = { "__otel_headers" => [2], meta: { kind: :a, trace_id: 2 } }
    BASES.each { |base| assert_equal fresh, postpone(delivered, fresh, base:) }
    assert_empty warned_keys
  end

  def test_behind_a_wrapper_a_lost_tenant_only_causes_the_warning
    looked_up = { "account" => { "id" => 7, "db_password" => "hunter2" } }
    [{}, { "account" => nil }].each { |fresh| assert_equal fresh, postpone(looked_up, fresh, base: Wrapped) }
    assert_equal ["account"], warned_keys
  end
end
