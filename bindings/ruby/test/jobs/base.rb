# frozen_string_literal: true

# The common part of the Rails applications that case.rb starts. Each application runs the lines of its input as code,
# and prints the results. Its workers are forks of it, because starting Rails takes seconds.

require "logger"
require "rails"
require "active_job/railtie"
require "portalock"

# The application. Its files are in the working folder.
class Application < Rails::Application
  config.root = Dir.pwd
  config.eager_load = false
  config.cache_classes = true
  config.logger = Logger.new("rails.log")
  config.log_level = :info
end

def note(*words) = File.write("journal", "#{words.join(" ")}\n", mode: "a")

# Yields in a new process, which ends with the application. Returns its id.
def fork_worker(env)
  parent = Process.pid
  # A connection to SQLite must not cross a fork.
  ActiveRecord::Base.connection_pool.disconnect! if defined?(ActiveRecord)
  pid = fork do
    [$stdout, $stderr].each { |stream| stream.reopen("workers.log", "a") }
    Thread.new { Process.ppid == parent ? sleep(0.2) : exit! while parent }
    ENV.update(env)
    yield
  end
  Process.detach(pid).pid
end

def serve
  $stdout.sync = true
  $stdin.each_line { |code| puts "=> #{eval(code)}" } # rubocop:disable Security/Eval
end
