# frozen_string_literal: true

module Portalock
  # Lets at most a given number of holders in at a time, across all processes. Waiters are served in order.
  # {Recipes#semaphore} makes a semaphore.
  #
  # All threads and fibers can use the same semaphore, and each gets a permit of its own. A permit is a {Lock} that
  # has a {Lock#slot}. An acquire raises {Invalid} if holders have another number of permits, unless the option
  # +resizable+ is set. With the option +take+, a permit has several {Lock#slots}.
  class Semaphore
    include Described

    # @api private
    def initialize(client, maker, options)
      @client = client
      @maker = maker
      @options = options
      permit.close
    end

    # Returns a permit that is not held yet. Use it to set {Lock#on_lost} first, or to {Lock#cancel} a wait. With a
    # block, this is {#synchronize}.
    #
    # @return [Lock, Object] the permit, or the result of the block
    def permit(&block)
      @client.lock(@maker, **@options, &block)
    end

    # Like {Lock#synchronize}, with a new permit.
    #
    # @yieldparam permit [Lock, Hold]
    def synchronize(timeout: :default, hold: false, &block)
      own = permit
      own.synchronize(timeout:, hold:, &block)
    ensure
      own&.close
    end

    # Like {Lock#acquire}, with a new permit.
    #
    # @return [Lock, Object] the permit, or the result of the block. Keep a reference to the permit until its release,
    #   or the garbage collector releases it
    def acquire(timeout: :default, &block)
      block ? synchronize(timeout:, &block) : permit.acquire(timeout:)
    end

    # Makes one attempt. With a block, this is {Lock#try_acquire} with a new permit.
    #
    # @yieldparam permit [Lock]
    # @return [Lock, Boolean, nil] the permit, or nil if too few are free or a waiter comes first. With a block, whether
    #   the block has run
    def try_acquire(&block)
      own = permit
      return own.try_acquire(&block) if block

      kept = own if own.try_acquire
    ensure
      own&.close unless kept
    end

    # Returns whether too few of its permits are free for an acquire. See {Client#locked?}.
    #
    # @return [Boolean]
    def locked?(timeout: 1) = @maker.locked?(@client, timeout)

    # @return [String]
    def inspect = "#<#{self.class} #{@maker.name.inspect}>"
  end
end
