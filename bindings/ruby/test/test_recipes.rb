# frozen_string_literal: true

require_relative "helper"

# Semaphores, lock sets, elections, the list and evictions.
class RecipesTest < PortalockTest
  def test_threads_of_one_semaphore_have_a_slot_each
    gpus = client.semaphore(lock_name, 2)
    users = [Mutex.new, Mutex.new]
    work = proc do |permit|
      assert users[permit.slot].try_lock, "two holders of a slot"
      sleep 0.01
      users[permit.slot].unlock
    end
    Array.new(8) { Thread.new { gpus.synchronize(timeout: LONG, &work) } }.each(&:join)
    held = [gpus.acquire, gpus.acquire]
    assert_equal [0, 1], held.map(&:slot).sort
    assert_nil gpus.try_acquire
    assert_raises(Portalock::Timeout) { gpus.acquire(timeout: 0.05) }
    error = assert_raises(Portalock::Invalid) { client.semaphore(lock_name, 3) { flunk } }
    assert_match(/2 permits.*3 here/, error.message)
    held.each(&:release)
  end

  def test_wrong_arguments_are_refused
    [0, 257, 2**40].each { |permits| assert_raises(Portalock::Invalid) { client.semaphore("a", permits) } }
    [[], { "a" => :both }, ["a\0"]].each { |locks| assert_raises(Portalock::Invalid) { client.lock_set(locks) } }
    assert_raises(TypeError) { client.lock_set("a") }
    assert_raises(ArgumentError) { client.semaphore("a", 1, colour: 1) }
  end

  def test_a_set_is_listed_and_lost_as_a_whole
    own = client(prefix: lock_name)
    set = own.lock_set({ b: :shared, a: :exclusive }, fencing: true, label: "set").acquire
    assert_equal ["a", 1], [set.name, set.fencing_token_of(:a)]
    listed = own.list.map { |lock| [lock.name, lock.holder.mode, lock.holder.label, lock.waiters] }
    assert_equal [["a", :exclusive, "set", 0], ["b", :shared, "set", 0]], listed
    assert_equal 1, own.evict("b")
    eventually { set.loss&.reason == :evicted }
    assert_raises(Portalock::Lost) { set.release }
    assert_equal :again, own.lock_set(%w[b a], timeout: LONG) { :again }
  end

  def test_a_lock_stays_taken_for_its_least_hold
    client.lock(lock_name, hold_at_least: 60) { nil }
    refute client.lock(lock_name).try_acquire
  end

  def test_a_candidate_campaigns_again_after_a_loss
    terms = 0
    result = client.campaign(lock_name, label: "me", grace: 0) do |term|
      assert_equal("me", client.watch_leader(lock_name) { |leader| break leader.label })
      refute term.wait(0.01)
      assert client.evict(lock_name) == 1 && term.wait if (terms += 1) == 1
      terms
    end
    assert_equal 2, result
    await_members 0
  end
end
