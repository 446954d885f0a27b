# frozen_string_literal: true

module Portalock
  # Lets an object appear in JSON as its short description. Active Support's +to_json+, which loggers and error
  # reporters call, would otherwise follow the instance variables. Those lead to the password, and form circles.
  # @api private
  module Described
    # @return [String]
    def as_json(*) = inspect
  end
end
