# frozen_string_literal: true

# A daemon that works on many shards. Each shard has a lock, and the daemon owns the shards whose locks it holds. If two
# of these daemons run, the second takes over when the first ends or dies.
#
#   event_loop.rb URL PREFIX [COUNT]
#
# The locks are PREFIX-0, PREFIX-1 and so on, 100 by default. SIGTERM and SIGINT end the program.
#
# One thread for each shard waits for its lock, and the main thread handles the events. With a fiber scheduler these
# threads can be fibers.

require "portalock"

abort "usage: #{$PROGRAM_NAME} URL PREFIX [COUNT]" if ARGV.size < 2

url, prefix, count = ARGV
count = (count || 100).to_i
$stdout.sync = true

# Waits for the lock, reports it, and starts again after a loss.
def look_after(shard, lock, events)
  losses = Thread::Queue.new
  lock.on_lost { |loss| losses << loss }
  loop do
    lock.synchronize(timeout: nil) do
      events << [:owned, shard]
      losses.pop
    end
  rescue Portalock::Lost => e
    events << [:lost, shard, e.message]
  rescue Portalock::Error => e
    # A wrong password, for example, would fail again for ever.
    break events << [:failed, shard, e.message] unless e.retryable?

    events << [:trouble, shard, e.message]
    sleep 1
  end
end

client = Portalock::Client.new(url)
events = Thread::Queue.new
%w[TERM INT].each { |signal| trap(signal) { events << [:ended] } }
count.times do |shard|
  lock = client.lock("#{prefix}-#{shard}")
  Thread.new { look_after(shard, lock, events) }
end

owned = 0
loop do
  what, shard, message = events.pop
  break if what == :ended

  abort "event_loop[#{Process.pid}]: #{message}" if what == :failed
  owned += { owned: 1, lost: -1 }.fetch(what, 0)
  puts "shard #{shard} is lost: #{message}" if what == :lost
  puts "shard #{shard}: #{message}; still trying" if what == :trouble
  puts "event_loop[#{Process.pid}] owns #{owned} of #{count} shards" if events.empty?
end

# The threads end with the process. That releases their locks.
puts "event_loop[#{Process.pid}] has left"
