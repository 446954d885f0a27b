//! Proves that CMake and the gem get link-time optimisation (LTO) for the library. Cargo silently
//! skips it if one of the crate types is `rlib`. A real build would take minutes, so these tests use
//! the real manifest and build scripts with empty sources.

use std::process::Command;

use tempfile::TempDir;

use super::{root, run};

/// Makes a project without code and without dependencies in the current folder.
const EMPTY_PROJECT: &str = r#"
    mkdir -p src bindings/ruby
    cp -r "$ROOT/CMakeLists.txt" "$ROOT/cmake" "$ROOT/include" .
    cp -r "$ROOT/bindings/ruby/ext" "$ROOT/bindings/ruby/lib" bindings/ruby
    awk '/^\[/ { keep = /^\[(package|lib|\[bin\]|profile.release)\]$/ } keep' "$ROOT/Cargo.toml" >Cargo.toml
    printf '[features]\ncommand = []\n' >>Cargo.toml
    touch src/lib.rs
    echo 'fn main() {}' >src/main.rs
    cargo generate-lockfile
"#;

/// Runs a script in an empty project, and returns whether it has compiled a shared library with LTO.
fn has_lto(script: &str) -> bool {
    let dir = TempDir::new().unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("{EMPTY_PROJECT}\n{{ {script}; }} 2>&1")]).current_dir(&dir);
    shell.env("ROOT", root()).env("CARGO_TERM_VERBOSE", "true");
    // Optimising the standard library would take most of the time.
    let said = run(shell.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"));
    assert!(said.contains("--crate-type cdylib"), "{said}");
    said.lines().any(|line| line.contains("--crate-type cdylib") && line.contains("-C lto=thin"))
}

fn cmake_has_lto(settings: &str) -> bool {
    has_lto(&format!("cmake -B build -DPORTALOCK_INSTALL=OFF {settings}; cmake --build build"))
}

#[test]
fn cmake_uses_lto_by_default_only_without_the_command() {
    assert!(cmake_has_lto("-DPORTALOCK_COMMAND=OFF"));
    assert!(!cmake_has_lto("-DPORTALOCK_COMMAND=ON"));
}

#[test]
fn cmake_uses_lto_with_the_command_on_request() {
    assert!(cmake_has_lto("-DPORTALOCK_COMMAND=ON -DPORTALOCK_LTO=ON"));
}

/// With LTO and visible symbols, the static library does not link beside another Rust library.
#[test]
fn cmake_uses_lto_only_on_request_if_it_cannot_hide_symbols() {
    let no_tools =
        "-DPORTALOCK_COMMAND=OFF -DCMAKE_LINKER=/bin/false -DPORTALOCK_GNU_LD_$(uname -m)=OFF";
    assert!(!cmake_has_lto(no_tools));
    assert!(cmake_has_lto(&format!("{no_tools} -DPORTALOCK_LTO=ON")));
}

#[test]
fn the_gem_uses_lto() {
    assert!(has_lto("ruby bindings/ruby/ext/portalock/extconf.rb; make install sitearchdir=gem"));
}
