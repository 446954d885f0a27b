# frozen_string_literal: true

# One of several processes leads. When it steps down or dies, the next one takes over.
#
#   leader.rb URL NAME ROUNDS MILLISECONDS
#
# Campaigns, leads for MILLISECONDS, and steps down. Does this ROUNDS times. After a lost term the campaign goes on.
#
# A leader that is cut off from the server learns of it after the session timeout. The next one starts no sooner than
# the grace after that, so the work has to stop within the grace (500 ms by default).

require "portalock"

abort "usage: #{$PROGRAM_NAME} URL NAME ROUNDS MILLISECONDS" if ARGV.size < 4

url, name, rounds, milliseconds = ARGV
$stdout.sync = true

def say(words)
  puts "leader #{Process.pid} #{words}"
end

client = Portalock::Client.new(url)

rounds.to_i.times do
  # The block runs for each term. Its end during a term is the resignation.
  client.campaign(name, label: "leader #{Process.pid}") do |term|
    say "leads"
    # The work of the leader goes here.
    lost = term.wait(milliseconds.to_f / 1000)
    say lost ? "lost it: #{term.hold.loss || "the server does not answer"}" : "steps down"
  end
end
