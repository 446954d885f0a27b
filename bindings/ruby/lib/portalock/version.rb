# frozen_string_literal: true

module Portalock
  # The version of the gem. It is equal to the version of its library.
  VERSION = "0.13.0"
end
