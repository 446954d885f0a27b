//! The job ends while the server stalls.

use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::portalock;
use crate::process::Running;
use crate::support::{Server, timing};

/// A run whose job ends with its input.
fn start(server: &Server, words: &[&str]) -> Running {
    let program = portalock(server).args(&["run", "--session-timeout", "10m"]).args(words);
    let mut program = program.args(&["-c", "echo in; read word; exit 5"]);
    program.command().stdin(Stdio::piped());
    let run = program.start();
    run.await_out("in");
    run
}

#[test]
fn a_job_that_ends_in_a_stall_runs_once_and_keeps_its_status() {
    let server = Server::start();
    let mut runs = [&["a"][..], &["--campaign", "b"], &["--permits=2", "c"], &["--with=e", "d"]]
        .map(|words| start(&server, words));
    server.stop();
    for run in &mut runs {
        drop(run.input());
    }
    // Longer than the connect timeout.
    std::thread::sleep(Duration::from_secs(7));
    server.cont();
    for ended in runs.map(Running::wait) {
        assert_eq!((ended.code(), &*ended.out, &*ended.err), (5, "in\n", ""));
    }
}

#[test]
fn a_signal_ends_the_wait_for_the_release() {
    let server = Server::start();
    let run = start(&server, &["--campaign", "x"]);
    server.stop();
    let (begun, patience) = (Instant::now(), Duration::from_secs(2));
    run.signal(libc::SIGTERM);
    let ended = run.wait();
    assert!((patience..timing::at_most(patience * 2)).contains(&begun.elapsed()));
    assert!(ended.code() == 75 && ended.err.contains("has not confirmed"), "{ended:?}");
}
