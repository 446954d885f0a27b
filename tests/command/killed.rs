//! With `--reconnect`, the death of the whole job frees the lock at once, and nothing less does.

use crate::portalock;
use crate::process::{LONG, Running, await_end};
use crate::support::reconnect::settled;
use crate::support::{Server, is_alive, signal, wait_until};

/// Far longer than any test waits.
const RECONNECT: &str = "run --reconnect --session-timeout 10m";

fn run(server: &Server, words: &str, job: &str) -> Running {
    let words = format!("{RECONNECT} {words}");
    portalock(server).args(&words.split_whitespace().collect::<Vec<_>>()).args(&["-c", job]).start()
}

/// Starts a job that prints the number of one of its processes. Returns the run and that number.
fn hold(server: &Server, words: &str, job: &str) -> (Running, i32) {
    let holder = run(server, words, job);
    holder.await_out("\n");
    let pid = holder.out().trim().parse().unwrap();
    (holder, pid)
}

#[test]
fn the_next_job_starts_when_the_job_of_a_killed_run_is_dead() {
    let server = settled();
    for (first, next) in [
        ("a", "a"),
        ("-s b", "b"),
        ("--prefix p: --with d c", "--prefix p: --with c d"),
        ("--permits 1 e", "--permits 1 e"),
    ] {
        let (holder, pid) = hold(&server, first, "setsid sleep 60 & echo $!; wait");
        let waiter = run(&server, next, &format!("! kill -0 {pid}"));
        holder.signal(libc::SIGKILL);
        assert_eq!(waiter.wait().code(), 0, "{first}");
    }
}

#[test]
fn a_reservation_stays_as_long_as_the_job_may_live() {
    let server = settled();
    let is_reserved = |name| server.run::<bool>(&["EXISTS", &format!("{name}-lock-hold")]);
    let stubborn = "trap '' TERM; echo $$; exec sleep 60";
    for name in ["term", "ignore"] {
        let (holder, pid) = hold(&server, &format!("--on-lost {name} {name}"), stubborn);
        holder.signal(libc::SIGKILL);
        await_end(holder.pid());
        assert_eq!(run(&server, &format!("-w 0.3 {name}"), "true").wait().code(), 1);
        assert!(is_alive(pid) && is_reserved(name));
        signal(pid, libc::SIGKILL);
    }
    assert!(wait_until(LONG, || !is_reserved("term")));
}

#[test]
fn the_next_job_starts_when_an_evicted_job_has_ended() {
    let server = settled();
    let (holder, pid) = hold(&server, "--grace 10m job", "echo $$; exec sleep 60");
    let waiter = run(&server, "job", &format!("! kill -0 {pid}"));
    assert_eq!(portalock(&server).args(&["evict", "job"]).code(), 0);
    assert_eq!([holder.wait().code(), waiter.wait().code()], [75, 0]);
}
