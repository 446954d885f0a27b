# frozen_string_literal: true

require_relative "jobs/case"

# The reload after a grant reads the row that Active Job has looked up.
class JobShardsTest < JobsCase
  SCRIPT = "shards.rb"

  def seen(arguments) = application.run("seen(#{arguments})")

  # Before Rails 7, +reload+ itself calls the model's +find+.
  def balance_behind_replica = application.run("ActiveRecord::VERSION::MAJOR").to_i < 7 ? "4000" : "5001"

  # This decides between two jobs whose callbacks switch the shard. One wants the row that was looked up, and would get
  # another customer's. The other wants the row on the new shard, and has to load it by itself, as in the next test.
  def test_a_record_is_reloaded_from_the_shard_of_its_look_up
    assert_equal "5001", seen("Account, look_up: :two")
    assert_equal "101", seen("Account, look_up: :default, around_grant: method(:on_replica_of_two)")
  end

  def test_a_job_without_the_reload_can_read_the_shard_that_its_callback_has_chosen
    switch = "->(&work) { on(:two, &work) }"
    assert_equal "5001", seen("Account, look_up: :default, around_grant: #{switch}, job: SelfLoadingJob")
  end

  def test_a_record_that_find_reads_from_a_replica_is_reloaded_from_its_primary
    assert_equal balance_behind_replica, seen("ReplicatedAccount, look_up: :default")
    assert_equal balance_behind_replica, seen("DefaultingAccount, look_up: :default")
  end

  def test_the_result_of_find_stays_if_it_is_up_to_date
    assert_equal "1101", seen("AssigningAccount, look_up: :default")
  end

  def test_the_columns_are_fresh_although_a_callback_fails
    assert_equal balance_behind_replica, seen("DemandingAccount, look_up: :default")
    assert_equal balance_behind_replica, seen("UnluckyAccount, look_up: :default")
  end

  def test_only_a_record_with_values_of_an_old_row_keeps_the_version_of_that_row
    assert_equal "4000", seen("VersionedAccount, look_up: :default")
    assert_equal "4000", seen("VersionedDemandingAccount, look_up: :default")
    assert_equal balance_behind_replica, seen("VersionedPlainAccount, look_up: :default")
  end

  # Before Rails 7 the gem checks no copy at the primary, and so gives no warning about one.
  def checks_copies? = application.run("ActiveRecord::VERSION::MAJOR").to_i >= 7

  def test_a_copy_from_a_replica_costs_one_query_of_the_primary
    reads = application.run("reads_of_primary { seen(ReplicatedAccount, look_up: :default) }")
    assert_equal checks_copies? ? "1" : "0", reads
  end

  def test_a_copy_from_a_replica_keeps_the_associations_that_it_must_not_load_later
    assert_equal checks_copies? ? "5002" : "4000", seen("StrictAccount, look_up: :two")
  end

  def test_the_warning_about_a_failed_callback_names_the_error
    assert_equal balance_behind_replica, seen("UnluckierAccount, look_up: :two")
    assert_equal checks_copies?, log.match?(/UnluckierAccount.find has given no fresh record.*Timeout::Error/)
  end

  def test_a_copy_that_no_plain_query_can_load_stays_with_a_warning
    assert_equal "4000", seen("ViewedAccount, look_up: :default")
    assert_equal checks_copies?, log.match?(/ViewedAccount.find .* no plain query can load it/)
  end

  def test_a_reload_that_finds_no_row_warns_once
    delete = "->(&work) { Account.delete_all && work.call }"
    %w[DeletedAccount MissingAccount].each do |model|
      2.times { assert_equal "100", seen("#{model}, look_up: :default, around_grant: #{delete}") }
      assert_equal 1, log.scan(/WARN.*#{model} has found no row/).size, model
    end
  end

  def test_the_reload_calls_find_only_if_active_job_does
    calls_find = application.run("ActiveJob::VERSION::STRING").to_f < 8.2
    %w[FindingAccount LocatedAccount].each do |model|
      assert_equal calls_find ? "5001" : "101", seen("#{model}, look_up: :default, job: TotalJob"), model
    end
  end

  def test_a_load_through_a_join_is_fresh
    assert_equal "5001", seen("JoinedAccount, look_up: :default")
    refute_includes log, "no fresh record"
  end

  def test_neither_a_further_load_nor_an_unreported_one_spoils_a_fresh_record
    %w[ComparingAccount RawAccount EnumeratingAccount RenamedAccount].each do |model|
      assert_equal "101", seen("#{model}, look_up: :default"), model
    end
  end

  def test_the_reload_switches_only_the_models_that_the_look_up_has_switched
    assert_equal "5001", seen("RatedAccount, look_up: [:two, Sharded]")
  end

  def test_a_memoized_record_becomes_fresh_through_the_find_of_its_model
    assert_equal "5001", seen("FindingAccount, look_up: :default")
  end

  def test_a_find_that_does_not_query_leads_to_no_other_shard
    assert_equal "5000", seen("CachingAccount, look_up: :default")
  end

  def test_the_reload_has_no_default_scope
    assert_equal "101", seen("ScopedAccount, look_up: :default")
  end

  def test_a_limit_can_leave_the_arguments_as_they_are
    assert_equal "5000", seen("Account, look_up: :two, job: UnreloadedJob")
  end
end
