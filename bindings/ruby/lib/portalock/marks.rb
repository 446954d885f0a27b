# frozen_string_literal: true

module Portalock
  # Stores a value for each thread or fiber, and forgets the values of those that have ended. Thread-safe, also in a
  # signal handler.
  #
  # An ObjectSpace::WeakMap would not do: in Ruby 3.1 each such map leaks memory, and leaks more with each assignment.
  # @api private
  class Marks
    LEAST_ROOM = 8
    private_constant :LEAST_ROOM

    def initialize
      @values = {}.compare_by_identity
      @room = LEAST_ROOM
    end

    def [](owner) = @values[owner]

    def []=(owner, value)
      forget_ended if @values.size >= @room
      @values[owner] = value
    end

    def delete(owner) = @values.delete(owner)

    private

    # Iterates over a copy of the keys, because Ruby raises if another thread adds to a hash during an iteration.
    def forget_ended
      @values.keys.reject(&:alive?).each { |owner| delete(owner) }
      @room = (2 * @values.size) + LEAST_ROOM
    end
  end
end
