# frozen_string_literal: true

require_relative "helper"

# Observers can see a period of hold_at_least. The period stays after a release only if the work under the lock may have
# started.
class PeriodTest < PortalockTest
  Interrupted = Class.new(StandardError)

  def test_a_listing_says_when_the_search_for_periods_was_cut_short
    large = RedisServer.new
    own = client(large.url)
    own.lock(lock_name, hold_at_least: 3600, linger: false).acquire.release(confirm: LONG)
    refute_predicate own.listing, :truncated?
    large.run("EVAL", "for i = 1, 200000 do redis.call('set', i, '') end", 0)
    assert_predicate own.listing(timeout: LONG), :truncated?
    exact = own.listing(lock_name)
    assert_equal [[lock_name], false], [exact.locks.map(&:name), exact.truncated?]
  ensure
    large&.stop
  end

  def test_observers_see_a_period_and_its_end
    lock = hourly.acquire.tap(&:verify)
    working, = lock.holders
    assert_in_delta Time.now + 3600, working.period_ends, 600
    refute working.period_only
    lock.release
    await_members(0)
    left = client.list(lock_name).map { |one| [one.holder.period_ends, one.holder.period_only] }
    assert_equal [[working.period_ends, true]], left
  end

  def test_an_unused_lock_gives_its_period_back
    lock = hourly.acquire.release_unused
    assert_raises(Portalock::NotHeld) { lock.release_unused }
    lock.acquire.hold.release_unused
    assert_free
  end

  def test_a_block_that_has_begun_keeps_its_period
    assert_raises(Interrupted) { hourly.synchronize { |lock| lock.verify && raise(Interrupted) } }
    await_members(0)
    refute hourly.try_acquire
  end

  def test_an_interrupt_between_the_grant_and_the_caller_gives_the_period_back
    lock = hourly
    [proc { flunk }, nil].product(%i[begin_or_start contend]) do |block, step|
      at(:return, step, -> { await_period && raise(Interrupted) }) do
        assert_raises(Interrupted) { lock.acquire(&block) }
      end
    end
    assert_free
  end

  def test_a_grant_that_crosses_an_interrupt_gives_its_period_back
    holder = held_elsewhere
    thread = waiter(hourly)
    cross = lambda do
      await_period
      thread.raise(Interrupted)
      eventually("the cancellation") { thread.backtrace.to_a.any?(/await_undo/) }
    end
    at(:call, :acquired, cross) { holder.release && assert_raises(Interrupted) { thread.join(LONG) } }
    assert_free
  end

  def test_a_grant_that_crosses_a_close_gives_its_period_back
    holder = held_elsewhere
    lock = hourly
    thread = waiter(lock)
    at(:call, :acquired, -> { await_period && lock.close }) do
      holder.release
      assert_raises(Portalock::Cancelled) { thread.join(LONG) }
    end
    assert_free
  end

  private

  def hourly = client.lock(lock_name, hold_at_least: 3600, linger: false, timeout: LONG)
  def await_period = eventually("the period") { server.run("EXISTS", "#{lock_name}-lock-hold") == 1 }
  def assert_free = assert(hourly.synchronize { true })

  # Yields, and calls +disturbance+ the first time that any thread enters (:call) or leaves (:return) this method.
  def at(event, method, disturbance)
    trace = TracePoint.new(event) do |point|
      next unless point.method_id == method

      trace.disable
      disturbance.call
    end
    trace.enable
    yield
  ensure
    trace.disable
  end
end
