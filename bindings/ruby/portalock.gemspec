# frozen_string_literal: true

require_relative "lib/portalock/version"

Gem::Specification.new do |spec|
  spec.name = "portalock"
  spec.version = Portalock::VERSION
  spec.authors = ["The portalock authors"]
  spec.summary = "Distributed locks held by a live Redis subscription"
  spec.description = "A lock is held by a connection, not by a key that expires: if the holder's " \
                     "process dies, the lock is free at once. Waiters are served in order."
  spec.homepage = "https://github.com/portalock/portalock"
  spec.license = "BSD-3-Clause"
  spec.required_ruby_version = ">= 3.1"
  # `./dev package` puts the shared object beside the rest, or the sources that it is built from when the gem is
  # installed. Without either, the gem uses the library of the system.
  spec.files = Dir.chdir(__dir__) do
    Dir["lib/**/*.{rb,lua}", "lib/portalock/libportalock.*", "sig/*.rbs", "README.md", "LICENSE", "THIRD-PARTY"]
  end
  if File.exist?(File.join(__dir__, "ext/portalock/crate"))
    spec.files += Dir.chdir(__dir__) { Dir["ext/**/*"].select { |path| File.file?(path) } }
    spec.extensions = ["ext/portalock/extconf.rb"]
  elsif defined?(Bundler) && File.exist?(File.join(__dir__, "../../include/portalock.h"))
    # Bundler keeps the whole checkout, so the library is built from that.
    spec.extensions = ["ext/portalock/extconf.rb"]
  end
  spec.require_paths = ["lib"]
  spec.add_dependency "ffi", "~> 1.15"
  spec.metadata["rubygems_mfa_required"] = "true"
end
