# frozen_string_literal: true

module Portalock
  # Keeps the arguments for the C handle of a {Lock} that consists of several ordinary locks: a semaphore's permit, a
  # lock set, or a place of a {JobLimit}. A forked child uses them again to make a handle of its own.
  # @api private
  class Maker
    MODES = { shared: Native::MODE_SHARED, exclusive: Native::MODE_EXCLUSIVE }.freeze
    MAX_NAME_BYTES = 1024
    BUILDING = RelayingMutex.new
    private_constant :MODES, :MAX_NAME_BYTES, :BUILDING

    class << self
      def permit(name, permits, take = 1)
        raise TypeError, "the permits must be an Integer, not #{permits.class}" unless permits.is_a?(Integer)
        raise Invalid, "a semaphore has 1 to 256 permits, not #{permits}" unless permits.between?(1, 256)

        name = Arguments.text(name, "the name")
        new([name], :pl_semaphore_new, name, permits) do |client, timeout|
          # Each permit has a number, its *slot*, counted from 0. A holder whose semaphore was made with more permits
          # may have a slot that this semaphore lacks. Such a holder takes none of this semaphore's permits, so it does
          # not count.
          client.permits(name, timeout:).holders.count { |holder| holder.slot < permits } + take > permits
        end
      end

      def place(name, places)
        name = Arguments.text(name, "the name")
        new([name], :pl_places_new, name, places) do |client, timeout|
          Holder.of_places(client.pointer, name, places, timeout).size >= places
        end
      end

      def set(locks)
        raise TypeError, "the locks must be an Array or a Hash, not #{locks.class}" unless locks.is_a?(Enumerable)

        names = locks.map { |name, _| name_in_set(name) }
        modes = locks.map { |_, mode| mode_of(mode || :exclusive) }
        texts = names.map { |name| FFI::MemoryPointer.from_string(name) }
        arguments = [array(:pointer, texts), array(:int32, modes), names.size]
        new(names, :pl_lockset_new, *arguments, kept: texts) do |client, timeout|
          names.any? { |name| client.locked?(name, timeout:) }
        end
      end

      private

      # Checks the length here, although the C library does so too. Otherwise {set} would first copy all names into C
      # memory, which takes long for many huge names.
      def name_in_set(name)
        name = Arguments.text(name, "a name")
        raise Invalid, "the lock name is longer than #{MAX_NAME_BYTES} bytes" if name.bytesize > MAX_NAME_BYTES

        name
      end

      def mode_of(mode)
        MODES.fetch(mode) { raise Invalid, "the mode must be :shared or :exclusive, not #{mode.inspect}" }
      end

      def array(type, values)
        FFI::MemoryPointer.new(type, values.size + 1).public_send(:"write_array_of_#{type}", values)
      end
    end

    # @return [Array<String>]
    attr_reader :names

    # @param kept [Object] the memory that +arguments+ point to, which must not be garbage collected
    # @yield [client, timeout] to compute the answer of {#locked?}
    def initialize(names, function, *arguments, kept: nil, &locked)
      @names = names
      @function = function
      @arguments = arguments
      @kept = kept
      @locked = locked
    end

    # @return [String]
    def name = @names.min || ""

    # @return [Boolean] for a permit or a place, whether too few are free for an acquire. For a set, whether any of its
    #   locks is held, in either mode
    def locked?(client, timeout) = @locked.call(client, timeout)

    # @param place [FFI::Pointer] where the library writes the new handle
    def make(client, options, place)
      in_turn { Native.make(@function, client, *@arguments, options, place) }
    end

    private

    # Lets only one thread at a time make the C handle of a permit, a place or a set, which takes long. That thread runs
    # without Ruby's global lock (the GVL), and the others sleep. Otherwise the thread that reports lost locks would
    # have to compete with all of them, and could report too late.
    def in_turn(&)
      BUILDING.synchronize(&)
    rescue ThreadError
      yield # The caller is a signal handler, which cannot lock a mutex.
    end
  end
end
