//! Tests that judge the repository, and not the behaviour of a lock: the pages, the header and the
//! ABI, the installation, and `./dev`. `./dev check` runs them.

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod abi;
#[cfg(feature = "command")]
mod assets;
mod dev;
mod docs;
mod go;
mod header;
mod install;
#[cfg(feature = "tls")]
mod nginx;
mod notices;
mod older_library;
#[cfg(all(feature = "command", feature = "tls"))]
mod recipes;
mod release;
mod ruby;
mod symbols;
