# frozen_string_literal: true

require_relative "helper"

# Real workers of Sidekiq in a Rails application, in several processes. Each test runs a job of Active Job and a plain
# one side by side. Each worker has a queue of its own, so the test decides where a job runs.
class JobsTest < PortalockTest
  KINDS = %w[RailsJob PlainJob].freeze

  # The process of jobs/application.rb.
  class Application
    attr_reader :dir

    def initialize(url)
      @dir = Dir.mktmpdir("portalock-jobs")
      command = [*DIE_WITH_PARENT, RbConfig.ruby, "-I", "#{PortalockTest::GEM}/lib", "#{__dir__}/jobs/application.rb"]
      @io = IO.popen({ "REDIS_URL" => url, "PORTALOCK_URL" => nil }, command, "r+", chdir: @dir, err: %i[child out])
      Minitest.after_run { @io.close || FileUtils.rm_rf(@dir) }
    end

    def run(code)
      @io.puts(code)
      said = +""
      Timeout.timeout(120) { said << (@io.gets || raise(said)) until said.match?(/^=> /) }
      said[/^=> (.*)/, 1]
    end
  end

  # The way of one worker to the server, which can fall silent. Then not even the end of a connection gets through.
  class Relay
    def initialize(path, target)
      listener = UNIXServer.new(path)
      @silent = false
      Thread.new do
        loop { [listener.accept, UNIXSocket.new(target)].permutation { |from, to| Thread.new { copy(from, to) } } }
      end
    end

    def silence = (@silent = true)

    private

    def copy(from, to)
      loop { from.readpartial(65_536).then { |data| to.write(data) unless @silent } }
    rescue IOError, SystemCallError
      to.close unless @silent
    end
  end

  def self.application = (@application ||= Application.new(RedisServer.shared.url))

  def application = self.class.application

  def path(name) = File.join(application.dir, name)

  def setup
    super
    @workers = {}
    FileUtils.rm_f(Dir[path("*Job-*")])
    %w[journal rails.log].each { |name| File.write(path(name), "") }
    server.run("FLUSHALL")
  end

  def teardown
    @workers.keys.each { |queue| kill(queue) } # rubocop:disable Style/HashEachMethods
    super
  end

  # A worker of the last test may still be dying, and would swallow a job of its queue.
  def own(queue) = "#{queue}-#{name}"

  # Without a URL, the worker finds the server in REDIS_URL.
  def worker(queue, url = nil)
    @workers[queue] = application.run("worker(#{own(queue).inspect}, #{url.inspect})").to_i
  end

  def kill(queue) = Process.kill(:KILL, @workers.delete(queue))

  def enqueue(limit, queue, id, key: name)
    KINDS.each { |kind| application.run("enqueue(*#{["#{limit}#{kind}", own(queue), key, "#{kind}-#{id}"]})") }
  end

  def touch(id) = KINDS.each { |kind| FileUtils.touch(path("#{kind}-#{id}")) }

  def journal = File.readlines(path("journal")).map(&:split)

  def lines(verb, id) = journal.select { |line| line[0] == verb && line[1].end_with?("-#{id}") }

  def await(verb, id, times: 1)
    eventually("#{verb} #{id}") { KINDS.all? { |kind| lines(verb, id).count { _1[1].start_with?(kind) } >= times } }
    lines(verb, id).sort
  end

  def await_waiters = KINDS.each { |kind| await_members(2, of: "Waiting#{kind}(#{name})") }

  def log = File.read(path("rails.log"))

  def assert_no_job_has_failed
    assert_equal([0, 0], %w[retry dead].map { |set| server.run("ZCARD", set) })
    refute_match(/Discarded \w+ due to/, log)
  end

  def most_at_once(kind)
    steps = journal.filter_map { |verb, id| { "begins" => 1, "ends" => -1 }[verb] if id.start_with?(kind) }
    steps.each_index.map { |last| steps[0..last].sum }.max
  end

  def test_jobs_beyond_the_limit_come_again_without_using_up_a_retry
    queues = %w[a b c].each { |queue| worker(queue) }
    9.times do |id|
      enqueue("Pair", queues[id % 3], id)
      id < 2 ? await("begins", id) : touch(id)
    end
    await("fetched", 8, times: 3)
    assert_equal(4, journal.count { |verb,| verb == "begins" })
    2.times { |id| touch(id) }
    9.times { |id| await("ends", id) }
    assert_equal(["1"] * 18, journal.filter_map { |verb, *, tries| tries if verb == "begins" })
    assert_equal [2, 2], KINDS.map { most_at_once(_1) }
    eventually { journal.count { |verb,| verb == "after" } == 9 }
    assert_no_job_has_failed
  end

  def test_a_killed_worker_and_the_next_never_hold_together
    %w[a b].each { |queue| worker(queue) }
    enqueue("Waiting", "a", 1)
    first = await("begins", 1)
    touch(3)
    enqueue("Waiting", "b", 3, key: "another")
    await("ends", 3)
    enqueue("Waiting", "b", 2)
    await_waiters
    assert_empty lines("begins", 2)
    # The session timeout is 4 s.
    assert_operator seconds { kill("a") && await("begins", 2) }, :<, 3
    first.zip(lines("begins", 2).sort) { |before, after| assert_operator after[2].to_i, :>, before[2].to_i }
  end

  def test_a_job_that_is_cut_off_sees_its_loss_before_the_next_begins
    relay = Relay.new(path("relay"), server.url.delete_prefix("unix://"))
    worker("a", "unix://#{path("relay")}")
    worker("b")
    enqueue("Waiting", "a", 1)
    await("begins", 1)
    enqueue("Waiting", "b", 2)
    await_waiters
    relay.silence
    await("begins", 2)
    KINDS.each do |kind|
      steps = journal.select { |verb, id| id.start_with?(kind) && %w[begins loses].include?(verb) }
      assert_equal %w[begins loses begins], steps.map(&:first)
      eventually { journal.any? { |line| line.first(2) == ["loss.portalock", "Waiting#{kind}(#{name})"] } }
    end
    eventually { log.match?(/ERROR.*portalock: the lock is lost.* state=lost/) }
  end

  def test_a_conflict_discards_a_job
    %w[a b].each { |queue| worker(queue) }
    enqueue("Discarded", "a", 1)
    await("begins", 1)
    enqueue("Discarded", "b", 2)
    eventually { log.scan("the job is discarded").size == 2 }
    assert_equal [[], [], 0], [lines("begins", 2), lines("after", 2), server.run("ZCARD", "schedule")]
    assert_no_job_has_failed
  end

  def test_a_server_that_is_away_discards_no_job
    locks = RedisServer.new
    locks.kill
    worker("a", "#{locks.url}?socket_timeout=0.5")
    [1, 2].each { |id| touch(id) }
    enqueue("Discarded", "a", 1)
    await("fetched", 1, times: 2)
    locks.start
    await("ends", 1)
    Process.kill(:STOP, locks.pid)
    enqueue("Discarded", "a", 2, key: "another")
    await("fetched", 2, times: 2)
    Process.kill(:CONT, locks.pid)
    await("ends", 2)
    assert_no_job_has_failed
  ensure
    locks&.stop
  end

  def test_a_job_stays_in_its_worker_while_its_queue_is_away_too
    worker("a")
    [1, "1-stalls"].each { |id| touch(id) }
    enqueue("Discarded", "a", 1)
    await("fetched", 1)
    begin
      server.kill
      FileUtils.rm(Dir[path("*-stalls")])
      eventually { log.scan("cannot be enqueued again").size >= 4 }
    ensure
      server.start
    end
    await("ends", 1)
    assert_equal 2, lines("begins", 1).size
  end

  def test_rails_is_told_of_waits_holds_and_losses
    holder = held_elsewhere
    application.run(<<~RUBY.tr("\n", ";"))
      Process.wait(fork do
        begin Portalock.synchronize(#{lock_name.inspect}, timeout: 0.2) { nil }; rescue Portalock::Busy; end
        Portalock.synchronize("free") { sleep 0.2 }
        begin Portalock.synchronize("outer") { Portalock.synchronize("inner", grace: 0) { Portalock.client.evict("inner") } }
        rescue Portalock::Lost; end
      end)
    RUBY
    holder.release
    wanted = ["wait #{lock_name}", "wait free", "hold free", "wait outer", "wait inner", "hold inner", "loss inner",
              "hold outer"]
    assert_equal(wanted, journal.map { |event, lock| "#{event.delete_suffix(".portalock")} #{lock}" })
    assert_equal(%w[false true], journal.first(2).map { |line| line[2] })
    journal.values_at(0, 2).each { |line| assert_operator line.last.to_i, :>=, 190 }
    assert_match(/INFO.*portalock: acquired channel=free holder=/, log)
  end
end
