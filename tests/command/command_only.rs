//! `--signal-command-only` and `--on-lost=stop`: the command stops its own workers.

use crate::portalock;
use crate::process::Running;
use crate::support::Server;

const WORKER: &str = "trap 'echo terminated; exit' TERM; trap 'echo finished; exit' USR1; echo in; while :; do sleep 0.01; done";

/// Ends the worker after a time in which a wrong signal would have reached it.
const FINISH_LATE: &str = "sleep 0.3; kill -USR1 $!; wait";

fn start(server: &Server, handler: &str) -> Running {
    start_with(server, "--signal-command-only", handler)
}

/// A run whose command has a worker, and does this on SIGTERM and SIGHUP.
fn start_with(server: &Server, option: &str, handler: &str) -> Running {
    let command = format!("trap '{handler}' TERM HUP; sh -c \"$0\" & wait");
    let words = ["run", option, "--grace=10m", "x", "sh", "-c", &command, WORKER];
    let run = portalock(server).args(&words).start();
    run.await_out("in");
    run
}

#[test]
fn a_worker_gets_no_signal_before_the_command_has_ended() {
    let server = Server::start();
    for signal in [libc::SIGTERM, libc::SIGHUP] {
        for (handler, out) in
            [(&*format!("{FINISH_LATE}; exit 3"), "in\nfinished\n"), ("exit 3", "in\nterminated\n")]
        {
            let run = start(&server, handler);
            run.signal(signal);
            let ended = run.wait();
            assert_eq!((ended.code(), &*ended.out), (3, out));
        }
    }
}

#[test]
fn with_on_lost_stop_a_worker_gets_no_signal_before_the_command_has_ended() {
    let server = Server::start();
    for (handler, out) in
        [(&*format!("{FINISH_LATE}; exit"), "in\nfinished\n"), ("exit", "in\nterminated\n")]
    {
        let run = start_with(&server, "--on-lost=stop", handler);
        assert_eq!(portalock(&server).args(&["evict", "x"]).code(), 0);
        let ended = run.wait();
        assert_eq!((ended.code(), &*ended.out), (75, out));
    }
}

#[test]
fn a_loss_still_ends_the_whole_job() {
    let server = Server::start();
    let run = start(&server, "wait");
    assert!(server.kill_client(&server.member("x").unwrap()));
    let ended = run.wait();
    assert_eq!((ended.code(), &*ended.out), (75, "in\nterminated\n"));
}
