# frozen_string_literal: true

module Portalock
  # Process.daemon forks and ends the parent, and the parent's locks end with it. A programmer who knows File#flock
  # expects to keep them, so this hook warns of each held lock. Process.daemon also changes the working directory, so
  # the hook remembers the old one: the default client's password file and TLS files may have relative paths.
  # @api private
  module DaemonHook
    # Warns before the fork, because the daemon usually has no standard error.
    def daemon(...)
      ObjectSpace.each_object(Handle).filter_map(&:held_name).uniq.each do |name|
        line = "Process.daemon drops the held lock #{name.inspect}. Acquire it after Process.daemon"
        Log.write(:warn, line, line)
      end
      Portalock.directory_before_daemon ||= FilePaths.working_directory
      super
    end

    Process.singleton_class.prepend(self)
  end
end
