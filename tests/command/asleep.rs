//! The run and its guard count the time for which the machine was asleep.

use std::process::Command;

use tempfile::TempDir;

use crate::portalock;
use crate::process::{LONG, Running};
use crate::signals::is_running;
use crate::support::process::succeed;
use crate::support::program::root;
use crate::support::{Server, wait_until};

/// A run whose times are so long that only the sleep can use them up.
struct Laptop {
    run: Running,
    job: i32,
    dir: TempDir,
}

impl Laptop {
    fn start(server: &Server, times: &[&str]) -> Self {
        let dir = TempDir::new().unwrap();
        let library = dir.path().join("asleep.so");
        let mut compile = Command::new("cc");
        compile.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(root().join("tests/c/asleep.c"));
        succeed("cc", &mut compile, LONG);

        let job = "trap 'echo told' TERM; echo $$; while :; do sleep 0.01; done";
        let mut program = portalock(server).arg("run").args(times).args(&["x", "-c", job]);
        program.env("LD_PRELOAD", library.to_str().unwrap());
        program.env("ASLEEP", dir.path().join("asleep").to_str().unwrap());
        let run = program.start();
        run.await_out("\n");
        let job = run.out().trim().parse().unwrap();
        Self { run, job, dir }
    }

    fn sleep_for_an_hour(&self) {
        std::fs::write(self.dir.path().join("asleep"), "").unwrap();
    }
}

#[test]
fn a_job_whose_grace_has_passed_asleep_is_killed_without_sigterm() {
    let server = Server::start();
    let laptop = Laptop::start(&server, &["--session-timeout=4", "--grace=10m"]);
    server.stop();
    laptop.sleep_for_an_hour();

    let ended = laptop.run.wait();
    assert_eq!((ended.code(), ended.out.lines().count()), (75, 1), "{ended:?}");
    assert!(ended.err.contains("portalock kills the command"), "{ended:?}");
}

/// The library's next timer is minutes away, so it does not notice the sleep.
#[test]
fn the_guard_stops_the_job_before_the_library_reports_the_loss() {
    let server = Server::start();
    let laptop = Laptop::start(&server, &["--session-timeout=30m", "--grace=10m"]);
    server.stop();
    laptop.sleep_for_an_hour();

    assert!(wait_until(LONG, || is_running(laptop.job) != Some(true)));
}
