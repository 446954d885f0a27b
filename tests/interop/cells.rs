//! portalock and each version of portalocker take turns on one lock. Each test runs once for each
//! version.

use std::time::Instant;

use crate::peers::Version::{self, *};
use crate::support::Server;
use crate::support::locks::{client, fenced_lock};
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::{LONG, ms};

const NAME: &str = "mixed";

struct Pair {
    _server: Server,
    ours: Worker,
    theirs: Worker,
}

fn pair(version: Version) -> Pair {
    let server = Server::start();
    let ours = Worker::spawn(&server.tcp_url(), NAME);
    let theirs = version.spawn(&server, NAME);
    Pair { _server: server, ours, theirs }
}

/// `late` gets the lock only after `early` has released it, and soon after that.
fn hands_over(early: &mut Worker, late: &mut Worker, first: &str, second: &str) {
    early.expect(first, &format!("got {first}"));
    late.tell(&format!("{second} 8000"));
    assert!(late.is_silent(ms(700)), "got {second} while another holds {first}");
    early.expect("r", "released");
    late.await_line(&format!("got {second}"), LONG);
    late.expect("r", "released");
}

/// Both hold the lock at the same time.
fn hold_together(one: &mut Worker, other: &mut Worker) {
    one.expect("s", "got s");
    other.expect("s 4000", "got s");
    one.expect("r", "released");
    other.expect("r", "released");
}

fn portalocker_holds(version: Version) {
    let Pair { _server, mut ours, mut theirs } = pair(version);
    hands_over(&mut theirs, &mut ours, "x", "x");
    hands_over(&mut theirs, &mut ours, "x", "s");
}

fn portalock_holds(version: Version) {
    let Pair { _server, mut ours, mut theirs } = pair(version);
    hands_over(&mut ours, &mut theirs, "x", "x");
    if version.has_readers() {
        hands_over(&mut ours, &mut theirs, "x", "s");
    }
}

/// Both acquire at the same time. One of them gets the lock, and the other waits for it.
fn both_acquire_at_once(version: Version) {
    let Pair { _server, mut ours, mut theirs } = pair(version);
    for round in 0..20 {
        ours.tell("x 8000");
        theirs.tell("x 8000");
        let begun = Instant::now();
        let ours_first = loop {
            if ours.line(ms(10)).is_some_and(|said| said == "got x") {
                break true;
            }
            if theirs.line(ms(10)).is_some_and(|said| said == "got x") {
                break false;
            }
            assert!(begun.elapsed() < LONG, "round {round}: nobody gets the lock");
        };
        let (first, second) =
            if ours_first { (&mut ours, &mut theirs) } else { (&mut theirs, &mut ours) };
        assert!(second.is_silent(ms(100)), "round {round}: both hold");
        first.expect("r", "released");
        second.await_line("got x", LONG);
        second.expect("r", "released");
    }
}

fn portalocker_holds_shared(version: Version) {
    let Pair { _server, mut ours, mut theirs } = pair(version);
    hold_together(&mut theirs, &mut ours);
    hands_over(&mut theirs, &mut ours, "s", "x");
}

fn portalock_holds_shared(version: Version) {
    let Pair { _server, mut ours, mut theirs } = pair(version);
    hold_together(&mut ours, &mut theirs);
    hands_over(&mut ours, &mut theirs, "s", "x");
}

fn portalocker_crashes(version: Version) {
    let server = Server::start();
    // A crash that is noticed only as a silence takes minutes.
    let mut ours = Worker::spawn_with(&server.tcp_url(), NAME, &["unavailable_ms=300000"]);
    let mut theirs = version.spawn(&server, NAME);
    theirs.expect("x", "got x");
    ours.tell("x 30000");
    assert!(ours.is_silent(ms(300)));
    theirs.kill();
    let took = ours.await_line("got x", LONG);
    assert!(took < at_most(ms(1_500)), "{took:?}");
}

fn portalock_crashes(version: Version) {
    let Pair { _server, mut ours, mut theirs } = pair(version);
    ours.expect("x", "got x");
    theirs.tell("x 30000");
    assert!(theirs.is_silent(ms(300)));
    ours.kill();
    theirs.await_line("got x", LONG);
}

/// A stopped portalocker is reaped a second after the full list of subscribers, which a waiter with
/// a long timeout puts off for up to 3 s. Version 4.4 and later report the loss when they continue.
fn portalocker_is_stopped(version: Version) {
    let Pair { _server, mut ours, mut theirs } = pair(version);
    theirs.expect("x", "got x");
    theirs.stop();
    ours.tell("x 30000");
    let took = ours.await_line("got x", LONG);
    assert!((ms(900)..at_most(ms(4_500))).contains(&took), "{took:?}");
    theirs.cont();
    if version >= V4_4_2 {
        theirs.await_line("lost", LONG);
    }
}

/// A waiting writer holds back later readers as long as they see it. portalocker's writer is on the
/// lock channel only while it asks. So a reader may overtake it, but it must still be served.
fn a_portalocker_writer_before_a_portalock_reader(version: Version) {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.tcp_url(), NAME);
    let mut reader = Worker::spawn(&server.tcp_url(), NAME);
    let mut writer = version.spawn(&server, NAME);
    holder.expect("s", "got s");
    writer.tell("x 9000");
    assert!(writer.is_silent(ms(600)), "a writer holds beside a reader");
    reader.tell("s 8000");
    let joined = reader.line(ms(500)).is_some();
    holder.expect("r", "released");
    if !joined {
        // The reader waits for the writer, or gets the lock while the writer sleeps.
        assert!(reader.line(LONG).is_some() || writer.line(LONG).is_some());
    }
    let _ = reader.line(ms(1_500));
    reader.tell("r");
    assert!(writer.line(LONG).is_some_and(|said| said == "got x"), "the writer is never served");
}

fn a_portalock_writer_before_a_portalocker_reader(version: Version) {
    let server = Server::start();
    let mut holder = version.spawn(&server, NAME);
    let mut reader = version.spawn(&server, NAME);
    let mut writer = Worker::spawn(&server.tcp_url(), NAME);
    holder.expect("s", "got s");
    writer.tell("x 9000");
    assert!(writer.is_silent(ms(300)), "a writer holds beside a reader");
    reader.tell("s 9000");
    assert!(reader.is_silent(ms(800)), "a reader overtakes a waiting writer");
    holder.expect("r", "released");
    writer.await_line("got x", LONG);
    assert!(reader.is_silent(ms(300)), "a reader holds beside a writer");
    writer.expect("r", "released");
    reader.await_line("got s", LONG);
}

/// Both draw from the same counter.
#[test]
fn fencing_tokens_rise_across_portalock_and_portalocker() {
    let server = Server::start();
    let mut theirs = V4_5_0.spawn(&server, NAME);
    let ours = fenced_lock(&client(&server.url_without_fallback()), NAME);
    let mut latest = 0;
    for _ in 0..3 {
        ours.acquire(portalock::Wait::Default).unwrap();
        let token = ours.fencing_token().unwrap();
        assert!(token > latest);
        ours.release_wait(LONG).unwrap();
        theirs.expect("x", "got x");
        latest = token + 1;
        theirs.expect("token", &format!("token {latest}"));
        theirs.expect("r", "released");
    }
}

macro_rules! matrix {
    ($($version:ident as $module:ident: $($cell:ident),*;)*) => {$(
        mod $module {
            use super::*;
            $(#[test]
            fn $cell() {
                super::$cell($version);
            })*
        }
    )*};
}

matrix! {
    V3_2_0 as v3_2_0:
        portalocker_holds, portalock_holds, both_acquire_at_once, portalocker_crashes,
        portalock_crashes, portalocker_is_stopped;
    V4_0_0 as v4_0_0:
        portalocker_holds, portalock_holds, both_acquire_at_once, portalocker_holds_shared,
        portalock_holds_shared, portalocker_crashes, portalock_crashes, portalocker_is_stopped,
        a_portalocker_writer_before_a_portalock_reader,
        a_portalock_writer_before_a_portalocker_reader;
    V4_1_0 as v4_1_0:
        portalocker_holds, portalock_holds, both_acquire_at_once, portalocker_holds_shared,
        portalock_holds_shared, portalocker_crashes, portalock_crashes, portalocker_is_stopped,
        a_portalocker_writer_before_a_portalock_reader,
        a_portalock_writer_before_a_portalocker_reader;
    V4_4_2 as v4_4_2:
        portalocker_holds, portalock_holds, both_acquire_at_once, portalocker_holds_shared,
        portalock_holds_shared, portalocker_crashes, portalock_crashes, portalocker_is_stopped,
        a_portalocker_writer_before_a_portalock_reader,
        a_portalock_writer_before_a_portalocker_reader;
    V4_5_0 as v4_5_0:
        portalocker_holds, portalock_holds, both_acquire_at_once, portalocker_holds_shared,
        portalock_holds_shared, portalocker_crashes, portalock_crashes, portalocker_is_stopped,
        a_portalocker_writer_before_a_portalock_reader,
        a_portalock_writer_before_a_portalocker_reader;
}
