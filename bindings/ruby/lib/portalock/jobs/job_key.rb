# frozen_string_literal: true

require "digest"
require_relative "../../portalock"

module Portalock
  # Writes the key of a job as a part of its lock's name. Workers of all versions have to agree on it.
  # @api private
  module JobKey
    # The longest key that is part of a name as it is, in bytes.
    LONGEST = 512
    private_constant :LONGEST

    class << self
      # The parentheses keep a key from ending like the other channels of a lock.
      def lock_name(group, key) = "#{Arguments.relabel(group.to_s)}(#{text(key)})"

      def incomplete?(key) = key.is_a?(Hash) ? key.value?(nil) : [key].flatten(1).include?(nil)

      # @raise [TypeError] the key has an object without a lasting text
      def text(key)
        text = outer(key).join(",")
        text.bytesize > LONGEST ? Digest::SHA256.hexdigest(text) : text
      end

      private

      # A hash at the end is how keyword arguments arrive, and needs no brackets to be unique.
      def outer(key)
        return pairs(key) if key.is_a?(Hash)
        return [word(key)] unless key.is_a?(Array)

        key.last.is_a?(Hash) ? words(key[...-1]) + pairs(key.last) : words(key)
      end

      def words(parts) = parts.map { |part| word(part) }

      # The order is that of the texts before their escapes.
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

      # The text of most other objects has their address. Each job would have a lock of its own.
      def identity(object)
        return object.to_global_id.to_s if object.respond_to?(:to_global_id)
        return instant(object).getutc.strftime("%FT%TZ") if object.respond_to?(:hour) && object.respond_to?(:to_time)
        return object.iso8601.to_s if object.respond_to?(:iso8601)

        raise TypeError, "a #{object.class} cannot be in the key of a job"
      end

      def instant(object) = object.respond_to?(:getutc) ? object : object.to_time

      # In a cluster, braces have a meaning.
      def escape(word)
        hex = ->(bytes) { bytes.each_byte.map { |byte| format("%%%02X", byte) }.join }
        word.dup.force_encoding(Encoding::UTF_8).scrub(&hex).gsub(/[,{}[:cntrl:]]/, &hex)
      end
    end
  end
end
