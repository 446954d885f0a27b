//! Fencing tokens rise across processes, crashes and versions, because all draw from one counter.

use crate::peers::Version;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, ms};

const NAME: &str = "fenced";

#[test]
fn tokens_rise_across_both_libraries_and_crashes() {
    let server = Server::start();
    let ours = || Worker::spawn_with(&server.tcp_url(), NAME, &["fencing=1"]);
    let theirs = || Version::V4_5_0.spawn(&server, NAME);
    let mut last = 0;
    for dies in [false, true, false, true] {
        for mut worker in [ours(), theirs(), ours()] {
            worker.expect("x 20000", "got x");
            let token = worker.token();
            assert!(token > last, "{token} after {last}");
            last = token;
            if dies {
                worker.kill();
            } else {
                worker.expect("r", "released");
            }
        }
    }
}

#[test]
fn tokens_rise_while_both_libraries_wait_in_turn() {
    let server = Server::start();
    let mut workers = [
        Worker::spawn_with(&server.tcp_url(), NAME, &["fencing=1"]),
        Version::V4_5_0.spawn(&server, NAME),
    ];
    // Each waiter is a member only for a moment, and then backs off. So count their joins.
    let subscriptions = || server.command_counts()["subscribe"];
    let mut last = 0;
    workers[0].expect("x 20000", "got x");
    for round in 0..8 {
        let (holder, waiter) = (round % 2, (round + 1) % 2);
        let drawn = workers[holder].token();
        assert!(drawn > last, "{drawn} after {last}");
        last = drawn;
        let before = subscriptions();
        workers[waiter].tell("x 20000");
        assert!(wait_until(LONG, || subscriptions() > before), "round {round}: nobody asks");
        assert!(workers[waiter].is_silent(ms(400)), "round {round}: both hold");
        workers[holder].expect("r", "released");
        workers[waiter].await_line("got x", LONG * 2);
    }
}
