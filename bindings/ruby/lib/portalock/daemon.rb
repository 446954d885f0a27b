# frozen_string_literal: true

module Portalock
  # Process.daemon forks and ends the parent, whose locks end with it. A program that knows File#flock expects to keep
  # them, so it gets a warning.
  # @api private
  module DaemonWarning
    # Warns first, because the daemon usually has no standard error.
    def daemon(...)
      ObjectSpace.each_object(Handle).filter_map(&:held_name).uniq.each do |name|
        line = "Process.daemon drops the held lock #{name.inspect}. Acquire it after Process.daemon"
        Log.write(:warn, line, line)
      end
      super
    end

    Process.singleton_class.prepend(self)
  end
end
