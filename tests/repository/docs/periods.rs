//! Each language's recipe for a scheduled job runs it once, and waits for Redis only for a while.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::markdown::{Block, Page};
use super::run::run;
use super::{compiled, interpreted};
use crate::support::Server;
use crate::support::process::Running;

/// What replaces the two minutes of the recipes.
const LIMIT: Duration = Duration::from_secs(8);

/// Returns the recipe of a page, with a shorter limit in place of its own.
fn recipe(page: &str, limit: &str, shorter: &str) -> Block {
    let mut blocks = Page::read(Path::new(page)).blocks().into_iter();
    let has_period = |body: &str| body.contains("hold_at_least") || body.contains("HoldAtLeast");
    let mut block = blocks.find(|block| has_period(&block.body)).expect(page);
    assert!(block.body.contains(limit), "{page} lacks the limit {limit}");
    block.body = block.body.replace(limit, shorter);
    block
}

/// Starts the program on a first host, on a second one, and on one that cannot reach the server.
fn check(block: &Block, server: Server, program: &mut Command) {
    let ran_job = |said: &str| said.contains("sending the") || said.contains("writing the");
    assert!(ran_job(&run(&block.position(), program)), "{}", block.position());
    let second = Running::start(program).wait();
    assert!(!ran_job(&second.out) && second.err.lines().count() <= 1, "{second:?}");
    // A host that had waited in the queue would report a timeout.
    assert!(!second.err.contains("not acquired in"), "{second:?}");

    drop(server);
    let begin = Instant::now();
    let late = Running::start(program).wait();
    assert!(!late.status.success() && !ran_job(&late.out), "{late:?}");
    assert!(begin.elapsed() >= LIMIT, "{}: it does not outlast an outage", block.position());
}

#[test]
fn in_c_and_cpp() {
    for (language, block) in [
        (compiled::C, recipe("docs/c.md", "120000", "8000")),
        (compiled::CPP, recipe("docs/cpp.md", "2min", "8s")),
    ] {
        let server = Server::start();
        let program = language.build(&server, &block);
        check(&block, server, &mut program.command());
    }
}

#[test]
fn in_go() {
    let block = recipe("bindings/go/README.md", "2*time.Minute", "8*time.Second");
    let (server, dir) = (Server::start(), tempfile::tempdir().unwrap());
    compiled::make_module(dir.path());
    let mut program = compiled::build_go(dir.path(), &server, &block);
    check(&block, server, &mut program);
}

#[test]
fn in_rust() {
    let block = recipe("docs/rust.md", "from_secs(120)", "from_secs(8)");
    let (server, dir) = (Server::start(), tempfile::tempdir().unwrap());
    let program = compiled::build_rust(dir.path(), &server, &block);
    check(&block, server, &mut Command::new(program));
}

#[test]
fn in_ruby() {
    for page in ["bindings/ruby/README.md", "docs/recipes.md"] {
        let block = recipe(page, "timeout: 120", "timeout: 8");
        let (server, dir) = (Server::start(), tempfile::tempdir().unwrap());
        let source = dir.path().join("snippet.rb");
        std::fs::write(&source, interpreted::ruby_source(&server, &block)).unwrap();
        check(&block, server, &mut crate::support::program::ruby(source.to_str().unwrap()));
    }
}
