# frozen_string_literal: true

require_relative "helper"
require "portalock/jobs/job_locks"

# A Hold refers to exactly one grant, whichever thread uses it, and even after the lock object is acquired again.
class HoldsTest < PortalockTest
  LIMITED = { hold_at_most: 0.6, grace: 0, timeout: LONG }.freeze

  def test_a_late_child_thread_never_gets_a_newer_token
    lock = client.lock(lock_name, fencing: true, **LIMITED)
    overtaken(lock) { |late| assert_raises(Portalock::NotHeld) { late.fencing_token } }
  end

  def test_a_late_child_thread_never_gets_a_newer_token_of_a_set
    set = client.lock_set([lock_name, "#{lock_name}-2"], fencing: true, **LIMITED)
    overtaken(set) { |late| assert_raises(Portalock::NotHeld) { late.fencing_token_of(lock_name) } }
  end

  def test_a_hold_has_the_token_of_each_name_of_a_set
    names = [lock_name, "#{lock_name}-2"]
    names.zip([2**60, 2**61]) { |name, counter| server.run("SET", "#{name}-fence", counter.to_s) }
    tokens = client.lock_set(names, fencing: true, timeout: LONG, unavailable_timeout: LONG, hold: true) do |hold|
      elsewhere { names.map { |name| hold.fencing_token_of(name) } }
    end
    assert_equal [61, 62], tokens.map(&:bit_length)
  end

  def test_an_old_term_neither_gets_the_token_of_the_next_nor_ends_it
    terms = []
    client.campaign(lock_name, fencing: true) do |term|
      next server.cut(lock_name) && term.wait(LONG) if (terms << term).one?

      old = terms.first.hold
      elsewhere { assert_raises(Portalock::NotHeld) { old.fencing_token } }
      assert_equal [false, nil, false], [old.held?, old.certain_for, term.over?]
      assert_equal server.run("GET", "#{lock_name}-fence").to_i, term.hold.fencing_token
    end
    assert_equal 2, terms.size
  end

  def test_every_synchronize_can_yield_the_hold
    Portalock.configure { |config| config.url = server.url }
    own = client
    forms = [own.lock(lock_name).method(:synchronize), own.semaphore("#{lock_name}-2", 2).method(:synchronize),
             ->(**options, &block) { own.lock(lock_name, timeout: LONG, **options, &block) },
             ->(**options, &block) { own.semaphore("#{lock_name}-2", 2, timeout: LONG, **options, &block) },
             ->(**options, &block) { Portalock.synchronize(lock_name, timeout: LONG, **options, &block) }]
    forms.each do |form|
      assert_equal [Portalock::Hold, true], form.call(hold: true) { |hold| [hold.class, hold.held?] }
      assert_equal([Portalock::Lock], form.call { |*all| all.map(&:class) })
      assert_nil(form.call { |_, second| second })
      assert form.call(&->(lock) { lock.held? })
    end
  end

  def test_the_option_is_refused_without_a_block
    assert_raises(ArgumentError) { client.lock(lock_name, hold: true) }
    assert_raises(ArgumentError) { client.semaphore(lock_name, 2, hold: true) }
  end

  def test_a_hold_tells_its_own_loss
    lock = client.lock(lock_name, timeout: LONG)
    lost = lock.acquire.hold
    assert_nil lost.loss
    assert_operator lost.certain_for, :>, 0
    server.cut(lock_name)
    eventually { lock.loss }
    following = lock.acquire.hold
    assert_equal [:disconnected, nil], [lost.loss.reason, following.loss]
    assert_nil following.release(confirm: LONG).loss
  end

  def test_the_hold_of_a_job_with_several_limits_ends_with_any_of_them
    locks = [lock_name, "#{lock_name}-2"].map { |name| client.lock(name).acquire(timeout: LONG) }
    hold = Portalock::JobLocks.new(locks).hold
    assert(elsewhere { hold.verify && hold.held? })
    server.cut(lock_name)
    eventually { hold.loss }
    refute_predicate hold, :held?
  end

  def test_a_missed_release_affects_no_later_round_of_its_thread
    lock = client.lock(lock_name, **LIMITED, hold_at_most: 3600).acquire
    lose(lock)
    3.times { lock.acquire.release }
    3.times { lock.acquire && elsewhere { lock.release } }
  end

  # This thread never releases its lost hold. When it later hands the lock to another thread, that thread's release
  # could be the missing one. So that release raises Lost, and leaves the new hold alone.
  def test_a_missed_release_affects_one_round_that_its_thread_hands_over
    lock = client.lock(lock_name, **LIMITED, hold_at_most: 3600).acquire
    lose(lock)
    elsewhere { lock.acquire.release }
    lock.acquire
    elsewhere { assert_raises(Portalock::Lost) { lock.release } }
    assert_raises(Portalock::Timeout) { lock.acquire(timeout: 0.01) }
    lose(lock)
    3.times { lock.acquire && elsewhere { lock.release } }
    assert_raises(Portalock::Active) { lock.acquire.acquire }
  end

  private

  def elsewhere(&) = Thread.new(&).value

  def lose(lock)
    before = lock.loss
    server.cut(lock_name)
    eventually("the loss") { !lock.loss.equal?(before) }
  end

  # Lets a block hang beyond +hold_at_most+, until the next block has the lock object. Then yields the first block's
  # Hold, in a thread that the first block has started.
  def overtaken(lock)
    begun = Queue.new
    resumed = Queue.new
    job = Thread.new do
      assert_raises(Portalock::Lost) do
        lock.synchronize(hold: true) do |hold|
          begun.close
          elsewhere do
            resumed.pop
            yield hold
            assert_equal [false, nil, nil], [hold.held?, hold.certain_for, hold.verified_age]
          end
        end
      end
    end
    begun.pop
    lock.synchronize { resumed.close && job.join }
  rescue Portalock::Lost => e
    # On a slow machine, the second block exceeds +hold_at_most+ too.
    assert_includes e.message, "hold_at_most"
  end
end
