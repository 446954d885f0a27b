# frozen_string_literal: true

module Portalock
  # The base class of all errors of this library.
  class Error < StandardError
    # @return [Symbol] the status of the C library in lower case, such as +:timeout+
    attr_reader :status

    def initialize(message = nil, status: self.class.status, retryable: nil)
      super(message)
      @status = status
      @retryable = retryable.nil? ? RETRYABLE.include?(status) : retryable
    end

    # @return [Boolean] whether the same call can succeed later without any change by the caller
    def retryable?
      @retryable
    end

    class << self
      # @return [Symbol] the status of errors of this class
      attr_reader :status

      # @api private
      def for(status, message, retryable: nil)
        name = STATUSES.fetch(status, :unknown)
        CLASSES.fetch(name, Error).new(message, status: name, retryable: retryable)
      end
    end
  end

  # Rescue this around an acquire to learn that somebody else has the lock. It covers {Timeout} and {Locked}. An acquire
  # that cannot use the server raises a {ConnectionError} instead.
  module Busy; end

  # The time was up before the lock was free, or before an answer came.
  class Timeout < Error
    include Busy
  end

  # Another holder or waiter comes first, and the caller did not want to wait.
  class Locked < Error
    include Busy
  end

  # This thread already holds this lock object. Locks are not reentrant.
  class Active < Error; end
  # The lock is not held, or it has no fencing token.
  class NotHeld < Error; end

  # The lock was held, and was lost before its release.
  class Lost < Error
    # @return [Boolean, nil] whether the hold was lost at its +hold_at_most+. Only the error of a release tells
    # @api private
    attr_accessor :reached_limit
  end

  # Another thread cancelled the acquire.
  class Cancelled < Error; end
  # An argument is out of range, or the object was closed before.
  class Invalid < Error; end
  # A forked child has used what stays with its parent: a hold, or a +memory://+ name.
  class Forked < Error; end
  # The library was built without this feature, or does not know it.
  class Unsupported < Error; end
  # A fault of the library. Please report it.
  class Internal < Error; end
  # Some members of the lock do not answer, so the state of the lock is unknown.
  class Unclear < Error; end
  # The server cannot increase the key of the fencing counter.
  class FenceError < Error; end
  # This process, or the system, can open no more files.
  class TooManyFiles < Error; end

  # The server cannot be used.
  class ConnectionError < Error; end
  # Nothing listens at the server's address.
  class Refused < ConnectionError; end
  # The server's address cannot be reached: unknown host, no such socket, or no route.
  class Unreachable < ConnectionError; end
  # The server does not answer in time.
  class Unresponsive < ConnectionError; end
  # The server does not accept the user or the password.
  class AuthError < ConnectionError; end
  # The user has no permission for a command, a channel or a key.
  class Denied < ConnectionError; end
  # The program that answers at the server's address is not a Redis server.
  class NotRedis < ConnectionError; end
  # The server answered with an error.
  class ServerError < ConnectionError; end
  # The TLS handshake with the server failed: because of a certificate or the version, or because the server
  # has no TLS.
  class TLSError < ConnectionError; end
  # The connection ended.
  class Disconnected < ConnectionError; end

  class Error
    # The names of the statuses, by the numbers of the C library. These are never reused.
    STATUSES = {
      1 => :timeout, 2 => :locked, 3 => :active, 4 => :not_held, 5 => :lost, 6 => :cancelled,
      7 => :invalid, 8 => :refused, 9 => :unreachable, 10 => :unresponsive, 11 => :auth,
      12 => :denied, 13 => :not_redis, 14 => :server, 15 => :disconnected, 16 => :forked,
      17 => :unsupported, 18 => :internal, 19 => :unclear, 20 => :fence, 21 => :tls,
      22 => :too_many_files
    }.freeze

    CLASSES = {
      timeout: Timeout, locked: Locked, active: Active, not_held: NotHeld, lost: Lost,
      cancelled: Cancelled, invalid: Invalid, refused: Refused, unreachable: Unreachable,
      unresponsive: Unresponsive, auth: AuthError, denied: Denied, not_redis: NotRedis,
      server: ServerError, disconnected: Disconnected, forked: Forked, unsupported: Unsupported,
      internal: Internal, unclear: Unclear, fence: FenceError, tls: TLSError,
      too_many_files: TooManyFiles
    }.freeze

    # The statuses for which a retry can help. Events have a status, but not this value.
    RETRYABLE = %i[
      timeout locked active lost refused unreachable unresponsive server disconnected unclear
      too_many_files
    ].freeze

    CLASSES.each { |status, error| error.instance_variable_set(:@status, status) }
    private_constant :STATUSES, :CLASSES, :RETRYABLE
  end
end
