# frozen_string_literal: true

require_relative "helper"

# The programs in examples/ruby. Each runs as a process.
class ExamplesTest < PortalockTest
  EXAMPLES = File.join(ROOT, "examples/ruby")

  def teardown
    super
    (@running || []).each do |io|
      Process.kill(:KILL, io.pid)
      io.close
    rescue Errno::ESRCH, IOError
      nil # It has ended.
    end
  end

  def start(name, *arguments)
    io = popen(File.join(EXAMPLES, "#{name}.rb"), server.url, *arguments)
    (@running ||= []) << io
    io
  end

  # The output up to its end, and the exit status.
  def finish(io)
    said = io.read
    io.close
    [said, $?]
  end

  # The output up to a line that matches.
  def await_line(io, wanted)
    Timeout.timeout(60) do
      lines = []
      until lines.last&.match?(wanted)
        line = io.gets or flunk "it ends before #{wanted.inspect}: #{lines.last(5).join}"
        lines << line
      end
      lines
    end
  end

  def test_guarded_jobs_take_turns
    # Both queue behind this holder, however long Ruby takes to start.
    held = held_elsewhere
    first = start("guarded_job", lock_name, 100, "one")
    await_members(2)
    second = start("guarded_job", lock_name, 10, "two")
    await_line(second, /sees one/)
    await_members(3)
    held.release
    said, status = finish(first)
    assert_predicate status, :success?
    assert_match(/done/, said)
    said, status = finish(second)
    assert_predicate status, :success?
    assert_match(/holds.*done/m, said)
  end

  def test_a_guarded_job_prints_that_it_waits
    held = held_elsewhere
    job = start("guarded_job", lock_name, 10)
    await_line(job, /waits/)
    await_members(2)
    held.release
    assert_match(/holds.*done/m, finish(job).first)
  end

  def test_a_guarded_job_stops_after_a_loss
    job = start("guarded_job", lock_name, 60_000)
    await_line(job, /holds/)
    server.cut(lock_name)
    said, status = finish(job)
    assert_match(/LOST/, said)
    assert_equal 3, status.exitstatus
  end

  def test_leaders_take_turns
    said = Array.new(3) { start("leader", lock_name, 3, 20) }.map { |io| finish(io).first.lines }
    said.each do |lines|
      pid = lines.first[/\Aleader (\d+) leads$/, 1]
      assert_equal ["leader #{pid} leads\n", "leader #{pid} steps down\n"] * 3, lines
    end
  end

  def test_a_dead_leader_is_replaced_and_a_loser_leads_again
    first = start("leader", lock_name, 2, 60_000)
    await_line(first, /leads/)
    server.cut(lock_name)
    await_line(first, /\Aleader \d+ lost it: ./)
    await_line(first, /leads/)
    second = start("leader", lock_name, 1, 10)
    await_members(2)
    Process.kill(:KILL, first.pid)
    assert_match(/leads.*steps down/m, finish(second).first)
  end

  def test_one_process_refills_the_cache_and_the_others_read_it
    Dir.mktmpdir do |dir|
      file = File.join(dir, "cache")
      said = Array.new(5) { start("cache_refill", lock_name, file) }.map { |io| finish(io).first }
      filling = said.grep(/\A\d+ refills$/)
      assert_equal 1, filling.size, said.inspect
      assert_equal 4, said.grep(/\A\d+ reads value of #{filling.first.to_i}$/).size, said.inspect
    end
  end

  def test_an_event_loop_takes_over_many_locks
    first = start("event_loop", lock_name, 40)
    await_line(first, /owns 40 of 40 shards/)
    second = start("event_loop", lock_name, 40)
    await_members(2, of: "#{lock_name}-39")
    Process.kill(:KILL, first.pid)
    await_line(second, /owns 40 of 40 shards/)
    server.cut("#{lock_name}-7")
    await_line(second, /shard 7 is lost/)
    await_line(second, /owns 40 of 40 shards/)
    Process.kill(:TERM, second.pid)
    said, status = finish(second)
    assert_match(/has left/, said)
    assert_predicate status, :success?
    await_members(0, of: "#{lock_name}-0")
  end
end
