# frozen_string_literal: true

module Portalock
  # One entry of {Recipes#list}: a lock that has a holder or a waiter. +holder+ is the {Holder} that has held it
  # longest, or nil. +holders+ and +waiters+ are numbers, and +silent+ counts the connections that are subscribed to the
  # lock but do not answer. Each of those may be a holder or a waiter.
  #
  # For a semaphore, +permits+ is its number of permits, and +holders+ counts the permits in use. A semaphore is built
  # from ordinary locks, which are listed too. For these, +part_of+ is the semaphore's name. Otherwise +permits+ and
  # +part_of+ are nil.
  LockInUse = Struct.new(:name, :holder, :holders, :waiters, :silent, :permits, :part_of, keyword_init: true)

  # The result of {Recipes#listing}. +locks+ is an array of {LockInUse}.
  Listing = Struct.new(:locks, :truncated, keyword_init: true) do
    # @return [Boolean] whether the search was cut short, because a database has more than about 100,000 keys. The list
    #   can then miss locks that have no connected holder, but are still taken through a key that +hold_at_least+ or
    #   +reconnect+ has stored on the server. A pattern without wildcards needs no search
    def truncated? = truncated
  end

  # The holders and waiters of a semaphore. +total+ is the number of permits that the holders have set, or the greatest
  # number if they differ. It is nil if there is no holder. +holders+ are in the order of their slots (the numbers of
  # their permits), and +waiters+ in the order of the queue. Both are arrays of {Holder}. The holders of an ordinary
  # lock with the same name have no slot, so they come first in +waiters+.
  Permits = Struct.new(:total, :holders, :waiters, keyword_init: true)

  # The methods of a {Client} for semaphores, lock sets and elections, and for listing and evicting locks. +options+ are
  # those of {Client#lock}, without +shared+.
  module Recipes
    # The longest time, in milliseconds, for which {#watch_leader} blocks in one call of the C library. Ruby cannot kill
    # a thread during such a call.
    SLICE = 250
    private_constant :SLICE

    # Makes a semaphore. Sends nothing to the server.
    #
    # @param permits [Integer] 1 to 256
    # @yieldparam permit [Lock, Hold] a held permit. The block runs as in {Semaphore#synchronize}
    # @return [Semaphore, Object] the semaphore, or the result of the block
    def semaphore(name, permits, hold: false, **options, &block)
      raise ArgumentError, "hold: true needs a block" if hold && !block

      maker = Maker.permit(name, permits, options[:take] || 1)
      # A block needs no {Semaphore}, which would build an extra permit only to check the arguments.
      block ? lock(maker, hold:, **options, &block) : Semaphore.new(self, maker, options)
    end

    # Returns who uses the semaphore with this name. It asks as {Client#holders} does, and raises the same errors.
    #
    # @return [Permits]
    def permits(name, timeout: 1)
      total = FFI::MemoryPointer.new(:uint32)
      arguments = [pointer, Arguments.text(name, "the name"), Arguments.milliseconds(timeout), total]
      members = Native.aside { Holder.take(Native.fetch(:pl_probe_permits, :pointer, *arguments)) }
      holders, waiters = members.partition(&:slot)
      Permits.new(total: total.read_uint32.nonzero?, holders:, waiters:).freeze
    end

    # Like {Client#lock}, for several locks: all or none, under one timeout. Sets never deadlock with each other,
    # and do not starve. The loss of one lock is the loss of the set.
    #
    # @param locks [Array, Hash] 1 to 256 names, or names with +:shared+ or +:exclusive+. A repeated name counts
    #   once, in the stronger mode
    # @return [Lock, Object] the set, or the result of the block
    def lock_set(locks, **options, &block)
      lock(Maker.set(locks), **options, &block)
    end

    # Takes part in the election that the lock with this name stands for, and yields each term in which this caller
    # leads. After a lost term it campaigns again, even if the block has raised a StandardError. If the block ends
    # during the term, the caller resigns, and the method returns or raises the block's error. Interrupts end the
    # campaign too, and so does +break+ unless the term is already lost.
    #
    # @param timeout [Numeric, nil] the longest wait for each term, in seconds
    # @yieldparam term [Term]
    # @return [Object] the result of the block in the last term
    # @raise [Error] as {Lock#acquire} does
    def campaign(name, timeout: nil, **options, &block)
      raise ArgumentError, "a campaign needs a block" unless block

      own = lock(name, **options, shared: false)
      candidate = Candidate.new(own)
      candidate = Candidate.new(own) while candidate.serve(timeout, &block)
      candidate.result
    ensure
      own&.close
    end

    # Yields the holder of a lock, at first and within a second of each change, until the block breaks or raises.
    #
    # @yieldparam leader [Holder, nil] nil if nobody leads, or if there is an error
    # @yieldparam error [Error, nil] why the leader is not known: {Unclear} if holders or waiters do not answer, or why
    #   the server cannot be used. The method keeps watching after such an error
    # @raise [Error] for an error that a retry cannot fix, or if the client is closed
    def watch_leader(name)
      name = Arguments.text(name, "the name")
      watch = Handle.new(:pl_leader_watch_free) { |place| Native.make(:pl_leader_watch_new, pointer, name, place) }
      loop { yield(*next_leader(watch.pointer)) }
    ensure
      Thread.handle_interrupt(UNINTERRUPTED) { TrapContext.outside { watch.close } if watch }
    end

    # Returns the locks in use, in the order of their names. In a cluster it asks all masters.
    #
    # @param pattern [String] a pattern of Redis for the names
    # @param timeout [Numeric] the limit for each wait for the server, in seconds
    # @return [Array<LockInUse>]
    # @raise [Denied] the user may not list channels
    # @raise [Error] an argument is not valid, the client is closed, or a server cannot be used
    def list(pattern = "*", timeout: 10) = listing(pattern, timeout:).locks

    # Like {#list}, and also says whether the list was cut short.
    #
    # @return [Listing]
    def listing(pattern = "*", timeout: 10)
      arguments = [pointer, Arguments.text(pattern, "the pattern"), Arguments.milliseconds(timeout)]
      Native.aside do
        found = Native.fetch(:pl_list_locks, :pointer, *arguments)
        locks = Array.new(Native.pl_locks_count(found)) { |i| lock_in_use(Native.pl_locks_at(found, i)) }
        Listing.new(locks:, truncated: Native.pl_locks_truncated(found)).freeze
      ensure
        Native.pl_locks_free(found)
      end
    end

    # Ends the holds of a lock. Each holder is told of a loss, gets its +grace+ to stop before the next grant, and keeps
    # its other locks. Holders and waiters that do not answer are disconnected.
    #
    # @param timeout [Numeric] how long holders have to confirm, in seconds
    # @return [Integer] how many holds have ended
    # @raise [Denied] the user may not list or end connections
    # @raise [Unsupported] the holder is Python's portalocker
    # @raise [Unclear] a holder has not confirmed in time, or holders or waiters that do not answer are still there
    # @raise [Invalid] the name belongs to a semaphore. The message names the locks of its permits, which can be evicted
    # @raise [Error] an argument is not valid, the client is closed, or the server cannot be used
    def evict(name, timeout: 5)
      arguments = [pointer, Arguments.text(name, "the name"), Arguments.milliseconds(timeout)]
      Native.aside { Native.fetch(:pl_evict, :uint32, *arguments) }
    end

    private

    def next_leader(watch)
      leaders = Native.aside { Holder.take(Native.fetch(:pl_leader_watch_next, :pointer, watch, SLICE)) }
      [leaders.first, nil]
    rescue Timeout
      retry if pointer
    rescue Error => e
      e.retryable? ? [nil, e] : raise
    end

    def lock_in_use(record)
      holder = Holder.from(Native::HolderRecord.new(record[:holder])) unless record[:holder].null?
      counts = %i[holders waiters silent].to_h { |field| [field, record[field]] }
      semaphore = { permits: record[:permits].nonzero?, part_of: Native.text(record[:part_of]) }
      LockInUse.new(name: Native.text(record[:name]), holder:, **counts, **semaphore).freeze
    end
  end
end
