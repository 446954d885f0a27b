//! A reader that holds can tell whether a writer waits.

use std::time::Duration;

use portalock::protocol::Names;
use portalock::{Client, Lock, Mode, Status, Wait};

use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, lone_lock, ms, sharing_client, status};

const NAME: &str = "catalogue";

fn reading(client: &Client) -> Lock {
    let reader = lock(client, NAME);
    reader.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
    reader
}

fn waiting(client: &Client) -> Lock {
    let writer = lock(client, NAME);
    writer.start_acquire(Some(Mode::Exclusive), Wait::Forever, Some(Box::new(|_| {}))).unwrap();
    writer
}

fn learns(reader: &Lock, writer_waits: bool) -> bool {
    wait_until(LONG, || reader.writer_waits(LONG) == writer_waits)
}

/// Whether the reader says that a writer waits, while the server is stopped.
fn says_unanswered(server: &Server, reader: &Lock) -> bool {
    server.stop();
    let waits = reader.writer_waits(Duration::ZERO);
    server.cont();
    waits
}

/// Runs a case with RESP3 and RESP2, each with an own and a shared connection.
fn on_each_connection(case: impl Fn(&Server, &Client)) {
    for server in [Server::start(), Server::without_resp3(&[])] {
        case(&server, &client(&server.tcp_url()));
        case(&server, &sharing_client(&server.tcp_url()));
    }
}

#[test]
fn a_writer_waits_until_it_gives_up() {
    on_each_connection(|server, own| {
        let readers = [reading(own), reading(own)];
        for writers_client in [&client(&server.tcp_url()), own] {
            let writer = waiting(writers_client);
            assert!(readers.iter().all(|reader| learns(reader, true)));
            writer.cancel();
            assert!(readers.iter().all(|reader| learns(reader, false)));
        }
    });
}

#[test]
fn a_writer_that_has_only_tried_does_not_wait() {
    on_each_connection(|server, own| {
        let (reader, writer) = (reading(own), lone_lock(&server.tcp_url(), NAME));
        assert_eq!(status(writer.try_acquire()), Status::Locked);
        // The server may not have read the writer's leave yet, so the answer must not depend on it.
        assert!(!says_unanswered(server, &reader));
        assert!(wait_until(LONG, || server.members(NAME) == 1), "the try does not leave");
        assert!(!reader.writer_waits(LONG));
    });
}

#[test]
fn a_writer_that_tries_on_the_readers_connection_does_not_wait() {
    let server = Server::start();
    let own = sharing_client(&server.tcp_url());
    let (reader, writer) = (reading(&own), lock(&own, NAME));
    std::thread::scope(|scope| {
        let tries = scope.spawn(|| {
            for _ in 0..500 {
                assert_eq!(status(writer.try_acquire()), Status::Locked);
            }
        });
        while !tries.is_finished() {
            assert!(!reader.writer_waits(LONG));
        }
    });
}

#[test]
fn writers_in_the_line_wait_after_those_before_them_have_died() {
    on_each_connection(|server, own| {
        let reader = reading(own);
        let mut writers = Vec::new();
        for members in 2..=6 {
            let mut writer = Worker::spawn_with(&server.tcp_url(), NAME, &["session_ms=600000"]);
            writer.tell("x 600000");
            assert!(wait_until(LONG, || server.members(NAME) == members));
            writers.push(writer);
            server.await_waiters(NAME, members - 1);
        }
        // The fifth writer is in the line. While it is stopped, it cannot take a free seat.
        writers[4].stop();
        writers.drain(..4);
        assert!(wait_until(LONG, || server.members(NAME) == 2));
        assert!(reader.writer_waits(LONG));
        writers.clear();
        assert!(wait_until(LONG, || server.members(NAME) == 1));
        assert!(!reader.writer_waits(LONG));
    });
}

#[test]
fn a_writer_that_hangs_stops_counting() {
    let server = Server::start();
    let (reader, mut writer) =
        (reading(&client(&server.url())), Worker::spawn(&server.url(), NAME));
    writer.tell("x 600000");
    assert!(learns(&reader, true));
    writer.stop();
    assert!(learns(&reader, false));
    writer.cont();
    assert!(learns(&reader, true));
}

#[test]
fn a_writer_in_the_line_waits_behind_four_that_hang() {
    let server = Server::start();
    let readers = [reading(&client(&server.url())), reading(&sharing_client(&server.url()))];
    let all_learn = |writer_waits| readers.iter().all(|reader| learns(reader, writer_waits));
    let seats = Names::new(NAME).unwrap().seats().to_string();
    let mut hung = Vec::new();
    for seated in 1..=4 {
        let mut writer = Worker::spawn_with(&server.url(), NAME, &["session_ms=2000"]);
        writer.tell("x 600000");
        assert!(wait_until(LONG, || server.members(&seats) == seated));
        hung.push(writer);
    }
    assert!(all_learn(true));
    for writer in &hung {
        writer.stop();
    }
    assert!(all_learn(false));

    // An observer's ping differs from a liveness check only in its token, and is no sign of a
    // writer.
    let observer = client(&server.url());
    assert!(wait_until(LONG, || status(observer.holders(NAME, ms(300))) == Status::Unclear));
    assert!(!says_unanswered(&server, &readers[0]));

    let healthy = waiting(&client(&server.url()));
    assert!(all_learn(true));
    healthy.cancel();
    assert!(all_learn(false));
}

#[test]
fn the_server_is_asked_only_after_a_writer_has_come() {
    let server = Server::start();
    let reader = reading(&client(&server.url()));
    assert!(!says_unanswered(&server, &reader));
    let writers_client = client(&server.url());
    let writer = waiting(&writers_client);
    assert!(wait_until(LONG, || says_unanswered(&server, &reader)));
    writer.cancel();
    assert!(wait_until(LONG, || server.members(NAME) == 1), "the writer does not leave");
    // A ping that the reader reads later would make it ask again. Its own check comes back after
    // the writer's last ping.
    writers_client.flush(LONG).unwrap();
    reader.verify(LONG).unwrap();
    assert!(!reader.writer_waits(LONG));
    assert!(!says_unanswered(&server, &reader));
}

#[test]
fn a_foreign_member_counts_as_a_writer_until_it_falls_silent() {
    let server = Server::start();
    let reader = reading(&client(&server.url()));
    let ping =
        format!(r#"{{"message":"ping","response_channel":"{NAME}-{:032x}"}}"#, u128::MAX / 3);
    assert!(wait_until(LONG, || {
        server.run::<u64>(&["PUBLISH", NAME, &ping]);
        reader.writer_waits(LONG)
    }));
    assert!(learns(&reader, false));
}
