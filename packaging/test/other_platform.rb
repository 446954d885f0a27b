# frozen_string_literal: true

# Makes RubyGems, Bundler and the gem believe that this Ruby is for the platform in $PLATFORM.
Object.send(:remove_const, :RUBY_PLATFORM)
RUBY_PLATFORM = ENV.fetch("PLATFORM")
Gem::Platform.define_singleton_method(:local) { |**| new(RUBY_PLATFORM) }
Gem.platforms = [Gem::Platform::RUBY, Gem::Platform.local]
