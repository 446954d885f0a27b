//! Sets the soname of the shared library, and keeps the library loaded after `dlclose`. With the
//! feature `command`, also makes the completions and manual pages of the command.

#[cfg(feature = "command")]
#[allow(dead_code)]
#[path = "src/bin/portalock/arguments.rs"]
mod arguments;
#[cfg(feature = "command")]
#[path = "src/bin/portalock/assets.rs"]
mod assets;
#[cfg(feature = "command")]
#[allow(dead_code)]
#[path = "src/bin/portalock/exit.rs"]
mod exit;
#[cfg(feature = "command")]
#[allow(dead_code)]
#[path = "src/bin/portalock/pages.rs"]
mod pages;

// The feature `mutants` enables clap without using it. Cargo.toml gives the reason.
#[cfg(feature = "mutants")]
use clap as _;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-check-cfg=cfg(instrumented)"); // set by `./dev sanitize`
    println!("cargo:rustc-check-cfg=cfg(portalock_prebuilt)"); // set by `./dev package`
    println!("cargo:rustc-check-cfg=cfg(like_macos)"); // set by `./dev check`
    name_the_shared_object();
    #[cfg(feature = "command")]
    assets::make();
}

/// Cargo passes `rustc-cdylib-link-arg` on to every shared library that depends on this crate. So
/// our name goes into `rustc-link-arg`, which stays within this package.
fn name_the_shared_object() {
    let os = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    let major = std::env::var("CARGO_PKG_VERSION_MAJOR").unwrap_or_default();
    match os.as_str() {
        "linux" | "freebsd" => {
            println!("cargo:rustc-link-arg=-Wl,-soname,libportalock.so.{major}");
            // The command gets that argument too, but must not pass for the library.
            if cfg!(feature = "command") {
                println!("cargo:rustc-link-arg-bins=-Wl,-soname,portalock");
            }
            // The keep-alive thread runs this code, so dlclose must unload no library that has it.
            println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
        }
        // The linker ignores an install name for a program.
        "macos" => {
            println!("cargo:rustc-link-arg=-Wl,-install_name,@rpath/libportalock.{major}.dylib");
        }
        _ => {}
    }
}
