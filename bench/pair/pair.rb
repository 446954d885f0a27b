# frozen_string_literal: true

# Pairs through the gem, each after a PING: pair.rb WHO WORK URL NAME COUNT HOLD_US, as bench/src/work.rs does them.
# WHO is "Ruby" for one lock object. Otherwise each pair is a Portalock.synchronize, which makes and closes its own.
require "json"
require "portalock"
require "socket"
require "uri"

def now = Process.clock_gettime(Process::CLOCK_MONOTONIC, :nanosecond)

who, _, url, name, count = ARGV
Portalock.configure { |config| config.url = url }
lock = Portalock.client.lock(name) if who == "Ruby"
server = TCPSocket.new(URI(url).host, URI(url).port)
one = lambda do
  server.write("PING\r\n")
  server.readpartial(100)
  begin_at = now
  if lock
    lock.acquire(timeout: nil)
    acquired = now
    lock.release
  else
    acquired = Portalock.synchronize(name, timeout: nil) { now }
  end
  [acquired - begin_at, now - begin_at]
end
20.times { one.call }
puts JSON.generate(Array.new(Integer(count)) { one.call })
