//! A daemon is reloaded with SIGHUP, and loses its lock later.

use std::thread::sleep;
use std::time::Duration;

use crate::portalock;
use crate::process::Running;
use crate::support::Server;

const DAEMON: &str = "trap 'echo reloads' HUP QUIT; trap 'echo stops; exit' TERM; echo runs; \
    while :; do sleep 0.05 & wait; done";

fn reload_and_lose(server: &Server, run: &Running, signals: &[i32]) {
    run.await_out("runs");
    for signal in signals {
        run.signal(*signal);
    }
    run.await_out("reloads");
    sleep(Duration::from_millis(300));
    assert!(server.kill_client(&server.member("x").unwrap()));
}

fn campaign(server: &Server, grace: &str) -> Running {
    let words = ["run", "--campaign", "--signal-command-only", "--grace", grace, "x", "-c", DAEMON];
    portalock(server).args(&words).start()
}

#[test]
fn a_reload_that_the_job_has_outlived_by_its_grace_does_not_end_the_campaign() {
    let server = Server::start();
    let run = campaign(&server, "200ms");
    reload_and_lose(&server, &run, &[libc::SIGHUP]);
    run.await_out("\nruns");
}

#[test]
fn a_signal_that_may_mean_more_than_a_reload_ends_the_campaign() {
    for (grace, signals) in [
        ("10m", &[libc::SIGHUP][..]),
        ("200ms", &[libc::SIGHUP, libc::SIGCONT]),
        ("200ms", &[libc::SIGQUIT]),
        ("200ms", &[libc::SIGHUP, libc::SIGQUIT]),
    ] {
        let server = Server::start();
        let run = campaign(&server, grace);
        reload_and_lose(&server, &run, signals);
        assert_eq!(run.wait().code(), 75, "{signals:?}");
    }
}

#[test]
fn after_a_reload_stop_still_sends_sigterm_to_the_helpers() {
    let server = Server::start();
    let command = "trap : HUP; sh -c \"$0\" & while :; do wait; done";
    let words = ["run", "--on-lost=stop", "--grace=10m", "x", "sh", "-c", command, DAEMON];
    let run = portalock(&server).args(&words).start();
    reload_and_lose(&server, &run, &[libc::SIGHUP]);
    run.await_out("stops");
    assert_eq!(run.wait().code(), 75);
}
