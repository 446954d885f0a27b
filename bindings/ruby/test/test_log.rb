# frozen_string_literal: true

require_relative "helper"
require "logger"
require "stringio"

# The log of the library.
class LogTest < PortalockTest
  WITHOUT_A_SERVER = <<~RUBY
    Portalock.logger = nil if ARGV[0] == "nil"
    client = Portalock::Client.new("unix:///nonexistent/socket")
    %w[a b].each { |name| client.lock(name, timeout: 0.1) { nil } rescue nil }
  RUBY

  def teardown
    Portalock.logger = nil
    super
  end

  def logged(level)
    StringIO.new.tap { |text| Portalock.logger = Logger.new(text, level:) }.string
  end

  def test_without_a_logger_warnings_go_to_standard_error_once
    wanted = { "" => [1, 0], "off" => [0, 0], "nil" => [0, 0], "warn" => [2, 0], "debug" => [2, 2] }
    children = wanted.keys.map do |setting|
      ENV["PORTALOCK_LOG"] = setting
      ruby(WITHOUT_A_SERVER, setting)
    end
    counts = children.map(&:read).map { |said| [said.scan(/^portalock: warn: /).size, said.scan("state=failed").size] }
    assert_equal wanted.values, counts
  ensure
    ENV.delete("PORTALOCK_LOG")
    children&.each(&:close)
  end

  def test_the_thread_ends_with_the_last_client_and_writes_all_lines
    said = ruby(<<~RUBY, server.url).then { |child| child.read.tap { child.close } }
      require "logger"
      Portalock.logger = Logger.new($stdout, formatter: ->(*, line) { line[/ (acquired|released)/].to_s })
      join_all = -> { (Thread.list - [Thread.current]).all? { _1.join(#{LONG}) } or abort "it hangs" }
      2.times do
        first, last = Array.new(2) { Portalock::Client.new(ARGV[0]) }
        first.close
        last.lock("joined") { nil }
        last.close
        join_all.call
      end
      Portalock::Client.new("nonsense") rescue join_all.call
      Thread.new { Portalock::Client.new(ARGV[0]) && nil }.join
      3.times { GC.start }
      join_all.call
    RUBY
    assert_equal " acquired released" * 2, said
  end

  def test_a_candidate_without_a_server_says_so
    own = RedisServer.new.tap(&:kill)
    text = logged(:warn)
    candidate = Thread.new { client(own.url).campaign("the boss") { :led } }
    eventually { text.match?(/WARN.*keeps trying.* channel="the boss" .*state=waiting/) }
    own.start
    assert_equal :led, candidate.value
    refute_match(/acquired/, text)
  ensure
    own&.stop
  end

  def test_a_forked_child_logs_its_own_lines
    mine = client
    IO.pipe do |reader, writer|
      Portalock.logger = Logger.new(writer, level: :info, formatter: ->(*, line) { "#{Process.pid} #{line}\n" })
      child = fork { mine.lock("child") { sleep } }
      line = Timeout.timeout(LONG) { reader.each_line.find { _1.include?("channel=child") } }
      assert_match(/\A#{child} portalock: acquired /, line)
    ensure
      Process.kill(:KILL, child) && Process.wait(child) if child
    end
  end

  def test_a_logger_that_blocks_or_fails_delays_no_lock
    lines = Queue.new
    free = Queue.new
    Portalock.logger = Logger.new(StringIO.new, formatter: ->(*, line) { (lines << line) && free.pop.fail })
    lock = client.lock(lock_name).acquire
    server.cut(lock_name)
    eventually { lock.loss }
    free.close
    eventually { !lines.empty? && lines.pop.include?("the lock is lost") }
  end
end
