# frozen_string_literal: true

require_relative "helper"

# What the error for a busy lock says about reentrancy.
class ReentryTest < PortalockTest
  CERTAIN = /this thread holds it already, and locks are not reentrant/

  def setup
    super
    @client = client
  end

  def test_only_the_thread_that_holds_the_name_is_told_of_reentrancy
    @client.lock(lock_name, timeout: LONG) do
      [@client.lock(lock_name), @client.lock(lock_name, fail_when_locked: true),
       @client.lock_set([lock_name, "#{lock_name}-2"])].each do |lock|
        assert_match CERTAIN, refusal(lock).message
        refute_match(/reentrant/, Thread.new { refusal(lock) }.value.message)
      end
    end
  end

  def test_a_name_in_a_set_counts_as_held
    @client.lock_set(["a-#{lock_name}", "b-#{lock_name}"], timeout: LONG) do
      assert_match CERTAIN, refusal(@client.lock("b-#{lock_name}")).message
    end
  end

  def test_a_wait_for_the_thread_that_holds_the_object_is_not_called_nested
    lock = @client.lock(lock_name).acquire(timeout: LONG)
    error = Thread.new { assert_raises(Portalock::Timeout) { lock.acquire(timeout: 0.01) } }.value
    assert_equal "the time is up, and another thread of this process comes first", error.message
    assert_equal [:timeout, true, nil], [error.status, error.retryable?, error.cause]
  end

  def test_reentrancy_stays_a_possibility_if_the_holder_is_not_known
    handed = @client.lock(lock_name).acquire(timeout: LONG).hold
    [@client, client].each do |asking|
      message = timeout_message(asking)
      assert_match(/not reentrant/, message)
      refute_match CERTAIN, message
    end
    handed.release
  end

  def test_a_timeout_behind_another_thread_does_not_speak_of_reentrancy
    @client.lock(lock_name, timeout: LONG) do
      other = Thread.new { timeout_message(@client) }
      assert_match CERTAIN, timeout_message(@client)
      refute_match(/reentrant/, other.value)
    end
  end

  private

  def timeout_message(own) = assert_raises(Portalock::Timeout) { own.lock(lock_name).acquire(timeout: 3) }.message

  def refusal(lock) = assert_raises(Portalock::Locked) { lock.acquire(timeout: 0) }
end
