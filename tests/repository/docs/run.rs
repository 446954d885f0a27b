//! Runs programs with a time limit, and checks that they succeed.

use std::process::Command;
use std::time::Duration;

use super::markdown::Block;
use crate::support::Server;
use crate::support::process::succeed;

/// The server's URL on all pages.
pub const SERVER: &str = "redis://127.0.0.1:6379";

/// Longer than a build takes on a busy machine.
const LIMIT: Duration = Duration::from_secs(240);

/// The text of a block with the URL of the test's server. Panics if the text names any other
/// server.
pub fn at(server: &Server, block: &Block) -> String {
    let others = block.body.replace(SERVER, "");
    let is_alone = !others.contains("redis://") && !others.contains("unix://");
    assert!(is_alone || block.is_not_run(), "{}: the block names another server", block.position());
    block.body.replace(SERVER, &server.tcp_url())
}

/// Runs a program of a page. If its text prints the common greeting, the output must contain it.
pub fn run_program(block: &Block, command: &mut Command) -> String {
    const WORDS: &str = "I am the only one here.";
    let said = run(&block.position(), command);
    assert!(said.contains(WORDS) || !block.body.contains(WORDS), "{}: {said}", block.position());
    said
}

/// Runs a command, checks that it succeeds, and returns its output.
pub fn run(position: &str, command: &mut Command) -> String {
    succeed(position, command, LIMIT)
}
