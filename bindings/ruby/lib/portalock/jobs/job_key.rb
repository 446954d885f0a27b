# frozen_string_literal: true

require "digest"
require_relative "../../portalock"

module Portalock
  # Turns the key of a job into the text that is part of its lock's name. This text must stay the same in all versions
  # of the gem, or old and new workers would not limit each other.
  # @api private
  module JobKey
    # The longest key, in bytes, that appears in a lock's name unchanged. A longer key is replaced by its SHA-256.
    LONGEST = 512
    private_constant :LONGEST

    class << self
      # The parentheses keep the name from ending in a suffix that the library uses for a lock's other channels, such as
      # <tt>-lock-events</tt>.
      def lock_name(group, key) = "#{Arguments.relabel(group.to_s)}(#{text(key)})"

      def incomplete?(key) = key.is_a?(Hash) ? key.value?(nil) : [key].flatten(1).include?(nil)

      # @raise [TypeError] the key contains an object that has no text which is the same in every process
      def text(key)
        text = outer(key).join(",")
        text.bytesize > LONGEST ? Digest::SHA256.hexdigest(text) : text
      end

      private

      # Returns the *words* of a key: the texts of its top-level parts, which {text} joins with commas. Keyword
      # arguments arrive as a hash at the end of an array. Its names and values become words too, without the brackets
      # that a nested hash gets.
      def outer(key)
        return pairs(key) if key.is_a?(Hash)
        return [word(key)] unless key.is_a?(Array)

        key.last.is_a?(Hash) ? words(key[...-1]) + pairs(key.last) : words(key)
      end

      def words(parts) = parts.map { |part| word(part) }

      # Returns the keys and values of a hash as words. The pairs are sorted by their texts before escaping.
      def pairs(hash) = hash.sort_by { |pair| pair.map { |part| plain(part) } }.flat_map { |pair| words(pair) }

      def word(part) = part.is_a?(Array) || part.is_a?(Hash) ? plain(part) : escape(plain(part))

      def plain(part)
        case part
        when Array then "[#{words(part).join(",")}]"
        when Hash then "[#{pairs(part).join(",")}]"
        when String, Symbol, Numeric, true, false, nil then part.to_s
        else identity(part)
        end
      end

      # Returns the text of a record, a time or a date. Other objects are refused: their +to_s+ usually contains their
      # address, so each job would get a lock of its own.
      def identity(object)
        return object.to_global_id.to_s if object.respond_to?(:to_global_id)
        return instant(object).getutc.strftime("%FT%TZ") if object.respond_to?(:hour) && object.respond_to?(:to_time)
        return object.iso8601.to_s if object.respond_to?(:iso8601)

        raise TypeError, "a #{object.class} cannot be in the key of a job"
      end

      def instant(object) = object.respond_to?(:getutc) ? object : object.to_time

      # Percent-encodes commas, braces, control characters and invalid bytes. In Redis Cluster, braces would choose the
      # hash slot.
      def escape(word)
        hex = ->(bytes) { bytes.each_byte.map { |byte| format("%%%02X", byte) }.join }
        word.dup.force_encoding(Encoding::UTF_8).scrub(&hex).gsub(/[,{}[:cntrl:]]/, &hex)
      end
    end
  end
end
