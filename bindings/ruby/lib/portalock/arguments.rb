# frozen_string_literal: true

module Portalock
  # Converts Ruby arguments for the C library.
  # @api private
  module Arguments
    # The library's default for an acquire, in milliseconds. The wait for other threads counts against it.
    DEFAULT_TIMEOUT = 5000
    # The settings with a boolean value.
    FLAGS = %i[
      fencing fencing_clock reconnect fail_when_locked leave_early disclose linger resizable shared_connection
      tls_insecure_no_verification
    ].freeze
    # The settings with one or more texts.
    TEXTS = %i[
      label prefix password_file tls_ca_file tls_ca_pem tls_client_certificate tls_client_certificate_pem
      tls_server_name
    ].freeze
    # The settings with a time.
    SPANS = %i[
      connect_timeout keepalive session_timeout grace check_interval unavailable_timeout health_check_interval
      idle_timeout hold_at_least hold_at_most fencing_expiry
    ].freeze
    # The texts that are meant to turn a flag on, and so need no warning.
    YES = /\A(true|t|yes|y|on|1)\z/i
    TTL_TIP = "A lock needs no TTL, because it is released when its holder dies. Use hold_at_most to limit how long " \
              "it can be held, or hold_at_least to keep it taken for a minimum time"
    private_constant :YES, :TTL_TIP
    # The default of a keyword for which even +nil+ is a mistake.
    ABSENT = Object.new.freeze

    class << self
      # @param seconds [Numeric]
      # @return [Integer] milliseconds, rounded up, so that a short time does not become 0
      # @raise [Invalid]
      def milliseconds(seconds)
        raise TypeError, "seconds expected, got #{seconds.inspect}" unless seconds.is_a?(Numeric)

        value = (seconds * 1000).ceil
        raise Invalid, "a time must not be negative: #{seconds}" if value.negative?
        raise Invalid, "a time must be at most a year" if value > 31_622_400_000

        value
      rescue FloatDomainError
        raise Invalid, "not a time: #{seconds}"
      end

      # Like {milliseconds}, but also takes nil for no limit.
      def timeout(seconds)
        return Native::WAIT_FOREVER if seconds.nil?
        return Native::WAIT_FOREVER if seconds == Float::INFINITY

        milliseconds(seconds)
      end

      # Warns of a text such as "false" from the environment. It still turns the flag on, because programs may rely on
      # that. The warning leaves the text out, which could be a secret from the wrong variable.
      # @param name [Symbol]
      # @return [Boolean]
      def flag(name, value)
        if value.is_a?(String) && !YES.match?(value.b)
          Log.once([:flag, name], "#{name} is on, because every String counts as true. Pass true or false")
        end
        value ? true : false
      end

      # Refuses options that a lock does not have. Users of other lock libraries expect +ttl+, so that one gets a tip.
      # @param names [Array] the unknown options
      # @param message [String] the error's message, without the tip
      # @raise [ArgumentError] always
      def refuse_unknown(names, message)
        raise ArgumentError, names.include?(:ttl) ? "#{message}. #{TTL_TIP}" : message
      end

      # @param shared [Boolean]
      def mode(shared)
        flag(:shared, shared) ? Native::MODE_SHARED : Native::MODE_EXCLUSIVE
      end

      # Makes a set of options, yields it, and frees it.
      # @param kind [Symbol] :client or :lock
      # @param settings [Hash, nil] settings that are nil keep their defaults. Without any, this yields nil
      def options(kind, settings)
        return yield nil unless settings

        Native.temporary(:"pl_#{kind}_options_new", :"pl_#{kind}_options_free") do |pointer|
          settings.compact.each { |name, value| set(kind, pointer, name, value) }
          yield pointer
        end
      end

      # Returns the TLS settings of a client.
      # @return [Hash]
      def tls(tls_ca_file: nil, tls_ca_pem: nil, tls_client_certificate: nil, tls_client_certificate_pem: nil,
              tls_server_name: nil, tls_insecure_no_verification: nil)
        raise Invalid, "set tls_ca_file or tls_ca_pem, but not both" if tls_ca_file && tls_ca_pem
        if tls_client_certificate && tls_client_certificate_pem
          raise Invalid, "set tls_client_certificate or tls_client_certificate_pem, but not both"
        end

        tls_client_certificate &&= certificate_and_key(tls_client_certificate, "tls_client_certificate", "file")
        # A forked child makes its client from these texts. So copy them: the program may wipe its own.
        tls_ca_pem &&= tls_ca_pem.dup
        tls_client_certificate_pem &&=
          certificate_and_key(tls_client_certificate_pem, "tls_client_certificate_pem", "text").map(&:dup)

        { tls_ca_file:, tls_ca_pem:, tls_client_certificate:, tls_client_certificate_pem:, tls_server_name:,
          tls_insecure_no_verification: }
      end

      # @param string [String, Symbol, #to_str, #to_path]
      # @return [String] a text that C can take
      # @raise [Invalid]
      # @raise [TypeError] the argument is not a text
      def text(string, what)
        words = relabel(string.instance_of?(String) ? string : plain(string, what)).encode(Encoding::UTF_8)
        raise Invalid, "#{what} is not valid UTF-8" unless words.valid_encoding?
        raise Invalid, "#{what} must not contain a NUL" if words.include?("\0")

        words
      rescue EncodingError
        raise Invalid, "#{what} is not valid UTF-8"
      end

      # Binary and US-ASCII give no meaning to bytes above 127, so there is nothing to convert. Ruby puts these labels
      # on UTF-8 from a socket, and without LANG also on arguments, file names and the contents of files.
      def relabel(string)
        encoding = string.encoding
        return string unless encoding == Encoding::BINARY || encoding == Encoding::US_ASCII

        string.dup.force_encoding(Encoding::UTF_8)
      end

      private

      def certificate_and_key(value, option, kind)
        given = Array(value)
        return given * 2 if given.size == 1
        return given if given.size == 2

        raise Invalid, "#{option} must be one #{kind}, or two #{kind}s: the certificate and the key"
      end

      def plain(string, what)
        return string.name if string.is_a?(Symbol)
        return string.to_str if string.respond_to?(:to_str)
        return string.to_path if string.respond_to?(:to_path)

        raise TypeError, "#{what} must be a String or a Symbol, not #{string.class}"
      end

      def set(kind, pointer, name, value)
        value = span(name, value) if SPANS.include?(name)
        value = flag(name, value) if FLAGS.include?(name)
        values = Array(value)
        values = values.map { |word| text(word, "the #{name.to_s.tr("_", " ")}") } if TEXTS.include?(name)
        check_number(value, "the pool size", 0, 1024) if name == :pool_size
        check_number(value, "take", 1, 256) if name == :take

        Native.call(:"pl_#{kind}_options_set_#{name}", pointer, *values)
      end

      def span(name, seconds)
        raise TypeError, "seconds expected, got #{seconds.inspect}" if seconds.is_a?(Complex)

        value = milliseconds(seconds)
        # Rounded up to 0, a time that has just run out would mean no limit.
        raise Invalid, "a time must not be negative: #{seconds}" if name == :hold_at_most && seconds.negative?

        value
      rescue TypeError, Invalid => e
        raise e.exception("#{name}: #{e.message}"), cause: nil
      end

      def check_number(value, what, least, most)
        raise TypeError, "#{what} must be an Integer, not #{value.class}" unless value.is_a?(Integer)
        raise Invalid, "#{what} must be #{least} to #{most}" unless value.between?(least, most)
      end
    end
  end
end
