# frozen_string_literal: true

# Runs critical sections; see main.rs.
#
#   worker.rb URL NAME FOLDER LABEL SECTIONS INSIDE_MS PAUSE_MS

require "portalock"

url, name, folder, LABEL, sections, inside, pause = ARGV
Dir.chdir(folder)
$stdout.sync = true
JOURNAL = File.open("journal", File::WRONLY | File::APPEND)
COUNTER = File.open("counter", "r+")

# One write in append mode is one line. Lines of other processes cannot mix with it.
def note(event, token = 0)
  now = Process.clock_gettime(Process::CLOCK_MONOTONIC, :nanosecond)
  JOURNAL.syswrite("#{event} #{LABEL} #{token} #{now}\n")
end

# Increments the number in a file without a lock of its own. Two at the same time lose an update.
def count(inside)
  number = COUNTER.pread(16, 0).to_i
  sleep inside
  COUNTER.pwrite(format("%016d", number + 1), 0)
end

lock = Portalock::Client.new(url).lock(name, fencing: true)
lock.on_lost do |loss|
  warn "#{LABEL}: #{loss.message}"
  note("lost")
end
puts "worker> ready"
abort "#{LABEL}: cannot begin" unless $stdin.gets

sections.to_i.times do
  note("want")
  # synchronize raises if the lock was lost. Dir.mkdir raises if another process is in its section.
  lock.synchronize(timeout: nil, hold: true) do |hold|
    token = hold.fencing_token
    Dir.mkdir("inside")
    note("enter", token)
    count(inside.to_f / 1000)
    note("leave", token)
    Dir.rmdir("inside")
  end
  sleep pause.to_f / 1000
end
