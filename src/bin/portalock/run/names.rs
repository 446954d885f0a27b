//! The variables that tell a job under which locks it runs.

use std::process::Command;

use serde_json::Value;

use crate::arguments::Run;
use crate::output::say;

/// The variable with the name of the lock that the command runs under.
const NAME_VARIABLE: &str = "PORTALOCK_NAME";
/// The variable with all lock names of this run and of each `portalock run` that encloses it, as a
/// JSON array.
const NAMES_VARIABLE: &str = "PORTALOCK_NAMES";
/// Linux starts no program with a variable of more than 128 KiB, with its name, the `=` and a NUL.
const MAX_LIST_BYTES: usize = (128 << 10) - NAMES_VARIABLE.len() - 2;

/// The names of the locks that this process runs under, the outermost first.
pub fn outer_names() -> Vec<String> {
    let listed = std::env::var(NAMES_VARIABLE).unwrap_or_default();
    let mut names: Vec<String> = serde_json::from_str(&listed).unwrap_or_default();
    // An outer run of an older portalock sets only `PORTALOCK_NAME`.
    names.extend(std::env::var(NAME_VARIABLE).ok().filter(|name| !names.contains(name)));
    names
}

/// Sets `PORTALOCK_NAME` and `PORTALOCK_NAMES` for the command. In nested runs, `PORTALOCK_NAME`
/// names the innermost run's lock.
pub fn set(command: &mut Command, arguments: &Run) {
    command.env(NAME_VARIABLE, &arguments.name);
    command.env(NAMES_VARIABLE, Value::from(listed(arguments).0).to_string());
}

/// Warns if `PORTALOCK_NAMES` has no room for all names.
pub fn warn_if_cut(arguments: &Run) {
    let (names, all) = listed(arguments);
    if names.len() < all {
        say(&format!(
            "{NAMES_VARIABLE} has room for only the first {} of {all} names",
            names.len()
        ));
    }
}

/// Returns the names that fit into the variable, and how many names there are in all.
fn listed(arguments: &Run) -> (Vec<Value>, usize) {
    let all = outer_names().into_iter().chain(arguments.names().cloned());
    let all: Vec<_> = all.map(Value::from).collect();
    // Count the bytes of the JSON array: the opening bracket, and each name with a comma or the
    // closing bracket.
    let (count, mut bytes) = (all.len(), 1);
    let fits = |name: &Value| {
        bytes += name.to_string().len() + 1;
        bytes <= MAX_LIST_BYTES
    };
    (all.into_iter().take_while(fits).collect(), count)
}
