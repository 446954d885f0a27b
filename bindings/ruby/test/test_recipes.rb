# frozen_string_literal: true

require_relative "helper"

# Semaphores, lock sets, elections, listing locks, and evictions.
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

  def test_one_acquire_takes_several_permits_beside_a_smaller_number
    small = client.semaphore(lock_name, 1, resizable: true)
    large = client.semaphore(lock_name, 4, resizable: true, take: 2)
    one = small.acquire
    refute large.locked?(timeout: LONG)
    two = large.acquire
    hold = two.hold
    assert_equal [[0], [1, 2], 1, [1, 2], 1], [one.slots, two.slots, two.slot, hold.slots, hold.slot]
    assert large.locked?(timeout: LONG) && small.locked?(timeout: LONG)
    assert_nil large.try_acquire
    one.release(confirm: LONG)
    refute small.locked?(timeout: LONG)
    assert_empty two.release.slots
    assert_equal [2, []], [two.acquire.slots.size, hold.slots]
    two.release
    [0, 5, 2**40].each { |take| assert_raises(Portalock::Invalid) { client.semaphore("a", 4, take:) } }
    assert_raises(TypeError) { client.semaphore("a", 4, take: "2") }
    assert_raises(Portalock::Invalid) { client.lock("a", take: 2) }
  end

  def test_a_semaphore_is_one_thing_to_its_user
    own = client(prefix: lock_name)
    gpus = own.semaphore("gpu", 2, label: "trainer")
    assert_equal [nil, [], []], own.permits("gpu", timeout: LONG).to_a
    held = Array.new(2) { gpus.locked?(timeout: LONG) ? flunk : gpus.acquire }
    assert gpus.locked?(timeout: LONG) && held.first.locked?(timeout: LONG) && own.locked?("gpu", timeout: LONG)
    waiting = Thread.new { gpus.synchronize(timeout: LONG) { nil } }
    use = eventually { own.permits("gpu", timeout: LONG).then { _1 if _1.waiters.size == 1 } }
    assert_equal [2, [0, 1], "trainer"], [use.total, use.holders.map(&:slot), use.holders.first.label]
    whole, part = own.list
    assert_equal ["gpu", 2, 2, nil, "gpu"], [whole.name, whole.permits, whole.holders, whole.part_of, part.part_of]
    assert_raises(Portalock::Invalid) { own.evict("gpu") }
    held.each(&:release)
    waiting.join
  end

  def test_a_watch_does_not_take_silence_for_nobody
    silent = UNIXSocket.new(server.url.delete_prefix("unix://")) << "SUBSCRIBE #{lock_name}\r\n"
    await_members 1
    reports = []
    client.watch_leader(lock_name) do |leader, error|
      reports << [leader, error.class]
      error ? silent.close : break
    end
    assert_equal [[nil, Portalock::Unclear], [nil, NilClass]], reports
  end

  def test_wrong_arguments_are_refused
    [0, 257, 2**40].each { |permits| assert_raises(Portalock::Invalid) { client.semaphore("a", permits) } }
    [[], { "a" => :both }, ["a\0"]].each { |locks| assert_raises(Portalock::Invalid) { client.lock_set(locks) } }
    assert_raises(Portalock::Invalid) { client.lock_set(["a" * 1025, nil]) }
    assert_raises(TypeError) { client.lock_set("a") }
    assert_raises(ArgumentError) { client.semaphore("a", 1, colour: 1) }
  end

  def test_a_set_is_listed_and_lost_as_a_whole
    own = client(prefix: lock_name)
    set = own.lock_set({ b: :shared, a: :exclusive }, fencing: true, label: "set").acquire
    assert_equal ["a", true], [set.name, set.fencing_token_of(:a).positive?]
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

  # Returns every way to acquire a lock with a block, each as an object that responds to +call+.
  def acquirers(own)
    objects = [own.lock("x"), own.lock_set(%w[x y]), own.semaphore("x", 1), own.semaphore("x", 1).permit]
    methods = objects.product(%i[synchronize acquire try_acquire]).map { |object, name| object.method(name) }
    methods << own.semaphore("x", 1).method(:permit) << ->(&block) { own.lock("x", &block) }
    methods << ->(&block) { own.lock_set(%w[x], &block) } << ->(&block) { own.semaphore("x", 1, &block) }
    methods << ->(&block) { own.campaign("x") { |term| block.call(term.lock) } }
    methods << ->(&block) { Portalock.synchronize("x", &block) }
  end

  def test_every_method_that_acquires_runs_its_block_under_the_lock_and_releases
    Portalock.configure { |config| config.url = server.url }
    own = Portalock.client
    acquirers(own).each do |acquirer|
      held = []
      result = acquirer.call { |lock| (held << lock.held?) && :result }
      assert_equal [[true], acquirer.inspect.include?("try_acquire") || :result], [held, result], acquirer.inspect
      assert_raises(KeyError) { acquirer.call { raise KeyError } }
      eventually(acquirer.inspect) { own.stats.held.zero? }
    end
    own.semaphore("x", 1) { assert_equal(false, own.semaphore("x", 1).try_acquire { flunk }) }
  end

  def test_a_campaign_goes_on_however_the_leader_learns_of_the_loss
    ways = [
      :wait.to_proc, ->(term) { eventually { term.over? } }, ->(term) { eventually { !term.lock.held? } },
      ->(term) { loop { term.lock.verify } }, ->(term) { loop { term.lock.fencing_token } },
      ->(term) { term.lock.release }, ->(_) { raise "the resource refuses the token" }, ->(_) {}
    ] * 3
    result = client.campaign(lock_name, fencing: true) do |term|
      next :resigned if ways.empty?

      server.cut(lock_name)
      ways.shift.call(term)
    end
    assert_equal :resigned, result
  end

  def test_the_loss_of_another_lock_ends_a_campaign_like_any_error
    own = client
    terms = 0
    assert_raises(Portalock::Lost) do
      own.campaign(lock_name) { own.lock("#{lock_name}2") { server.cut("#{lock_name}2") if (terms += 1) == 1 } }
    end
    assert_equal 1, terms
  end

  def test_a_term_ends_whatever_the_callbacks_do_and_when_the_client_is_closed
    own = client
    free = Queue.new
    ends = [-> { server.cut(lock_name) }, -> { server.cut(lock_name) }, -> { own.close }]
    assert_raises(Portalock::Invalid) do
      own.campaign(lock_name) do |term|
        term.lock.on_lost { free.pop }
        leader = Thread.current
        Thread.new { eventually { leader.stop? } && ends.shift.call }
        assert_operator seconds { term.wait(LONG) }, :<, LONG / 2
      end
    end
    assert_empty ends
  ensure
    free.close
  end

  def test_every_release_wakes_the_threads_that_wait_for_the_end_of_the_term
    %i[hold lock].product([:release.to_proc, :release_unused.to_proc, -> { _1.release(confirm: LONG) }]) do |part, way|
      assert_raises(Portalock::NotHeld) do
        client.campaign(lock_name) do |term|
          sleepers = [nil, 3600].map { |timeout| Thread.new { term.wait(timeout) } }
          eventually { sleepers.all?(&:stop?) }
          way.call(term.public_send(part))
          assert_equal([true, true], sleepers.map { |sleeper| sleeper.join(LONG)&.value })
        end
      end
    end
  end

  def test_a_release_that_waits_for_the_server_ends_the_term_at_once
    assert_raises(Portalock::NotHeld) do
      client(stalled.url).campaign(lock_name, **DOUBTFUL) do |term|
        sleeper = Thread.new { term.wait }
        stall
        Thread.new { sleeper.join(LONG).tap { stalled.resume } }.then do |resumer|
          term.hold.release(confirm: 2 * LONG)
          assert resumer.value
        end
      end
    end
  end

  # After the process was stopped for longer than the session timeout, held? is false for one round trip, and then the
  # hold goes on. A leader that has stopped because of that answer must get a new term.
  def test_a_leader_that_has_stopped_at_a_doubt_campaigns_again
    child = ruby(<<~RUBY, server.url, lock_name, server.pid)
      terms = 0
      Portalock::Client.new(ARGV[0]).campaign(ARGV[1], session_timeout: 1) do |term|
        next if (terms += 1) > 1

        Process.kill(:STOP, ARGV[2].to_i, Process.pid)
        held = term.lock.held?
        Process.kill(:CONT, ARGV[2].to_i)
        sleep 0.1 until held || term.lock.held? || term.lock.loss
      end
      puts "terms: \#{terms}"
    RUBY
    Process.wait(child.pid, Process::WUNTRACED)
    sleep 1.2
    Process.kill(:CONT, child.pid)
    assert_match(/^terms: 2$/, child.read)
  ensure
    Process.kill(:CONT, server.pid)
    child&.close
  end

  def test_a_leader_keeps_its_lock_after_a_close_until_it_has_cleaned_up
    own = client
    rival = client.lock(lock_name)
    was_taken = nil
    assert_raises(Portalock::Invalid) do
      own.campaign(lock_name) do |term|
        Thread.new { own.close }.join
        was_taken = term.wait(LONG) && !rival.try_acquire
      end
    end
    assert was_taken
    await_members(0)
  end
end
