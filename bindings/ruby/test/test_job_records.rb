# frozen_string_literal: true

require_relative "jobs/case"

# A Rails application with Active Record loses no update under a lock.
class JobRecordsTest < JobsCase
  SCRIPT = "shop.rb"

  def balance(id) = application.run("Account.find(#{id}).balance").to_i

  # Runs the code in a fork of the application. The gem logs some warnings only once, and later workers, which are forks
  # too, must not inherit the record that a warning was logged.
  def in_child(code) = application.run("Process.wait2(fork { #{code}; exit!(0) }).last.success?")

  %w[wait enqueue].each do |on_conflict|
    define_method(:"test_jobs_that_#{on_conflict}_see_the_work_of_the_job_before") do
      %w[a b].each { |name| worker(name, queue: "a") }
      id = application.run("Account.create!.id")
      holder = client.lock("account(gid://application/Account/#{id})").acquire
      application.run("enqueue_credits(#{own("a").inspect}, #{id}, :#{on_conflict}, 10)")
      eventually("a job for each thread") { lines("fetched", 0).size >= 10 }
      holder.release
      eventually("40 ends", seconds: 3 * LONG) { lines("ends", 0).size == 40 }
      assert_equal 40, balance(id)
      assert_no_job_has_failed
    end
  end

  def test_requests_see_the_work_of_the_holder_before
    assert_equal ([12] * 7).to_s, application.run("REQUESTS.map { |form| balance_after_requests(form) }")
    refute_includes log, "transaction"
  end

  def test_only_the_unchanged_records_of_a_job_from_a_queue_are_reloaded
    { "" => [7, nil], "(places: 2)" => [0, nil], "(now: true)" => [0, nil],
      " { |account| account.memo = 'new' }" => [0, "new"],
      " { |account| account.orders.load.first.memo = 'new' }" => [0, nil, "new"],
      " { |account, all| all[0] = Account.select(:id, '3 balance', :memo).find(account.id) }" => [3, nil],
      " { |account| Account.delete(account.id) }" => [0, nil] }.each do |how, seen|
      assert_equal seen.to_s, application.run("seen_by_job#{how}"), how
    end
    assert_equal 1, log.scan("has unsaved changes").size
    assert_equal "true", in_child("seen_with_own_locator == [7, 'located'] or exit!(1)")
  end

  def test_a_find_that_gives_no_fresh_record_does_not_leave_a_stale_one
    # Before Rails 7, +reload+ itself calls the model's +find+, so the job still sees the stale balance.
    balance = application.run("ActiveRecord::VERSION::MAJOR").to_i < 7 ? 0 : 7
    [true, false].each do |caches|
      assert_equal "true", in_child("seen_with_own_find(caches: #{caches}) == [#{balance}, nil] or exit!(1)")
    end
  end

  def test_a_reload_subscribes_to_nothing_and_takes_no_other_query_for_a_fresh_record
    balance = application.run("ActiveRecord::VERSION::MAJOR").to_i < 7 ? 0 : 7
    assert_equal "true", in_child("seen_with_cache_in_database == [#{balance}, nil] or exit!(1)")
  end

  def test_a_grant_leaves_the_local_cache_of_a_custom_store_alone
    assert_equal "true", in_child("left_in_own_local_cache == 'kept' or exit!(1)")
  end

  def test_a_grant_clears_the_local_copy_of_the_cache_unless_that_is_the_only_copy
    { "redis_cache_store, url: ENV['REDIS_URL']" => "new", "null_store" => "old" }.each do |store, seen|
      assert_equal "true", in_child("cached_under_lock(:#{store}) == '#{seen}' or exit!(1)"), store
    end
  end

  def test_the_query_cache_is_cleared_without_rails_too
    io = ruby(<<~RUBY, server.url)
      require "logger"
      require "active_record"
      database = ActiveRecord::Base.tap { _1.establish_connection("sqlite3::memory:") }.connection
      draw = -> { database.select_value("SELECT random()") }
      p(database.cache { [draw.call, draw.call, Portalock::Client.new(ARGV[0]).lock("a") { draw.call }].uniq.size })
    RUBY
    assert_equal "2\n", io.readlines.last
  ensure
    io&.close
  end

  def test_a_lock_inside_a_transaction_gets_one_warning_unless_that_is_the_transaction_of_a_test
    take = "2.times { |n| Portalock.synchronize(n.to_s) { nil } }"
    assert_equal "true", in_child("Account.transaction(joinable: false) { #{take} }")
    refute_includes log, "transaction"
    assert_equal "true", in_child("Account.transaction { #{take} }")
    assert_equal 1, log.scan(/portalock.*Take the lock first, and open the transaction inside it/).size
    assert_includes log, "REPEATABLE READ"
  end

  def test_a_grant_takes_no_connection_and_does_not_load_active_record
    code = "Portalock.synchronize('a') { Account.connection_pool.active_connection?.inspect }"
    assert_equal "nil", application.run("Thread.new { #{code} }.value")
    program = "require 'logger'; require 'active_record'; Portalock::Client.new(ARGV[0]).lock('a') { nil }; " \
              "p $LOADED_FEATURES.grep(%r{active_record/base})"
    io = ruby(program, server.url)
    assert_equal "[]\n", io.readlines.last
  ensure
    io&.close
  end

  def test_an_interrupted_job_is_rolled_back
    id = application.run("Account.create!.id")
    assert_equal "Portalock::Lost", application.run("HangingJob.perform_now(Account.find(#{id})) rescue $!.class")
    assert_equal 0, balance(id)
  end

  def test_parallel_tests_share_no_limits_of_jobs_but_other_locks
    id = application.run("Account.create!.id")
    holders = ["account(gid://application/Account/#{id})", "other"].map { |name| client.lock(name).acquire }
    code = ["ENV['MT_NO_PLUGINS'] = '1'", "require 'active_support/test_case'", "Rails.env = 'test'",
            "ActiveSupport::Testing::Parallelization.after_fork_hooks.last.call(0)",
            "RecordEnqueueJob.perform_now(Account.find(#{id}))", "Portalock.locked?('other') or exit!(1)"]
    assert_equal "true", in_child(code.join("; "))
    assert_equal 1, balance(id)
    holders.each(&:release)
  end
end
