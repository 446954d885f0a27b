# frozen_string_literal: true

require_relative "helper"

# An interrupt ends a wait at once, and leaves no member on the lock channel.
class InterruptsTest < PortalockTest
  Stop = Class.new(StandardError)

  # Much shorter than any timeout of the library, and much longer than a busy machine needs.
  SOON = 5

  def setup
    super
    @holder = held_elsewhere
    @lock = client.lock(lock_name)
  end

  def interrupted(thread)
    took = seconds do
      yield thread
      begin
        thread.join
      rescue StandardError
        nil # The tests check the error themselves.
      end
    end
    assert_operator took, :<, SOON
    await_members(1)
  end

  def assert_lock_still_works
    @holder.release
    assert @lock.acquire(timeout: LONG).held?
  end

  def test_thread_kill
    interrupted(waiter(@lock), &:kill)
    assert_lock_still_works
  end

  def test_thread_raise
    thread = waiter(@lock)
    interrupted(thread) { thread.raise(Stop) }
    assert_raises(Stop) { thread.value }
    assert_lock_still_works
  end

  def test_timeout
    took = seconds do
      assert_raises(Timeout::Error) { Timeout.timeout(0.1) { @lock.acquire(timeout: nil) } }
    end
    assert_operator took, :<, SOON
    assert_equal 1, server.members(lock_name)
    assert_lock_still_works
  end

  def test_synchronize_can_be_interrupted
    thread = waiter(@lock) { @lock.synchronize(timeout: nil) { flunk } }
    interrupted(thread) { thread.raise(Stop) }
    assert_raises(Stop) { thread.value }
    assert_lock_still_works
  end

  def test_a_killed_block_releases_the_lock
    @holder.release
    thread = Thread.new { @lock.synchronize { sleep } }
    eventually { @lock.held? }
    kill_the_holder(thread)
    refute_predicate @lock, :held?
  end

  def kill_the_holder(thread)
    thread.kill
    assert_operator(seconds { thread.join }, :<, SOON)
    await_members(0)
  end

  def test_a_silent_server_does_not_delay_an_interrupt
    private = RedisServer.new
    lock = client(private.url, connect_timeout: 60).lock("x", unavailable_timeout: 60)
    lock.synchronize { nil }
    Process.kill(:STOP, private.pid)
    thread = Thread.new { lock.acquire(timeout: nil) }
    sleep 0.2
    thread.kill
    assert_operator(seconds { thread.join }, :<, SOON)
  ensure
    Process.kill(:CONT, private.pid)
    private.stop
  end

  def test_verify_and_queries_can_be_interrupted
    private = RedisServer.new
    mine = client(private.url, connect_timeout: 60)
    lock = mine.lock("x", health_check_interval: 0).acquire
    Process.kill(:STOP, private.pid)
    %i[verify holders ping].each do |what|
      wait = -> { (what == :ping ? mine : lock).public_send(what, timeout: 60) }
      thread = Thread.new(&wait)
      sleep 0.1
      thread.kill
      assert_operator(seconds { thread.join }, :<, SOON)
    end
  ensure
    Process.kill(:CONT, private.pid)
    private.stop
  end

  CTRL_C = <<~RUBY
    client = Portalock::Client.new(ARGV[0])
    lock = client.lock(ARGV[1])
    begin
      lock.acquire(timeout: nil)
    rescue Interrupt
      puts "interrupted"
      $stdout.flush
      $stdin.gets # The process goes on, but has left the channel.
      puts lock.acquire(timeout: 20).held?
    end
  RUBY

  def test_ctrl_c
    child = ruby(CTRL_C, server.url, lock_name)
    await_members(2)
    took = seconds do
      Process.kill(:INT, child.pid)
      assert_equal "interrupted\n", child.gets
    end
    assert_operator took, :<, SOON
    await_members(1)
    @holder.release
    child.puts
    assert_equal "true\n", child.read
  ensure
    child&.close
  end

  MANY_CTRL_C = <<~RUBY
    client = Portalock::Client.new(ARGV[0])
    lock = client.lock(ARGV[1])
    random = Random.new
    200.times do
      begun = Queue.new
      other = Thread.new { begun.pop; sleep(random.rand * 0.004); Process.kill(:INT, Process.pid) }
      begun << true
      begin
        lock.acquire(timeout: nil)
      rescue Interrupt
        print "."
      end
      other.join
    rescue Interrupt
      print "," # The signal came after the acquire.
      other.join
    ensure
      lock.release if lock.held?
    end
    puts
    $stdout.flush
    $stdin.gets
  RUBY

  # Thread.handle_interrupt does not hold back a signal's default action. The signal comes at any moment of an acquire,
  # of a held lock and of a free one.
  def test_ctrl_c_at_any_moment_of_an_acquire
    [1, 0].each do |others|
      child = ruby(MANY_CTRL_C, server.url, lock_name)
      assert_match(/\A[.,]{200}\n\z/, child.gets)
      await_members(others)
      child.puts
      child.close
      @holder.release if @holder.held?
    end
  end

  def test_ctrl_c_ends_a_program_without_a_rescue
    child = ruby("Portalock::Client.new(ARGV[0]).lock(ARGV[1]).acquire(timeout: nil)", server.url, lock_name)
    await_members(2)
    Process.kill(:INT, child.pid)
    assert_operator(seconds { child.read }, :<, SOON)
    child.close
    assert_equal Signal.list["INT"], $?.termsig
    await_members(1)
  end

  def test_other_threads_run_while_one_waits
    thread = waiter(@lock)
    count = 0
    until_then = now + 0.2
    count += 1 while now < until_then
    assert_operator count, :>, 1000
    assert_predicate thread, :alive?
    assert_equal "sleep", thread.status
    thread.kill.join
  end

  def test_deferred_interrupts_do_not_end_a_wait
    thread = waiter(@lock) do
      Thread.handle_interrupt(Stop => :never) { @lock.acquire(timeout: nil) }
      flunk
    end
    thread.raise(Stop)
    assert_nil thread.join(0.2)
    @holder.release
    assert_raises(Stop) { thread.value }
    assert_predicate @lock, :held?
  end

  # The interrupt may come while the lock is being granted or released.
  def test_an_interrupt_at_any_moment_leaves_no_held_lock
    @holder.release
    random = Random.new
    locks = Array.new(4) { client.lock(lock_name) }
    inside = 0
    400.times do |round|
      lock = locks[round % 4]
      entered = false
      body = proc { inside += 1 }
      acquire = -> { hold(lock) { entered = true } }
      thread = Thread.new { round % 3 == 0 ? lock.synchronize(timeout: nil, &body) : acquire.call }
      thread.report_on_exception = false
      sleep(random.rand * 0.003)
      round.even? ? thread.kill : thread.raise(Stop)
      thread.join rescue nil # rubocop:disable Style/RescueModifier
      assert_equal entered, lock.held?
      lock.release if entered
    end
    assert_operator inside, :>, 0
    await_members(0)
    locks.each { |lock| lock.synchronize(timeout: LONG) { nil } }
  end

  # Interrupts can end the wait, but not the code after it.
  def hold(lock)
    Thread.handle_interrupt(Object => :on_blocking) do
      lock.acquire(timeout: nil)
      yield
    end
  end

  def test_signal_handlers_can_release_and_cancel
    told = Queue.new
    other = client.lock("#{lock_name}-other").acquire
    before = trap(:USR1) { told << [@lock.cancel.held?, other.release.held?, other.loss] }
    thread = waiter(@lock)
    Process.kill(:USR1, Process.pid)
    assert_equal [false, false, nil], told.pop
    assert_raises(Portalock::Cancelled) { thread.value }
  ensure
    trap(:USR1, before || "DEFAULT")
  end

  def test_a_signal_handler_cannot_release_the_block_of_another_thread
    told = Queue.new
    other = client.lock("#{lock_name}-other")
    thread = Thread.new { other.synchronize { sleep } }
    eventually { other.held? }
    before = trap(:USR1) { told << assert_raises(Portalock::NotHeld) { other.release } }
    Process.kill(:USR1, Process.pid)
    assert told.pop && other.verify
  ensure
    thread&.kill&.join
    trap(:USR1, before || "DEFAULT")
  end

  def test_an_interrupt_at_every_step_of_a_release_that_waits_leaves_the_lock_usable
    @holder.release
    steps = (1..).find do |step|
      trace = TracePoint.new(:line, :return) do |point|
        Thread.current.raise(Stop) if point.path.include?("lib/portalock/") && (step -= 1).zero?
      end
      @lock.acquire(timeout: LONG)
      trace.enable(target_thread: Thread.current) { @lock.release(confirm: LONG) }
    rescue Stop
      @lock.release if @lock.held?
      false
    end
    assert_operator steps, :>, 30
    await_members(0)
  end

  # Ruby kills the thread that fetches events at exit, and runs the last finalizers after that.
  LAST_RELEASES = {
    at_exit: "at_exit(&release)",
    in_a_signal_handler: "trap(:USR1, &release); Process.kill(:USR1, $$); sleep 0.01 while lock.held?",
    in_a_finalizer: "100.times { ObjectSpace.define_finalizer(+'', release) }; Array.new(99) while lock.held?",
    in_a_killed_thread: "t = Thread.new { begin; sleep; ensure; release.call; end }; Thread.pass until t.stop?"
  }.freeze

  LAST_RELEASES.each do |place, code|
    define_method("test_a_release_#{place}_waits_for_a_stalled_server") do
      child = ruby(<<~RUBY, stalled.url)
        lock = Portalock::Client.new(ARGV[0]).lock("x", **#{DOUBTFUL}).acquire(timeout: #{LONG})
        release = proc { $stdout.syswrite("releases\\n") && lock.release && $stdout.syswrite("done") if lock.held? }
        $stdout.syswrite("holds\\n") && $stdin.gets
        #{code}
      RUBY
      assert_equal "holds\n", child.gets
      stall
      child.puts
      assert_equal "releases\n", child.gets
      refute child.wait_readable(0.2)
      stalled.resume
      assert_equal "done", Timeout.timeout(LONG) { child.read }
    ensure
      Process.kill(:KILL, child.pid) && child.close if child
    end
  end

  def test_a_signal_handler_can_wait_for_the_server
    told = Queue.new
    lock = client.lock("#{lock_name}-other", unavailable_timeout: 0.2).acquire
    sleep 0.2
    before = trap(:USR1) { told << lock.release.held? }
    Process.kill(:USR1, Process.pid)
    assert_equal false, told.pop
    assert_equal 0, server.members(lock.name)
  ensure
    trap(:USR1, before || "DEFAULT")
  end
end
