# frozen_string_literal: true

require "open3"

module Portalock
  # Finds the shared library.
  # @api private
  module Library
    # The name with the version of the ABI, which programs are linked with.
    SONAME = RUBY_PLATFORM.include?("darwin") ? "libportalock.0.dylib" : "libportalock.so.0"
    PLAIN = RUBY_PLATFORM.include?("darwin") ? "libportalock.dylib" : "libportalock.so"
    # A prebuilt gem for Linux has this library for musl, beside the one for glibc.
    MUSL = "libportalock.musl.so"

    class << self
      # @yieldparam path [String] the path to try. The block raises LoadError if it cannot load the library
      # @return [Object] the result of the block for the first path that works
      # @raise [LoadError] names all paths, and why each of them failed
      def find
        failures = []
        candidates.each do |path|
          # A path need not be valid text in the locale, and FFI's messages about it are binary.
          return yield(path.b)
        rescue LoadError => e
          failures << "  #{path.b}: #{e.message.b.lines.first.to_s.strip}"
        end
        raise LoadError, complaint(failures)
      end

      # The paths to try. If the environment names a library, that is the only one, so that a wrong name is
      # reported. The list is lazy, so that a gem with its own library starts no child process.
      # @return [Enumerable<String>]
      def candidates(env = ENV)
        named = env.fetch("PORTALOCK_LIBRARY", "")
        return [named] unless named.empty?

        [-> { bundled }, -> { from_pkg_config }, -> { [SONAME, PLAIN] }].lazy.flat_map(&:call).uniq
      end

      private

      # RubyGems may keep what it builds for a gem in a folder of its own.
      def bundled
        built = Gem.loaded_specs["portalock"]&.extension_dir if defined?(Gem.loaded_specs)
        folders = [__dir__, built && File.join(built, "portalock")].compact
        names = RUBY_PLATFORM.include?("musl") ? [MUSL, PLAIN, SONAME] : [PLAIN, SONAME]
        folders.product(names).map { |parts| File.join(parts) }.select { |path| File.exist?(path) }
      end

      # Ignores the exit status, which is not available if the program ignores SIGCHLD or reaps all its children.
      # pkg-config prints no folder if it fails.
      def from_pkg_config
        folder = Open3.capture3("pkg-config", "--variable=libdir", "portalock", binmode: true).first.strip
        return [] if folder.empty?

        [SONAME, PLAIN].map { |name| File.join(folder, name) }
      rescue SystemCallError, IOError, ThreadError
        [] # There is no pkg-config, or Ruby cannot run it: a standard stream is closed, or no thread can start.
      end

      def complaint(failures)
        <<~WORDS.force_encoding(Encoding::UTF_8).scrub
          portalock: the shared library cannot be loaded. These were tried:
          #{failures.join("\n")}
          (in this order: $PORTALOCK_LIBRARY alone if it is set, #{__dir__.b}, pkg-config, the system's folders)
        WORDS
      end
    end
  end
end
