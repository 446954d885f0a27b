//! `--hold-at-most`: a job that hangs loses its lock.

use std::time::{Duration, Instant};

use crate::portalock;
use crate::process::{LONG, Running, await_end};
use crate::signals::is_stopped;
use crate::support::reconnect::settled;
use crate::support::{Server, timing, wait_until};

/// Long enough for a busy machine to start the job.
const LIMIT: Duration = Duration::from_secs(4);
const HANGS: &str = "echo $$; exec sleep 600";

fn start(server: &Server, words: &str, job: &str) -> Running {
    let program = portalock(server).args(&["run", "--hold-at-most", &LIMIT.as_secs().to_string()]);
    program.args(&Vec::from_iter(words.split(' '))).args(&["-c", job]).start()
}

fn job_of(run: &Running) -> i32 {
    run.await_out("\n");
    run.out().trim().parse().unwrap()
}

fn is_free(server: &Server, name: &str) -> bool {
    portalock(server).args(&["run", "-n", name, "true"]).code() == 0
}

#[test]
fn the_limit_ends_the_job_and_frees_each_kind_of_lock() {
    let (server, begun) = (settled(), Instant::now());
    let runs = [
        "a",
        "-s b",
        "--permits 2 c",
        "--with e d",
        "--reconnect --session-timeout 4 --grace 0.5 f",
        "--hold-at-least 1 g",
        "--hold-at-least 4 h",
    ]
    .map(|words| start(&server, words, HANGS));
    for run in runs {
        let ended = run.wait();
        assert!(ended.code() == 75 && ended.err.contains("4000 ms (hold_at_most)"), "{ended:?}");
        assert!((LIMIT..timing::at_most(LIMIT * 3)).contains(&begun.elapsed()));
    }
    assert!(wait_until(LONG, || portalock(&server).args(&["list", "--json"]).run().out == "[]\n"));
}

#[test]
fn a_job_that_goes_on_keeps_others_out_only_for_its_grace() {
    let (server, begun) = (Server::start(), Instant::now());
    let runs = ["--on-lost=term --grace 1 a", "--on-lost=ignore --grace 1 --hold-at-least 5 b"]
        .map(|words| start(&server, words, "trap '' TERM; echo $$; exec sleep 60"));
    for (run, name) in runs.iter().zip(["a", "b"]) {
        let job = job_of(run);
        assert_eq!(
            portalock(&server).args(&["run", name, "-c", &format!("kill -KILL {job}")]).code(),
            0
        );
        assert!(begun.elapsed() >= LIMIT + Duration::from_secs(1));
    }
    assert_eq!(runs.map(|run| run.wait().code()), [75, 128 + 9]);
}

#[test]
fn a_campaign_starts_the_job_again_after_the_limit() {
    let server = Server::start();
    let runs = ["a", "--permits 1 b", "--hold-at-least 5 c"].map(|words| {
        start(&server, &format!("--campaign --grace 10m {words}"), "echo in; exec sleep 600")
    });
    for run in runs {
        run.await_out("in\nin\n");
    }
}

#[test]
fn a_longer_period_and_its_lingering_outlast_the_limit() {
    let server = Server::start();
    let [brief, hung, unlingering] = [("a", "exit 3"), ("b", HANGS), ("--no-linger c", HANGS)]
        .map(|(words, job)| start(&server, &format!("--grace 0 --hold-at-least 1h {words}"), job));
    await_end(job_of(&hung));
    assert_eq!(unlingering.wait().code(), 75);
    // The runs that linger must not leave after their limit.
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(["a", "b", "c"].map(|name| server.members(name)), [1, 1, 0]);
    assert_eq!(brief.err(), "");
    for (run, code) in [(brief, 3), (hung, 75)] {
        run.signal(libc::SIGTERM);
        assert_eq!(run.wait().code(), code);
    }
    assert_eq!(["a", "b", "c"].map(|name| is_free(&server, name)), [false; 3]);
}

#[test]
fn the_guard_stops_the_job_at_the_limit_if_portalock_stands_still() {
    let server = Server::start();
    let runs = ["a", "--hold-at-least 1h --no-linger b"].map(|words| {
        let run = start(&server, &format!("--session-timeout 10m --grace 0.5 {words}"), HANGS);
        job_of(&run);
        run.signal(libc::SIGSTOP);
        run
    });
    for run in runs {
        assert!(wait_until(LONG, || is_stopped(job_of(&run))));
        run.signal(libc::SIGCONT);
        assert_eq!(run.wait().code(), 75);
    }
}

#[test]
fn a_limit_is_from_zero_to_a_year() {
    let server = Server::start();
    for bad in ["-1", "nan", "inf", "soon", "400d", ""] {
        let ended = portalock(&server).args(&["run", "--hold-at-most", bad, "x", "true"]).run();
        assert!(ended.code() == 64 && ended.err.contains("--hold-at-most"), "{ended:?}");
    }
    for good in ["0", "1h", "366d"] {
        let words = format!("--hold-at-most {good} --hold-at-least 366d --no-linger {good}");
        assert_eq!(start(&server, &words, "exit 3").wait().code(), 3);
    }
}
