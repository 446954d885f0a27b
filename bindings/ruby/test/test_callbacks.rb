# frozen_string_literal: true

require_relative "helper"
require "minitest/mock"

# Each loss reaches its callback, whatever has happened to the thread that runs the callbacks.
class CallbacksTest < PortalockTest
  # The gem fails when it tries to print this error.
  class Unprintable < StandardError
    def full_message(*) = raise(IOError)
  end

  ENDINGS = {
    raises_an_exception: -> { raise NoMemoryError },
    raises_an_unprintable_error: -> { raise Unprintable },
    throws: -> { throw :away },
    exits_its_thread: -> { Thread.exit },
    is_killed: -> { Thread.new(Thread.current, &:kill) && sleep }
  }.freeze

  def setup
    super
    @client = client
    @told = []
    @go_on = Queue.new
  end

  ENDINGS.to_a.product(%i[open closed]).each do |(what, ending), state|
    define_method("test_callbacks_run_in_order_after_one_that_#{what}_while_the_client_is_#{state}") do
      capture_io do
        3.times { |number| lose(held(number) { @go_on.pop || ending.call }) }
        lose(held(3))
        assert_told [0]
        @client.close if state == :closed
        @go_on.close
        assert_told [0, 1, 2, 3]
      end
    end
  end

  def test_a_callback_runs_after_a_slow_one_that_has_outlived_the_event_thread
    before = Thread.list
    lose(held(0) { @go_on.pop })
    (Thread.list - before).find { |thread| thread.name == "portalock events" }.kill.join
    lose(held(1))
    @go_on.close
    assert_told [0, 1]
  end

  %i[open closed].each do |state|
    define_method("test_a_loss_is_reported_once_a_thread_can_start_while_the_client_is_#{state}") do
      locks = [held(0), held(1)]
      terms = []
      leader = Thread.new { @client.campaign(lock_name) { |term| term.wait if terms.push(term).one? } }
      eventually { terms.any? }
      Thread.stub(:new, ->(*) { raise ThreadError, "can't create Thread" }) do
        locks.each { |lock| lose(lock) }
        server.cut(lock_name)
        assert leader.join(LONG)
        @client.close if state == :closed
        assert_empty @told
      end
      assert_told [0, 1]
    end
  end

  def test_exit_in_a_callback_reaches_the_main_thread_once_and_the_next_callback_runs
    assert_one_clean_exit("exit 3", "exit 4")
    assert_one_clean_exit("exit 3", "Thread.abort_on_exception = true; raise Interrupt")
    assert_one_clean_exit("exit 3", "Thread.abort_on_exception = true; def Warning.warn(*) = raise; raise")
  end

  def test_a_callback_can_exit_after_one_whose_exception_has_not_reached_the_main_thread
    assert_one_clean_exit("raise NoMemoryError", "exit 3")
  end

  def test_only_one_callback_exits_after_one_that_has_ended_its_thread
    assert_one_clean_exit("Thread.exit", "exit 3", "exit 4")
  end

  def test_a_new_loss_can_exit_again_after_the_program_has_rescued_an_exit
    child = ruby(<<~RUBY)
      Portalock.logger = nil
      client = Portalock::Client.new("memory://exit")
      [3, 4, 5].each do |status|
        lock = client.lock(status.to_s, hold_at_most: 0.1).on_lost { exit status }
        lock.acquire
        sleep
      rescue SystemExit => e
        print e.status
      end
    RUBY
    assert_equal "345", Timeout.timeout(LONG) { child.read }
  end

  private

  # Each ending is the last statement of one callback. The first runs only when all the others are queued.
  def assert_one_clean_exit(first_ending, *later_endings)
    child = ruby(<<~RUBY)
      Thread.report_on_exception = false
      Portalock.logger = nil
      client = Portalock::Client.new("memory://exit")
      endings = #{later_endings.inspect}
      first, *later, last = Array.new(endings.size + 2) { |number| client.lock(number.to_s, hold_at_most: 0.1) }
      told = Queue.new
      first.on_lost do
        # The loss of the last lock shows that the callbacks of the others are queued.
        [*later, last].each { |lock| lock.acquire; sleep 0.01 until lock.loss }
        #{first_ending}
      end
      later.zip(endings) { |lock, ending| lock.on_lost { told << true; eval(ending) } }
      at_exit { later.each { told.pop }; sleep 0.3; print "told and cleaned up" }
      first.acquire
      sleep
    RUBY
    assert_equal "told and cleaned up", Timeout.timeout(LONG) { child.read }
    assert_equal 3, Process.wait2(child.pid).last.exitstatus
  end

  # Returns a held lock whose callback records this number, and then yields.
  def held(number)
    lock = @client.lock("#{lock_name}-#{number}", session_timeout: 60)
    lock.on_lost do
      @told << number
      yield if block_given?
    end
    lock.acquire(timeout: LONG)
  end

  def lose(lock)
    assert_equal 1, server.cut(lock.name)
    eventually("the loss") { lock.loss }
  end

  def assert_told(numbers)
    eventually("#{numbers.size} callbacks") { @told.size >= numbers.size }
    assert_equal numbers, @told
  end
end
