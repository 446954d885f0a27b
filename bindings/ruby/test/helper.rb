# frozen_string_literal: true

$LOAD_PATH.unshift(File.expand_path("../lib", __dir__))

# The plugin of Rails takes time to load.
ENV["MT_NO_PLUGINS"] = "1"

require "fileutils"
require "minitest/autorun"
require "portalock"
require "rbconfig"
require "socket"
require "timeout"
require "tmpdir"

# Put before a command, this kills it when this process dies. Empty without setpriv.
DIE_WITH_PARENT = system("command -v setpriv >/dev/null") ? %w[setpriv --pdeathsig KILL].freeze : [].freeze

# A private redis-server on a unix socket.
class RedisServer
  attr_reader :url, :pid

  def self.shared
    @shared ||= new.tap { |server| at_exit_of_this_process { server.stop } }
  end

  # Only in this process: the tests fork, and a child must not stop the server.
  def self.at_exit_of_this_process
    pid = Process.pid
    Minitest.after_run { yield if Process.pid == pid }
  end

  def initialize(*settings)
    @dir = Dir.mktmpdir("portalock-ruby")
    @socket = File.join(@dir, "redis.sock")
    @url = "unix://#{@socket}"
    @settings = settings
    start
  end

  def start
    program = ENV.fetch("PORTALOCK_SERVER", "redis-server")
    @pid = spawn(*DIE_WITH_PARENT, program, "--port", "0", "--unixsocket", @socket, "--save", "",
                 "--dir", @dir, *@settings, out: File::NULL, err: File::NULL)
    deadline = Time.now + 10
    until answers?
      if Time.now > deadline
        kill
        raise "no redis-server could be started"
      end
      sleep 0.01
    end
  end

  def kill
    Process.kill(:KILL, @pid)
    Process.wait(@pid)
    FileUtils.rm_f(@socket)
  end

  def stop
    kill
    FileUtils.rm_rf(@dir)
  end

  # Stops the server, and waits until it stands still.
  def stall
    Process.kill(:STOP, @pid)
    Process.wait(@pid, Process::WUNTRACED)
  end

  def resume = Process.kill(:CONT, @pid)

  # Runs one command. Errors of the server are returned as strings.
  def run(*words)
    UNIXSocket.open(@socket) do |io|
      io << "*#{words.size}\r\n" << words.map { |w| "$#{w.to_s.bytesize}\r\n#{w}\r\n" }.join
      read(io)
    end
  end

  # The number of members of a lock and of waiters in its line.
  def members(name)
    run("PUBSUB", "NUMSUB", name, format("%s-%032x", name, 1)).grep(Integer).sum
  end

  # Ends the connections of all members of a lock, and returns their number.
  def cut(name)
    lines = run("CLIENT", "LIST").lines.select do |line|
      shared = line[/ name=portalock-(\h{32}) /, 1]
      shared ? run("PUBSUB", "NUMSUB", "#{name}-#{shared}").last.positive? : line.include?(" name=#{name}-lock-")
    end
    lines.each { |line| run("CLIENT", "KILL", "ID", line[/\bid=(\d+)/, 1]) }
    lines.size
  end

  private

  def answers?
    run("PING").is_a?(String) # An error about a missing password is an answer, too.
  rescue SystemCallError
    false
  end

  def read(io)
    kind, rest = io.gets.chomp.then { |line| [line[0], line[1..]] }
    case kind
    when "$" then rest == "-1" ? nil : io.read(rest.to_i + 2)[0..-3]
    when "*" then Array.new(rest.to_i) { read(io) }
    when ":" then rest.to_i
    else rest
    end
  end
end

# Helpers for all tests of the gem.
class PortalockTest < Minitest::Test
  ROOT = File.expand_path("../../..", __dir__)
  GEM = File.expand_path("..", __dir__)

  # Longer than any working step takes on a busy machine.
  LONG = 20

  def setup
    @clients = []
  end

  def teardown
    @clients.each(&:close)
    @stalled&.stop
  end

  def server
    RedisServer.shared
  end

  def client(url = server.url, **options)
    Portalock::Client.new(url, **options).tap { |made| @clients << made }
  end

  # Another name for each test.
  def lock_name
    "#{self.class}-#{name}"
  end

  # A lock that another client holds. The reference keeps the garbage collector from releasing it.
  def held_elsewhere(**options)
    client.lock(lock_name, **options).acquire.tap { |lock| (@holders ||= []) << lock }
  end

  # With these options a release asks the server after 0.1 s of silence, and a stall loses no lock.
  DOUBTFUL = { unavailable_timeout: 0.2, session_timeout: 60 }.freeze

  # A server of this test alone, for {#stall}.
  def stalled = (@stalled ||= RedisServer.new)

  def doubtful_lock = client(stalled.url).lock(lock_name, timeout: LONG, **DOUBTFUL)

  def stall
    stalled.stall
    sleep 0.15
  end

  def await_pending_release(lock)
    eventually("a pending release") { lock.instance_variable_get(:@inbox).releaser.pending? }
  end

  def eventually(what = "it", seconds: LONG)
    begun = now
    until (value = yield)
      waited = now - begun
      flunk("#{what} did not come true") if waited > seconds
      # Many checks open a connection or read a journal, so a long wait has longer pauses.
      sleep((waited / 16).clamp(0.005, 0.05))
    end
    value
  end

  def await_members(count, of: lock_name)
    eventually("#{count} members") { server.members(of) == count }
  end

  def now
    Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end

  def seconds
    begun = now
    yield
    now - begun
  end

  # A thread that waits for the lock.
  def waiter(lock, **options, &block)
    before = server.members(lock.name)
    thread = Thread.new { block ? block.call(lock) : lock.acquire(timeout: nil, **options) }
    thread.report_on_exception = false
    await_members(before + 1, of: lock.name)
    thread
  end

  # Two threads wait for the mutex, and the first is killed just after an unlock has woken it.
  def assert_passes_wake_up_on(mutex)
    first, second = mutex.synchronize do
      Array.new(2) { Thread.new { mutex.synchronize { nil } }.tap { |thread| eventually { thread.stop? } } }
    end
    first.kill
    assert second.join(LONG)
  end

  # A process that runs this Ruby code with the gem loaded.
  def ruby(code, *arguments)
    popen("-r", "portalock", "-e", code, *arguments)
  end

  def popen(*arguments)
    command = [*DIE_WITH_PARENT, RbConfig.ruby, "-W", "-I", File.join(GEM, "lib"), *arguments.map(&:to_s)]
    IO.popen(command, "r+", err: %i[child out])
  end
end
