# frozen_string_literal: true

require_relative "helper"
require "portalock/job_limit"
require "portalock/jobs/overrun"

# The option hold_at_most. A thread that takes a lock object over from a hung thread has the same limit, and may exceed
# it too on a slow machine. +within_limit+ tolerates that.
class TimeLimitTest < PortalockTest
  LIMIT = 0.6
  GRACE = 0.3
  OPTIONS = { hold_at_most: LIMIT, grace: GRACE, timeout: LONG }.freeze

  %i[writer reader permit set].product(%i[block acquire]) do |kind, form|
    define_method("test_a_thread_overtakes_a_hung_#{form}_of_a_#{kind}_after_the_grace") do
      lock = send(kind)
      begun = now
      hung = hang(lock, form) { refute_predicate lock, :held? }
      lock.acquire
      assert_operator now - begun, :>=, LIMIT + GRACE
      assert_includes resume(hung).message, "hold_at_most"
      assert_equal :evicted, lock.loss.reason
      # This release would raise NotHeld if the hung thread's late release had ended the new hold.
      within_limit { lock.release }
    end
  end

  %i[writer permit set].product(%i[release release_unused]) do |kind, release|
    define_method("test_the_#{release}_of_a_#{kind}_tells_the_time_limit_without_its_words") do
      lock = send(kind, hold_at_least: LIMIT).acquire
      eventually("a loss") { lock.loss }
      error = assert_raises(Portalock::Lost) { lock.public_send(release) }
      lock.close
      assert Portalock::Overrun.reported_by?(error.exception("other words"))
    end
  end

  def test_an_overtaken_block_tells_the_time_limit
    lock = writer
    hung = hang(lock, :block)
    within_limit { lock.synchronize { assert Portalock::Overrun.reported_by?(resume(hung)) } }
  end

  def test_an_eviction_is_not_the_time_limit
    lock = writer(hold_at_most: 3600).acquire
    client.evict(lock_name, timeout: LONG)
    eventually("a loss") { lock.loss }
    refute Portalock::Overrun.reported_by?(assert_raises(Portalock::Lost) { lock.release })
  end

  def test_an_overtaken_block_can_neither_nest_nor_use_the_next_hold
    lock = writer(fencing: true)
    hung = hang(lock, :block) do
      assert_raises(Portalock::Active) { lock.acquire }
      assert_raises(Portalock::NotHeld) { lock.fencing_token }
      assert_raises(Portalock::Lost) { lock.verify }
    end
    within_limit { lock.synchronize { resume(hung) } }
  end

  def test_a_block_that_is_lost_early_keeps_other_threads_out_up_to_its_limit
    lock = writer
    begun = now
    hung = hang(lock, :block)
    server.cut(lock_name)
    within_limit { lock.synchronize { assert_operator now - begun, :>=, LIMIT + GRACE } }
    resume(hung)
  end

  def test_several_hung_threads_are_overtaken_without_a_grace
    lock = permit(grace: 0)
    threads = Array.new(3) { hang(lock, :block) }
    within_limit { lock.synchronize { threads.each { |hung| resume(hung) } } }
  end

  def test_the_end_of_an_overtaken_block_leaves_a_closed_lock_to_the_next_block
    lock = writer
    hung = hang(lock, :block)
    assert_raises(Portalock::Invalid) do
      lock.synchronize do
        held_until = now + lock.certain_for.to_f
        Thread.new { lock.close }.join
        hung.kill.join
        held_elsewhere(timeout: LONG)
        assert_operator now, :>=, held_until
      end
    end
  end

  def test_a_thread_does_not_wait_for_its_own_grace_or_after_a_release
    lock = reader(grace: 3600).acquire
    eventually { lock.loss }
    refute Thread.new { lock.try_acquire }.value
    within_limit { lock.acquire.release }
    assert Thread.new { lock.acquire }.value
  end

  def test_with_a_limit_of_zero_a_lost_block_is_never_overtaken
    lock = writer(hold_at_most: 0, grace: 0)
    hung = hang(lock, :block)
    server.cut(lock_name)
    eventually { lock.loss }
    assert_raises(Portalock::Timeout) { lock.acquire(timeout: LIMIT) }
    resume(hung)
  end

  def test_a_term_ends_at_the_limit_and_the_campaign_goes_on
    terms = 0
    client.campaign(lock_name, **OPTIONS) { |term| (terms += 1) == 2 ? break : assert(term.wait(LONG)) }
    assert_equal 2, terms
  end

  def test_bad_values_are_refused_with_the_name_of_the_option
    { Portalock::Invalid => [-1, -0.0001, 1e9, Float::NAN, Float::INFINITY], TypeError => ["1", false, 1i] }
      .each do |error, values|
      values.each do |hold_at_most|
        assert_includes assert_raises(error) { writer(hold_at_most:) }.message, "hold_at_most"
        assert_includes assert_raises(ArgumentError) { Portalock::JobLimit.new(hold_at_most:) }.message, "hold_at_most"
      end
    end
  end

  private

  def writer(**options) = client.lock(lock_name, **OPTIONS, **options)
  def reader(**options) = writer(shared: true, **options)
  def permit(**options) = client.semaphore(lock_name, 2, **OPTIONS, **options).permit
  def set(**options) = client.lock_set([lock_name, "#{lock_name}-2"], **OPTIONS, **options)

  # Returns a thread that has got the lock, and hangs. After {#resume} the thread runs the block and releases twice,
  # expecting Lost and then NotHeld.
  def hang(lock, form)
    thread = Thread.new do
      work = proc do
        (Thread.current[:resumed] = Queue.new).pop
        yield if block_given?
      end
      loss = assert_raises(Portalock::Lost) do
        form == :block ? lock.synchronize(&work) : lock.acquire.tap(&work).release
      end
      assert_raises(Portalock::NotHeld) { lock.release }
      loss
    end
    eventually("a grant") { thread[:resumed] }
    thread
  end

  # Lets a thread of {#hang} go on, and returns the error of its first release.
  def resume(thread)
    thread[:resumed].close
    thread.value
  end

  def within_limit
    yield
  rescue Portalock::Lost => e
    assert_includes e.message, "hold_at_most"
  end
end
