# frozen_string_literal: true

module Portalock
  # Hides the contents of an object that the gem stores in a job's instance variables. Loggers and error reporters dump
  # those variables, and would otherwise print the job's payload, or follow a reference back to the job.
  # @api private
  module Opaque
    def as_json(*) = nil

    def inspect = "#<#{self.class}>"
  end
end
