# frozen_string_literal: true

module Portalock
  # Process.daemon forks and ends the parent, whose locks end with it. A program that knows File#flock expects to keep
  # them, so it gets a warning. Process.daemon also leaves the working directory, where the files of the
  # default client may be.
  # @api private
  module DaemonHook
    # Warns first, because the daemon usually has no standard error.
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
