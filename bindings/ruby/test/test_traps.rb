# frozen_string_literal: true

require_relative "helper"
require "minitest/mock"

# In a signal handler, each public method either works, or raises and leaves its object usable.
class TrapsTest < PortalockTest
  # For each kind of object, the methods that are only for the gem itself.
  INTERNAL = { portalock: %i[use configuration directory_before_daemon directory_before_daemon=],
               client: %i[pointer register start_pump], lock: %i[waive_period begin_term note_lost_term],
               hold: [], semaphore: [], term: %i[wake over!] }.freeze

  # These methods raise ThreadError. All others have to work, including any that are added later.
  REFUSED = { portalock: %i[synchronize], client: %i[campaign], lock: %i[synchronize acquire try_acquire],
              hold: [], semaphore: %i[synchronize acquire try_acquire], term: %i[wait] }.freeze

  # The calls that need more than the method's name, and a lock's name if the method takes one.
  CALLS = {
    %i[portalock configure] => -> { _1.configure { nil } },
    %i[portalock logger=] => -> { _1.logger = nil },
    %i[portalock synchronize] => -> { _1.synchronize(lock_name) { flunk } },
    %i[client campaign] => -> { _1.campaign(lock_name) { flunk } },
    %i[client lock_set] => -> { _1.lock_set([lock_name]) },
    %i[client semaphore] => -> { _1.semaphore(lock_name, 2) },
    %i[client set_credentials] => -> { _1.set_credentials(user: "default", password: "any") },
    %i[client watch_leader] => -> { _1.watch_leader(lock_name) { break } }
  }.freeze

  INTERNAL.each do |kind, internal|
    type = kind == :portalock ? Portalock.singleton_class : Portalock.const_get(kind.capitalize)
    own = type.public_instance_methods.select { type.instance_method(_1).owner.to_s.include?("Portalock") }
    (own - internal).each do |method|
      refused = REFUSED[kind].include?(method)
      define_method("test_#{kind}_#{method}_#{refused ? "is_refused" : "works"}") do
        send(:"with_#{kind}") do |object|
          attempt = -> { trapped { call(kind, object, method) } }
          refused ? assert_raises(ThreadError, &attempt) : attempt.call
          assert_equal !method.match?(/release|close$/), object.held? if object.respond_to?(:held?)
        end
        assert_usable(closed: method == :close)
      end
    end
  end

  def setup
    super
    @client = client
    @lock = @client.lock(lock_name, fencing: true, timeout: LONG, session_timeout: 60)
  end

  {
    campaign: ["own = client", "own.campaign(name, &:wait)"],
    lock: ["own = client.lock(name)", "own.synchronize(timeout: nil) { sleep }"],
    lock_with_a_period: ["own = client.lock(name, hold_at_least: 60)", "own.acquire(timeout: nil)"],
    set: ["own = client.lock_set([name])", "own.acquire(timeout: nil)"],
    semaphore: ["own = client", "own.semaphore(name, 1).acquire(timeout: nil)"]
  }.each do |what, (make, wait)|
    define_method("test_close_and_exit_end_a_process_that_waits_for_a_#{what}") do
      @lock = @client.semaphore(lock_name, 1).permit if what == :semaphore
      @lock.acquire(timeout: LONG)
      child = ruby(<<~RUBY, server.url, lock_name)
        client, name = Portalock::Client.new(ARGV[0]), ARGV[1]
        #{make}
        trap("TERM") { own.close; exit 3 }
        Thread.new { sleep 0.01 until client.stats.waiting.positive?; Process.kill(:TERM, $$) }
        #{wait}
      RUBY
      assert_equal "", Timeout.timeout(LONG) { child.read }
      assert_equal 3, Process.wait2(child.pid).last.exitstatus
    end
  end

  # At some of these steps, the interrupted code has a mutex that the close needs.
  def test_a_close_at_every_step_of_an_acquire_ends_it
    GC.disable # The trace would also see the steps of a finalizer, during which Ruby runs no signal handler.
    @lock.acquire
    steps = (1..).find do |step|
      mine = client
      lock = mine.lock(lock_name)
      last = false
      trace = TracePoint.new(:return, :b_return) do |point|
        last ||= point.method_id == :wait && step.positive?
        trapped { mine.close } if point.path.include?("lib/portalock/") && (step -= 1).zero?
      end
      assert_raises(Portalock::Cancelled, Portalock::Invalid) do
        trace.enable(target_thread: Thread.current) { lock.acquire(timeout: LONG) }
      end
      eventually { mine.closed? }
      await_members(1)
      last
    end
    assert_operator steps, :>, 20
  ensure
    GC.enable
  end

  def test_an_interrupted_block_keeps_its_lock_until_its_end
    assert_raises(Portalock::Invalid) do
      @lock.synchronize do
        trapped { @client.close }
        refute client.lock(lock_name).try_acquire
      end
    end
    assert_usable(closed: true)
  end

  def test_a_close_wakes_a_leader
    assert_raises(Portalock::Invalid) do
      @client.campaign(lock_name) do |term|
        sleeper = Thread.new { term.wait }
        eventually { sleeper.stop? }
        trapped { @client.close }
        assert sleeper.join(LONG)
      end
    end
  end

  def test_a_release_wakes_a_leader_and_needs_no_thread
    assert_raises(Portalock::NotHeld) do
      @client.campaign(lock_name) do |term|
        sleeper = Thread.new { term.wait }
        eventually { sleeper.stop? }
        Thread.stub(:new, ->(*) { flunk }) { trapped { term.hold.release } }
        assert sleeper.join(LONG)
      end
    end
  end

  # A fiber scheduler may lock a mutex to wake a fiber.
  def test_a_release_works_even_if_the_leader_cannot_be_woken
    assert_raises(Portalock::NotHeld) do
      @client.campaign(lock_name) do |term|
        term.instance_variable_get(:@ended).stub(:broadcast, -> { Mutex.new.lock }) { trapped { term.hold.release } }
      end
    end
  end

  def test_a_release_wakes_a_leader_that_is_about_to_sleep
    assert_raises(Portalock::NotHeld) do
      @client.campaign(lock_name) do |term|
        trace = TracePoint.new(:call) { trapped { term.hold.release } }
        Timeout.timeout(LONG, Minitest::Assertion) { trace.enable(target: term.method(:pause)) { assert term.wait } }
      end
    end
  end

  def test_a_refused_acquire_does_not_compete_with_other_threads
    Thread.new { @lock.acquire }.join
    assert_raises(ThreadError) { trapped { @lock.try_acquire } }
    assert_predicate @lock, :held?
  end

  def test_a_close_without_a_thread_changes_nothing
    @lock.acquire
    Thread.stub(:new, ->(*) { raise ThreadError }) { assert_raises(ThreadError) { trapped { @client.close } } }
    assert_usable(closed: false)
  end

  def test_a_close_needs_no_thread_while_another_thread_runs_the_block
    inside = Queue.new
    worker = Thread.new { assert_raises(Portalock::Invalid) { @lock.synchronize { inside.pop } } }
    eventually { inside.num_waiting == 1 }
    Thread.stub(:new, ->(*) { raise ThreadError }) { trapped { @lock.close } }
    inside.close
    assert worker.join(LONG)
    assert_usable(closed: true)
  end

  def test_refused_credentials_are_not_used_later_in_a_forked_child
    child = fork do
      assert_raises(ThreadError) { trapped { @client.set_credentials(user: "nobody", password: "wrong") } }
      exit!(0) if @client.ping(timeout: LONG)
    ensure
      exit!(1)
    end
    assert_predicate Process.wait2(child).last, :success?
  end

  private

  # Runs the block in a signal handler. Ruby runs the handler inside Process.kill if the main thread calls that.
  def trapped
    ran = false
    before = trap(:USR1) { (ran = true) && yield }
    Process.kill(:USR1, Process.pid)
    assert ran
  ensure
    trap(:USR1, before)
  end

  def call(kind, object, method)
    return instance_exec(object, &CALLS[[kind, method]]) if CALLS.key?([kind, method])

    parameters = object.method(method).parameters
    arguments = parameters.include?(%i[req name]) ? [lock_name] : []
    options = parameters.include?(%i[key timeout]) ? { timeout: LONG } : {}
    object.public_send(method, *arguments, **options)
  end

  def with_portalock
    Portalock.configure { |config| config.url = server.url }
    @clients << Portalock.client
    yield Portalock
    assert Portalock.synchronize(lock_name, timeout: LONG) { true }
  end

  def with_client = yield @client
  def with_lock = yield @lock.acquire
  def with_hold = yield @lock.acquire.hold
  def with_term(&) = @client.campaign(lock_name, &)
  def with_semaphore(&) = assert(@client.semaphore(lock_name, 1).tap(&).synchronize(timeout: LONG) { true })

  def assert_usable(closed:)
    assert_equal closed, @lock.closed?
    @lock.release if @lock.held?
    assert((closed ? client.lock(lock_name) : @lock).synchronize(timeout: LONG) { true })
  end
end
