# frozen_string_literal: true

require_relative "helper"

# The statistics of a client.
class StatsTest < PortalockTest
  def test_the_statistics_count_acquires_and_waits
    holding = client
    waiting = client
    first = holding.lock(lock_name).acquire
    second = waiting.lock(lock_name)
    refute second.try_acquire
    thread = waiter(second) { |lock| lock.acquire(timeout: LONG) }
    sleep 0.05 # It has joined, and now learns of the holder.
    assert_equal [1, 0], waiting.stats.to_h.values_at(:waiting, :held)
    first.release
    thread.join

    stats = waiting.stats
    assert_equal [1, 1, 1, 1], stats.to_h.values_at(:acquires, :locked, :hand_overs, :waits)
    assert_equal [0, 1], stats.to_h.values_at(:waiting, :held)
    assert_operator stats.wait_percentiles[99], :<=, stats.wait_max
    assert_operator stats.wait_max, :<=, stats.wait_sum
    assert_equal [0.001, 300.0], [stats.wait_buckets.keys.first, stats.wait_buckets.keys.last]
    assert_equal 1, stats.wait_buckets[300.0]
    assert_predicate stats, :frozen?
    assert_equal [1, 0, 0], holding.stats.to_h.values_at(:acquires, :waits, :held)
  end

  def test_each_call_of_a_thread_has_one_outcome
    own = client
    lock = own.lock(lock_name).acquire
    counts = -> { own.stats.to_h.values_at(:acquires, :locked, :timeouts, :cancelled, :waiting, :waits) }
    Thread.new do
      refute lock.try_acquire
      assert_raises(Portalock::Timeout) { lock.acquire(timeout: 0.02) }
    end.join
    killed, *others = Array.new(3) { Thread.new { lock.synchronize(timeout: nil) { nil } } }
    eventually { counts.call == [1, 1, 1, 0, 3, 1] }
    killed.kill.join
    lock.release
    others.each(&:join)
    assert_equal [3, 1, 1, 1, 0, 4], counts.call
  end

  def test_a_closed_client_has_no_statistics
    gone = client
    gone.close
    assert_raises(Portalock::Invalid) { gone.stats }
  end

  def test_threads_behind_a_standby_get_the_outage_and_the_statistics_show_it
    Dir.mktmpdir do |folder|
      own = client("unix://#{folder}/none")
      lock = own.lock(lock_name)
      standby = Thread.new { assert_raises(Portalock::Cancelled) { lock.acquire(timeout: nil) } }
      eventually { own.stats.stalled == 1 }
      assert_raises(Portalock::ConnectionError) { lock.acquire(timeout: 0.05) }
      assert_raises(Portalock::ConnectionError) { lock.try_acquire }
      lock.cancel
      standby.join
      assert_equal [0, 2, 0, 0], own.stats.to_h.values_at(:stalled, :failed, :timeouts, :locked)
    end
  end

  def test_the_statistics_have_every_number_of_the_library
    names = (1..).lazy.map { |which| Portalock::Native.pl_stat_name(which) }.take_while(&:itself).to_a
    members = Portalock::Stats.members.map(&:to_s)
    assert_empty names.map { |name| name.delete_suffix("_us") } - members
  end
end
