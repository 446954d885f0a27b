# frozen_string_literal: true

# Builds the shared library with cargo while a gem is installed that does not carry it. The crate is beside this file,
# or it is the checkout that Bundler has made. With --use-system-libraries, an installed library replaces the build.

require "shellwords"
require_relative "../../lib/portalock/library"

# Writes the Makefile that RubyGems runs, and ends.
def install_with(*commands)
  File.write("Makefile", <<~MAKE)
    # RubyGems says where, here or as an argument of make.
    sitearchdir = #{RbConfig::MAKEFILE_CONFIG.fetch("sitearchdir")}

    all clean:

    install:
    \t#{commands.join("\n\t")}

    .PHONY: all install clean
  MAKE
  exit
end

# Quotes words for a command in a Makefile.
def quoted(*words) = words.shelljoin.gsub("$", "$$")

CRATE = ["crate", "../../../.."].map { |path| File.expand_path(path, __dir__) }
                                .find { |path| File.exist?(File.join(path, "include/portalock.h")) }
# A gem without the sources uses the library of the system.
install_with unless CRATE

NEEDED = File.read(File.join(CRATE, "Cargo.toml"))[/^rust-version = "(.+)"/, 1]

def library_installed?
  require "ffi"
  Portalock::Library.find { |path| FFI::DynamicLibrary.open(path, FFI::DynamicLibrary::RTLD_LAZY) }
rescue LoadError
  false
end

def do_without_cargo(words)
  install_with if library_installed?
  abort <<~WORDS
    portalock: #{words}
    This gem builds its library with Rust #{NEEDED} or newer, from https://rustup.rs or your distribution. For Linux
    on x86_64 and aarch64, and for macOS on arm64, there are gems that contain the library, and need no Rust.
  WORDS
end

def version_of_cargo
  `cargo --version`[/\d+\.\d+\.\d+/]
rescue SystemCallError
  do_without_cargo("cargo is missing.")
end

# PORTALOCK_LIBRARY alone does not skip the build, because an application may set it only while it installs its gems.
install_with if ARGV.include?("--use-system-libraries") && library_installed?

found = version_of_cargo or do_without_cargo("cargo does not report its version.")
do_without_cargo("cargo is too old: #{found}.") if Gem::Version.new(found) < Gem::Version.new(NEEDED)

debug = ENV["PORTALOCK_BUILD_TYPE"] == "Debug"
target = ENV.fetch("CARGO_TARGET_DIR", "target")
# macOS 27 refuses some libraries that Rust before 1.98 has stripped. Without the word "none", cargo strips whatever
# has no debug information.
unstripped = ['profile.dev.strip="none"', 'profile.release.strip="none"']
settings = [
  "profile.release.debug=false",
  *(RUBY_PLATFORM.include?("darwin") ? unstripped : ["profile.release.strip=true"]),
  # For musl, the Rust of rustup links statically by default, and then makes no shared library.
  %(target.'cfg(target_env="musl")'.rustflags=["-Ctarget-feature=-crt-static"])
]
library = File.join(target, debug ? "debug" : "release", Portalock::Library::PLAIN)
install_with(
  # `cargo build` would also make an rlib, and cargo then skips link-time optimisation.
  quoted("cargo", "rustc", "--locked", "--lib", "--crate-type", "cdylib",
         "--profile", debug ? "dev" : "release", "--target-dir", target,
         "--manifest-path", File.join(CRATE, "Cargo.toml"), *settings.map { |setting| "--config=#{setting}" }),
  "mkdir -p '$(DESTDIR)$(sitearchdir)/portalock'",
  "cp #{quoted(library)} '$(DESTDIR)$(sitearchdir)/portalock/'",
  "rm -rf target"
)
