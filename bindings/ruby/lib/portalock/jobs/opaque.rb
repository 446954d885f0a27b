# frozen_string_literal: true

module Portalock
  # For what the gem keeps in a job's instance variables. Loggers and error reporters follow those, and would find the
  # job's payload, or the job itself again.
  # @api private
  module Opaque
    def as_json(*) = nil

    def inspect = "#<#{self.class}>"
  end
end
