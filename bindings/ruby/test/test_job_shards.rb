# frozen_string_literal: true

require_relative "jobs/case"

# The reload after a grant reads the row that Active Job has looked up.
class JobShardsTest < JobsCase
  SCRIPT = "shards.rb"

  def seen(arguments) = application.run("seen(#{arguments})")

  def test_a_record_is_reloaded_from_the_shard_of_its_look_up
    assert_equal "5001", seen("Account, look_up: :two")
    assert_equal "101", seen("Account, look_up: :default, around_grant: method(:on_replica_of_two)")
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
