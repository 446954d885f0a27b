# frozen_string_literal: true

module Portalock
  # A handle of the C library. It is freed when it is closed or garbage collected, but only in the process
  # that made it. Thread-safe.
  # @api private
  class Handle
    # @return [String, nil] the name, if this is a lock
    attr_reader :name
    # @return [Boolean]
    attr_reader :closed
    alias closed? closed

    # The finalizer exists before the handle does, and reads the memory to which the library writes the handle. So no
    # interrupt can leak it. Deferring interrupts would not do, because Ruby does not defer Ctrl-C or a signal handler.
    #
    # @param name [String, nil] the name, if this is a lock
    # @param freed [Proc, nil] called after the handle is freed. It must not refer to the handle or its owner
    # @yieldparam place [FFI::Pointer] where the block has to let the library write the new handle
    def initialize(free, name = nil, freed = nil)
      place = FFI::MemoryPointer.new(:pointer)
      @free = free
      @name = name
      @freed = freed
      @closed = false
      @pid = Process.pid
      @closing = RelayingMutex.new
      ObjectSpace.define_finalizer(self, Handle.releaser(free, place, @pid, name, freed))
      yield place
      @pointer = @unfreed = place.read_pointer
    end

    # This is a class method, so that the proc refers only to its arguments, and not to the handle.
    def self.releaser(free, place, pid, name, freed)
      proc do
        next unless Process.pid == pid

        pointer = place.read_pointer
        # Finalizers also run after the end of the main thread. To hold a lock until then is no mistake.
        leaked = name && Thread.main.alive? && Native.pl_lock_is_held(pointer)
        Native.public_send(free, pointer)
        freed&.call
        warn "portalock: the held lock #{name.inspect} was garbage collected, and is released" if leaked
      end
    end

    # @return [FFI::Pointer]
    # @raise [Forked, Invalid]
    def pointer
      raise Invalid, "the object is closed" if @closed
      return @pointer if Process.pid == @pid

      raise Forked, "a parent of this process acquired the lock before the fork, and keeps it"
    end

    # @return [FFI::Pointer, nil] nil where {#pointer} raises
    def usable = @closed ? nil : (@pointer if Process.pid == @pid)

    # For functions that themselves ignore the handles of a parent process.
    # @return [FFI::Pointer] NULL if the handle is closed
    def pointer_or_null
      @closed ? FFI::Pointer::NULL : @pointer
    end

    # Like {#pointer_or_null}, but also for a closed handle whose release is still under way.
    # @return [FFI::Pointer]
    def pointer_until_freed = @unfreed || FFI::Pointer::NULL

    def forked?
      Process.pid != @pid
    end

    # @return [Boolean] whether a parent of this process made it, and it is still in use
    def inherited?
      forked? && !closed?
    end

    # @return [String, nil] the name, if this is a lock that this process holds
    def held_name = (@name if @name && Native.pl_lock_is_held(pointer_or_null))

    # @return [Boolean] whether the library has no more events for it in this process
    def gone? = @unfreed.nil? || forked?

    # Lets the handle count as closed. {#close} has to follow.
    def retire
      @closed = true
    end

    # Frees the handle. A forked child only forgets it.
    def close
      @closed = true
      return unless Process.pid == @pid

      @closing.synchronize do
        pointer = @unfreed
        @unfreed = nil
        next unless pointer

        ObjectSpace.undefine_finalizer(self)
        Native.public_send(@free, pointer)
        @freed&.call
      end
    end

    # Yields the pointer, and prevents a close meanwhile. Use it for a descriptor of the handle: after a
    # close, its number could belong to another file.
    #
    # @yieldparam pointer [FFI::Pointer]
    # @raise [Forked, Invalid]
    def kept_open
      @closing.synchronize { yield pointer }
    end
  end
end
