# frozen_string_literal: true

require_relative "helper"

# A real Puma that loads the application, and then forks two workers with five threads each.
class PumaTest < PortalockTest
  # Each request adds one to a number in a file. If two requests did so at the same time, an update would be lost.
  APPLICATION = <<~'RUBY'
    require "portalock"
    CLIENT = Portalock::Client.new(ENV.fetch("URL"))
    MASTER = CLIENT.lock("master").acquire
    LOCK = CLIENT.lock("count")
    LOCK.synchronize { File.write("count", 0) }
    add = proc { (File.read("count").to_i + 1).tap { |count| sleep(0.002) && File.write("count", count) } }

    run(lambda do |env|
      count = env["PATH_INFO"] == "/own" ? CLIENT.lock("count", timeout: 20, &add) : LOCK.synchronize(timeout: 20, &add)
      [200, {}, ["#{count} #{Process.pid} #{MASTER.held? || MASTER.try_acquire}"]]
    end)
  RUBY

  def setup
    super
    @dir = Dir.mktmpdir("portalock-puma")
    File.write("#{@dir}/config.ru", APPLICATION)
    @puma = spawn({ "URL" => server.url }, *DIE_WITH_PARENT, *%w[puma --preload -w 2 -t 5:5 -b unix://socket -I],
                  "#{GEM}/lib", chdir: @dir, pgroup: true, %i[out err] => "#{@dir}/log")
    eventually("two workers", seconds: 60) { File.binread("#{@dir}/log").scan("booted").size == 2 }
  end

  def teardown
    Process.kill(:KILL, -@puma) && Process.wait(@puma) if @puma
    FileUtils.rm_rf(@dir)
    super
  end

  def get(path)
    answer = UNIXSocket.open("#{@dir}/socket") { |socket| (socket << "GET #{path} HTTP/1.0\r\n\r\n").read }
    assert_match(/\A\S+ 200 /, answer)
    answer.lines.last.split
  end

  def answers
    Array.new(20) { |i| Thread.new { Array.new(10) { get(i < 4 ? "/own" : "/shared") } } }.flat_map(&:value)
  end

  def test_requests_take_turns_with_the_objects_of_an_initializer
    counts, workers, took_over = answers.transpose
    assert_equal [*1..200], counts.map(&:to_i).sort
    assert_equal 2, workers.uniq.size
    assert_equal ["false"], took_over.uniq
    assert_equal [@puma], client.holders("master", timeout: LONG).select(&:held?).map(&:pid)
    refute_includes File.binread("#{@dir}/log"), "@portalock"
  end
end
