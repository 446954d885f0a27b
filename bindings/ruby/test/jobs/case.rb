# frozen_string_literal: true

require_relative "../helper"

# Real workers of Sidekiq in a Rails application, in several processes. Each test runs a job of Active Job and a plain
# one side by side. Each worker has a queue of its own, so the test decides where a job runs.
class JobsCase < PortalockTest
  KINDS = %w[RailsJob PlainJob].freeze
  SCRIPT = "application.rb"

  # The process of a test application. {#run} evaluates one line of Ruby in it, and returns the result as text.
  class Application
    attr_reader :dir

    def initialize(url, script)
      @dir = Dir.mktmpdir("portalock-jobs")
      # Some keys are not ASCII, and most containers have no locale.
      command = [*DIE_WITH_PARENT, RbConfig.ruby, "-EUTF-8", "-I", "#{PortalockTest::GEM}/lib", "#{__dir__}/#{script}"]
      env = { "REDIS_URL" => url, "PORTALOCK_URL" => nil }
      @io = IO.popen(env, command, "r+:UTF-8", chdir: @dir, err: %i[child out])
      Minitest.after_run { @io.close || FileUtils.rm_rf(@dir) }
    end

    def run(code)
      @io.puts(code)
      said = +""
      Timeout.timeout(120) { said << (@io.gets || raise(said)) until said.match?(/^=> /) }
      said[/^=> (.*)/, 1]
    end
  end

  def self.application = (@application ||= Application.new(RedisServer.shared.url, self::SCRIPT))

  def application = self.class.application

  def path(name) = File.join(application.dir, name)

  def setup
    super
    @workers = {}
    FileUtils.rm_f(Dir[path("*Job-*"), path("open")])
    %w[journal rails.log].each { |name| File.write(path(name), "") }
    server.run("FLUSHALL")
  end

  def teardown
    @workers.keys.each { |queue| kill(queue) } # rubocop:disable Style/HashEachMethods
    super
  end

  # Returns a queue name that only this test uses. A worker of the previous test may still be dying, and would swallow a
  # job from a queue with the same name.
  def own(queue) = "#{queue}-#{name}"

  # Starts a Sidekiq worker. Without a +url+, the worker finds the lock server in REDIS_URL.
  def worker(name, url = nil, queue: name, **env)
    env = { PORTALOCK_URL: url, **env }.to_h { |key, value| [key.to_s, value&.to_s] }
    @workers[name] = application.run("worker(#{own(queue).inspect}, #{env})").to_i
  end

  def signal(name, signal) = Process.kill(signal, @workers.fetch(name))

  def kill(name)
    Process.kill(:KILL, @workers.delete(name))
  rescue Errno::ESRCH
    nil # The worker has exited already.
  end

  def enqueue(limit, queue, *ids, key: name)
    jobs = ids.product(KINDS).map { |id, kind| ["#{limit}#{kind}", own(queue), key, "#{kind}-#{id}"] }
    application.run("#{jobs}.each { enqueue(*_1) }.size")
  end

  # Lets all jobs end as soon as they have begun.
  def open_all = FileUtils.touch(path("open"))

  # Waits until this many jobs are in Sidekiq's retry set, and makes them due at once.
  def retry_all(count)
    eventually("#{count} to retry") { server.run("ZCARD", "retry") == count }
    server.run("ZRANGE", "retry", 0, -1).each { |job| server.run("ZADD", "retry", "XX", 0, job) }
  end

  # Waits until the block returns +goal+. The time limit begins anew at each step towards it, because a busy machine
  # needs long for hundreds of jobs.
  def await_count(goal, what)
    reached = -1
    until reached == goal
      reached = eventually("#{goal} #{what} (#{reached} so far)") do
        count = yield
        count if count.between?(reached + 1, goal)
      end
    end
  end

  def await_parked(count) = await_count(count * KINDS.size, "parked") { server.run("ZCARD", "schedule") }

  def await_ends(count) = KINDS.each { |kind| await_count(count, "ends of #{kind}") { ids("ends", kind).size } }

  # Waits until the keys for parked jobs are gone. Ignores the counter of sequence numbers, which stays, and the keys
  # that expire later: the receipts of requests, and the sequence numbers of interrupted jobs.
  def await_no_lines = eventually("no lines") { server.run("KEYS", "portalock:*").grep_v(/:turn|:receipts/).empty? }

  def ids(verb, kind) = journal.filter_map { |its, id| id[/\A#{kind}-(\d+)/, 1]&.to_i if its == verb }

  def touch(id) = KINDS.each { |kind| FileUtils.touch(path("#{kind}-#{id}")) }

  def journal = File.readlines(path("journal"), encoding: "UTF-8").map(&:split)

  def lines(verb, id) = journal.select { |line| line[0] == verb && line[1].end_with?("-#{id}") }

  def await(verb, id, times: 1)
    eventually("#{verb} #{id}") { KINDS.all? { |kind| lines(verb, id).count { _1[1].start_with?(kind) } >= times } }
    lines(verb, id).sort
  end

  def await_exit(pid, **limit) = eventually("the worker's end", **limit) { !system("kill -0 #{pid} 2>/dev/null") }

  def await_a_start = eventually("a start") { KINDS.all? { |kind| ids("begins", kind).any? } }

  def await_waiters = KINDS.each { |kind| await_members(2, of: "Waiting#{kind}(#{name})") }

  def all_permits(pairs) = (pairs * 2).map { |pair| client.semaphore(pair, 2).acquire }

  def log = File.read(path("rails.log"), encoding: "UTF-8")

  def assert_no_job_has_failed
    assert_equal([0, 0], %w[retry dead].map { |set| server.run("ZCARD", set) })
    refute_match(/Discarded \w+ due to/, log)
  end

  def most_at_once(kind)
    steps = journal.filter_map { |verb, id| { "begins" => 1, "ends" => -1 }[verb] if id.start_with?(kind) }
    steps.each_index.map { |last| steps[0..last].sum }.max
  end
end
