# frozen_string_literal: true

require_relative "helper"

# Credentials that change while a client lives.
class CredentialsTest < PortalockTest
  def setup
    super
    %w[ann bob].each do |user|
      server.run("ACL", "SETUSER", user, "on", ">of-#{user}", "~*", "resetchannels", "&staging:*", "+@all")
    end
    @file = File.join(Dir.mktmpdir, "password")
    File.write(@file, "of-ann\n")
    @client = client("#{server.url}?user=ann", password_file: @file, prefix: "staging:", idle_timeout: 0.01)
  end

  def teardown
    super
    FileUtils.rm_rf(File.dirname(@file))
  end

  def test_a_lock_survives_a_change_of_user
    @client.lock("jobs") do
      replace_user
      assert_equal 1, server.members("staging:jobs")
    end
    await_no_connection_of("bob")
  end

  def test_a_forked_child_has_the_new_credentials
    replace_user
    assert_raises(Portalock::Invalid) { @client.set_credentials(password: "too long" * 10_000) }
    child = fork do
      @client.lock("forked") { exit!(0) }
    ensure
      exit!(1)
    end
    assert_predicate Process.wait2(child).last, :success?
  end

  def test_a_thread_that_has_waited_for_its_turn_is_told_of_a_refused_password_at_once
    own = client(pool_size: 0, connect_timeout: 3600)
    lock = own.lock(lock_name).acquire
    following = Thread.new { assert_raises(Portalock::AuthError) { lock.acquire(timeout: 2 * LONG) } }
    eventually { own.stats.waiting == 1 }
    own.set_credentials(user: "ann", password: "expired")
    lock.release
    assert following.join(LONG), "the thread waits for new credentials"
  end

  def test_a_campaign_waits_for_a_late_password_after_a_lost_term
    late = nil
    result = @client.campaign("office") do |term|
      next :second if late

      late = rotate_late
      term.wait(LONG)
    end
    assert_equal :second, result
  end

  private

  def rotate_late
    server.run("ACL", "SETUSER", "ann", "resetpass", ">new")
    server.run("CLIENT", "KILL", "USER", "ann")
    Thread.new do
      sleep 0.5
      @client.set_credentials(password: "new")
    end
  end

  def replace_user
    @client.set_credentials(user: "bob", password: "wrong")
    @client.set_credentials(password: "of-bob")
    await_no_connection_of("ann")
    server.run("ACL", "DELUSER", "ann")
  end

  def await_no_connection_of(user)
    eventually { !server.run("CLIENT", "LIST").include?("user=#{user}") }
  end
end
