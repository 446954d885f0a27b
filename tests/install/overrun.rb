# frozen_string_literal: true

# Says whether the gem recognises a loss at the time limit with a library that lacks pl_hold_reached_limit.
require "portalock"
require "portalock/jobs/overrun"

abort "the library is too new for this test" if Portalock::Native.respond_to?(:pl_hold_reached_limit)
Portalock.logger = nil
ENV["PORTALOCK_URL"] = ARGV.fetch(0)
begin
  Portalock.synchronize("hung", hold_at_most: 0.01) { |lock| sleep 0.01 until lock.loss }
rescue Portalock::Lost => e
  puts Portalock::Overrun.reported_by?(e) ? "overrun" : e.message
end
