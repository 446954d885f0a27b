//! The manual pages and the completions of the command.

use std::path::Path;

pub const SUBCOMMANDS: [&str; 8] =
    ["run", "holders", "list", "leader", "wait", "reap", "evict", "doctor"];

/// A file that the build has generated.
pub fn asset(name: &str) -> String {
    let path = Path::new(env!("PORTALOCK_ASSETS")).join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
