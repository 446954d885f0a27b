# frozen_string_literal: true

# Runs the judge's programs with the gem. The arguments are the server's URL and the file with the programs.
# tests/programs/judge describes that file, and the history that this prints.

require "portalock"

# Only the main thread prints the history. If all did, one could wait for Ruby's lock on the output for longer than its
# hold's time limit.
HISTORY = Thread::Queue.new

# One acquire, and then its hold.
class Step
  # What another thread raises to end an acquire.
  class Cancel < StandardError; end

  attr_reader :pause, :ending

  def initialize(words, locks)
    @id, pause, object, @mode, @wait, time, @style, @connection, work, @ending = words
    @pause, @time, @work = [pause, time, work].map { |milliseconds| Integer(milliseconds) / 1000.0 }
    @time = nil if @wait == "forever"
    @lock = locks.fetch(object)
    @hold = nil
    @is_released = false
  end

  def acquire
    record("asks")
    status = @wait == "cancel" ? cancellable { call(nil) } : status_of { call(@time) }
    record("answer", status)
    return false unless status == "ok"

    @hold = unless_closed { @lock.hold } if @style == "handle"
    record_state
    true
  end

  def cut? = @connection == "cut"

  def cut_connection
    record("cuts")
    sleep 0.002 while (@hold || @lock).held?
    record("cut")
  end

  def work_and_release
    sleep @work
    record_state
    record("releases")
    record("released", status_of { @ending == "close" ? @lock.close : (@hold || @lock).release })
    @is_released = true
  end

  def use_stale_handle
    return unless @hold && @is_released

    record_token
    record("again", status_of { @hold.release })
  end

  def record(event, value = nil)
    HISTORY << "#{@id} #{Process.clock_gettime(Process::CLOCK_MONOTONIC, :microsecond)} #{event} #{value}"
  end

  private

  def status_of
    yield
    "ok"
  rescue Portalock::Error => e
    e.status.to_s
  rescue Cancel
    "cancelled"
  end

  # A former holder may close the object at any time during this step's hold.
  def unless_closed
    yield
  rescue Portalock::Error
    raise unless @lock.closed?
  end

  def call(timeout) = @lock.acquire(timeout:, shared: @mode == "read")

  # The cancel may come only while the acquire waits. One that is too late is dropped.
  def cancellable(&acquire)
    Thread.handle_interrupt(Cancel => :never) do
      timer = Thread.new(Thread.current) { |waiter| sleep(@time) && waiter.raise(Cancel) }
      status_of { Thread.handle_interrupt(Cancel => :on_blocking) { acquire.call } }
    ensure
      timer.kill.join
      status_of { Thread.handle_interrupt(Cancel => :immediate) { Thread.pass } }
    end
  end

  def record_token
    record("token", unless_closed { @hold.fencing_token } || 0)
  rescue Portalock::NotHeld
    record("token", 0)
  end

  def record_state
    record_token if @hold
    record("held", (@hold || @lock).held?)
  end
end

# Threads that share one lock object, and a rival.
class Program
  def initialize(url, words)
    own_url, name, limit, grace, fails_when_locked, shares_connection = words
    options = { session_timeout: 60, grace: Integer(grace) / 1000.0, fencing: true }
    client = Portalock::Client.new(own_url, shared_connection: shares_connection == "1")
    own = client.lock(name, **options, hold_at_most: Integer(limit) / 1000.0,
                                       fail_when_locked: fails_when_locked == "1")
    @locks = { "own" => own, "rival" => Portalock::Client.new(url).lock(name, **options) }
    @threads = []
    @callback = nil
    @callback_began = Thread::Queue.new
    @callback_ended = Thread::Queue.new
    own.on_lost { on_lost }
  end

  def add_thread(kind)
    @threads << []
    @callback = @threads.last if kind == "callback"
  end

  def add_step(words) = @threads.last << Step.new(words, @locks)

  def run
    (@threads[...-1] - [@callback]).map { |steps| Thread.new { play(steps) } }.each(&:join)
    @callback_ended.pop if @callback
    play(@threads.last)
  end

  private

  def on_lost
    @threads.first.first.record("lost")
    return if @callback_began.closed?

    @callback_began.close
    play(@callback) if @callback
    @callback_ended.close
  end

  def play(steps)
    previous = nil
    remainders = steps.filter_map do |step|
      sleep step.pause
      next unless step.acquire

      previous&.use_stale_handle
      previous = step
      use_hold(step)
    end
    remainders.each(&:call)
  end

  # Returns what is left to do after the thread's last step, if anything.
  def use_hold(step)
    if step.cut?
      step.cut_connection
      @callback_began.pop if step.ending == "close"
    end
    return Thread.new { step.work_and_release }.method(:join) if step.ending == "hand"
    return step.method(:work_and_release) if step.ending == "nest"

    step.work_and_release unless step.ending == "forget"
    nil
  end
end

$stdout.sync = true
url, file = ARGV
programs = []
File.foreach(file) do |line|
  kind, *words = line.split
  case kind
  when "program" then programs << Program.new(url, words)
  when "step" then programs.last.add_step(words)
  else programs.last.add_thread(kind)
  end
end
runner = Thread.new do
  programs.map { |program| Thread.new { program.run } }.each(&:join)
  HISTORY << "done"
  $stdin.read
ensure
  HISTORY << nil
end
while (event = HISTORY.pop)
  puts event
end
runner.join
