# frozen_string_literal: true

require "ffi"

require_relative "portalock/version"
require_relative "portalock/errors"
require_relative "portalock/library"
require_relative "portalock/native"
require_relative "portalock/relaying_mutex"
require_relative "portalock/background"
require_relative "portalock/trap_context"
require_relative "portalock/log"
require_relative "portalock/arguments"
require_relative "portalock/described"
require_relative "portalock/file_paths"
require_relative "portalock/environment_url"
require_relative "portalock/handle"
require_relative "portalock/holder"
require_relative "portalock/stats"
require_relative "portalock/attempt"
require_relative "portalock/tally"
require_relative "portalock/turn"
require_relative "portalock/marks"
require_relative "portalock/time_limit"
require_relative "portalock/gate"
require_relative "portalock/release"
require_relative "portalock/releaser"
require_relative "portalock/inbox"
require_relative "portalock/pump"
require_relative "portalock/hold"
require_relative "portalock/maker"
require_relative "portalock/block_end"
require_relative "portalock/reentry"
require_relative "portalock/records"
require_relative "portalock/acquiring"
require_relative "portalock/lock"
require_relative "portalock/semaphore"
require_relative "portalock/term"
require_relative "portalock/candidate"
require_relative "portalock/recipes"
require_relative "portalock/client"
require_relative "portalock/reported_use"
require_relative "portalock/jobs/server_check"
require_relative "portalock/default_client"
require_relative "portalock/daemon"
require_relative "portalock/railtie" if defined?(Rails::Railtie)

# Distributed locks over a Redis server. A lock is held by a live subscription. If the process of the holder
# dies, its connection ends, and the lock is free at once.
#
# @example
#   Portalock.synchronize("nightly-report", timeout: 30) { build_report }
module Portalock
  # @return [String] the version of the shared library at run time
  def self.library_version
    Native.pl_version
  end
end
