# frozen_string_literal: true

require_relative "helper"

# Workers whose job limits have no URL, and so fall back to port 6379 on localhost. No test takes a lock, so nothing
# connects to that port.
class JobServerTest < PortalockTest
  WARNING = /job limits use the default server/
  LIMIT = "Class.new { include Sidekiq::Worker }.portalock_limit"
  PRELUDE = <<~RUBY
    $stdout.sync = true
    %w[PORTALOCK_URL PORTALOCK_LOG REDIS_URL REDIS_PROVIDER].each { |name| ENV.delete(name) }
    require "logger"
    require "sidekiq/cli"
    require "portalock/sidekiq"
    Portalock.logger = Logger.new($stdout, level: :warn)
  RUBY

  def setup
    super
    port = TCPServer.open("127.0.0.1", 0) { |socket| socket.addr[1] }
    @queue = RedisServer.new("--port", port.to_s, "--bind", "127.0.0.1", "--requirepass", "hunter2")
    @url = "redis://:hunter2@127.0.0.1:#{port}"
  end

  def teardown
    @queue.stop
    super
  end

  def output_of(code, *arguments)
    process = ruby("$VERBOSE = nil\n#{PRELUDE}#{code}", *arguments)
    Timeout.timeout(120) { process.read }
  ensure
    process&.close
  end

  # Starts a real worker after running +application+. The worker runs one job, which evaluates +job+, and then exits.
  def worker_output(application, job: "")
    output = output_of(<<~RUBY, @url)
      Sidekiq.configure_server { |config| config.redis = { url: ARGV[0] } }
      def at_startup(&) = Sidekiq.configure_server { |config| config.on(:startup, &) }
      #{application}
      class Last
        include Sidekiq::Worker
        def perform
          puts "the job runs"
          #{job}
          exit!
        end
      end
      at_startup { Last.perform_async }
      Sidekiq::CLI.instance.tap { |cli| cli.parse(["-r", "#{GEM}/lib/portalock.rb", "-c", "1"]) }.run
    RUBY
    assert_includes output, "the job runs"
    output
  end

  def test_a_worker_warns_once_before_its_first_job_and_shows_no_password
    output = worker_output(LIMIT, job: "Portalock.client; #{LIMIT}")
    assert_equal 1, output.scan(WARNING).size, output
    assert_match(/#{WARNING}.*PORTALOCK_URL.*the job runs/m, output)
    refute_includes output, "hunter2"
  end

  def test_a_worker_warns_as_soon_as_a_startup_hook_makes_the_default_client
    assert_match(/#{WARNING}.*made/m, worker_output("#{LIMIT}; at_startup { Portalock.client; puts :made }"))
  end

  def test_a_worker_without_limits_warns_only_when_it_loads_a_class_with_a_limit
    assert_match(/the job runs.*#{WARNING}/m, worker_output("", job: LIMIT))
  end

  def test_a_worker_does_not_warn_if_its_limits_have_a_url
    ['ENV["PORTALOCK_URL"] = ARGV[0]', 'ENV["REDIS_URL"] = ARGV[0]',
     'at_startup { Portalock.configure { _1.url = "redis://127.0.0.1:6379" } }'].each do |setting|
      refute_match WARNING, worker_output("#{LIMIT}; #{setting}")
    end
  end

  def test_a_fault_in_the_check_does_not_stop_the_worker
    fault = "def (Portalock::ServerCheck).default_server?(_) = raise(NoMethodError, ARGV[0])"
    output = worker_output("#{LIMIT}; #{fault}")
    refute_match WARNING, output
    refute_includes output, "hunter2"
  end

  # Returns whether a worker with these settings for Sidekiq's Redis would warn. No server has these addresses, so this
  # runs only the check, in a process that cannot connect.
  def warns_with?(settings)
    output = output_of(<<~RUBY)
      [Socket, TCPSocket, UNIXSocket].product(%i[new open tcp getaddrinfo]) do |sockets, name|
        sockets.define_singleton_method(name) { |*| abort "the check tries to connect" }
      end
      #{LIMIT}
      Sidekiq.configure_server do |config|
        config.redis = #{settings}
        Portalock::ServerCheck.start(config)
      end
      Portalock::ServerCheck.verify
      puts "checked"
    RUBY
    assert_includes output, "checked"
    output.match?(WARNING)
  end

  def test_a_worker_does_not_warn_if_sidekiq_may_use_the_same_server
    [{}, { url: "redis://LocalHost/2" }, { url: "redis://[::1]:6379" }, { host: "127.0.0.1" },
     { path: "/nonexistent/redis.sock" }].each { |settings| refute warns_with?(settings), settings }
  end

  def test_a_worker_warns_if_sidekiq_uses_another_host_or_sentinels
    [{ url: "rediss://queue.invalid:6379" }, { host: "localhost.invalid" },
     { url: "redis://main", name: "main", sentinels: [{ host: "sentinel.invalid", port: 26_379 }] }]
      .each { |settings| assert warns_with?(settings), settings }
  end
end
