//! Replies of the server that come in pieces of any size, break off, or are damaged. They pass a
//! proxy in front of a real server, or come from a server that follows a script.

use std::io::Write;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, LockOptions, Status};

use crate::support::dice::Dice;
use crate::support::fake::Fake;
use crate::support::features::without_fallback;
use crate::support::locks::patient_lock;
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, lone_lock, ms, soon, status, wait};

/// Returns the URL of a proxy that splits replies into parts of up to `most` bytes, with short
/// pauses after some of them.
fn in_pieces(server: &Server, most: usize, mut dice: Dice) -> String {
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() {
            return;
        }
        let mut dice = dice.child(piece.connection as u64);
        let mut rest = &std::mem::take(&mut piece.bytes)[..];
        while !rest.is_empty() {
            let (part, later) = rest.split_at((1 + dice.index(most)).min(rest.len()));
            let _ = piece.to.write_all(part);
            if dice.one_in(8) {
                std::thread::sleep(Duration::from_micros(200));
            }
            rest = later;
        }
    });
    proxy.url()
}

/// Uses locks in every way over this URL.
fn exercise(url: &str, server: &Server) {
    let client = client(url);
    client.ping(LONG).unwrap();
    let (a, b) = (lock(&client, "jobs"), lock(&client, "jobs"));
    for _ in 0..5 {
        a.acquire(wait(20_000)).unwrap();
        assert_eq!(status(b.try_acquire()), Status::Locked);
        // A release does not wait until the server has executed it.
        assert!(wait_until(LONG, || server.members("jobs") == 1));
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| b.acquire(wait(20_000)));
            assert!(wait_until(LONG, || server.members("jobs") == 2));
            assert_eq!(client.holders("jobs", LONG).unwrap().len(), 2);
            a.release().unwrap();
            waiting.join().unwrap().unwrap();
        });
        assert!(b.is_held());
        b.release_wait(LONG).unwrap();
    }
    assert!(wait_until(soon(), || server.members("jobs") == 0));
}

#[test]
fn replies_can_come_in_pieces_of_any_size() {
    let server = Server::start();
    let mut dice = Dice::new();
    for most in [1, 2, 3, 7, 100] {
        let begun = Instant::now();
        let url = in_pieces(&server, most, dice.child(most as u64));
        exercise(&url, &server);
        println!("pieces of up to {most} bytes: {:?}", begun.elapsed());
    }
}

/// The message is longer than any buffer. It comes in pieces, between other messages.
#[test]
fn a_huge_message_in_pieces_costs_no_lock() {
    let server = Server::start();
    let url = without_fallback(in_pieces(&server, 50_000, Dice::new()));
    let (holder, waiter) = (lone_lock(&url, "jobs"), lone_lock(&url, "jobs"));
    holder.on_lost(Some(Box::new(|loss| panic!("lost: {loss:?}"))));
    holder.acquire(wait(20_000)).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(wait(20_000)));
        server.await_waiters("jobs", 1);
        // The waiter follows the events.
        for (channel, followers) in [("jobs", 2), ("jobs-lock-events", 1)] {
            let receivers: u64 = server.run(&["PUBLISH", channel, &"x\r\n".repeat(1 << 19)]);
            assert_eq!(receivers, followers, "{channel}");
        }
        holder.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
    assert!(waiter.is_held());
}

/// The acquire ends in time, with the status of a lost connection.
#[test]
fn replies_that_break_off_end_an_acquire_in_time() {
    let server = Server::start();
    // The replies to an uncontended acquire have about 350 bytes in all.
    for keep in (0..420).step_by(17) {
        let mut left = keep;
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.is_reply() {
                piece.is_last |= piece.bytes.len() > left;
                piece.bytes.truncate(left);
                left -= piece.bytes.len();
            }
        });
        let lock = patient_lock(&proxy.url(), "jobs");
        let begun = Instant::now();
        match lock.acquire(wait(300)) {
            Ok(()) => assert!(keep > 100, "granted by {keep} bytes"),
            Err(error) => assert_eq!(error.status(), Status::Disconnected, "{keep}: {error}"),
        }
        assert!(begun.elapsed() < at_most(ms(1_300)), "{keep}: {:?}", begun.elapsed());
    }
    assert!(wait_until(soon(), || server.members("jobs") == 0));
    patient_lock(&server.url(), "jobs").try_acquire().unwrap();
}

/// Returns the URL of a proxy that damages about one byte in two hundred of the replies.
fn damaging(server: &Server, mut dice: Dice) -> String {
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() {
            return;
        }
        let mut dice = dice.child(piece.connection as u64);
        for byte in &mut piece.bytes {
            if dice.one_in(200) {
                *byte = match dice.below(3) {
                    0 => dice.pick(b"\r\n:$*%>-+_~|!=(019"),
                    1 => *byte ^ (1 << dice.below(8)),
                    _ => dice.below(256) as u8,
                };
            }
        }
    });
    proxy.url()
}

/// Damaged bytes can look like any reply. They may end their connection, but they must not cause an
/// internal error or end the keep-alive thread.
#[test]
fn damaged_replies_cause_no_internal_error() {
    let server = Server::start();
    let mut dice = Dice::new();
    let mut outcomes = std::collections::BTreeMap::new();
    let holder = lone_lock(&server.url(), "held");
    holder.acquire(wait(5_000)).unwrap();
    let limit = ms(400) * server.connections_per_member() as u32;
    for round in 0..300 {
        let url = damaging(&server, dice.child(round));
        let mut options = ClientOptions::new();
        options.connect_timeout(ms(100)).unwrap();
        let client = Client::new(&url, options).unwrap();
        let name = ["free", "held"][round as usize % 2];
        let lock = client.lock(name, LockOptions::new()).unwrap();
        let begun = Instant::now();
        let outcome = lock.acquire(wait(60)).map_err(|error| error.status());
        assert!(begun.elapsed() < at_most(limit), "{:?}", begun.elapsed());
        assert_ne!(outcome, Err(Status::Internal));
        *outcomes.entry(format!("{name}: {outcome:?}")).or_insert(0) += 1;
    }
    println!("{outcomes:?}");
    assert!(holder.is_held());
    let left = || server.members("free") == 0 && server.members("held") == 1;
    assert!(wait_until(soon(), left), "{:?}", server.clients());
    exercise(&server.url(), &server);
}

/// Redis 5 and older do not know `HELLO`, and repeat its arguments in the error.
#[test]
fn an_error_about_hello_does_not_repeat_the_password() {
    for words in [
        "-ERR unknown command `HELLO`, with args beginning with: `3`, `AUTH`, `x`, `hunter2`, \r\n",
        "-ERR unknown command 'HELLO', with args beginning with: '3' 'AUTH' 'x' 'hunter2' \r\n",
        "-ERR unknown command 'HELLO'\r\n",
        "-ERR Unknown command: HELLO 3 AUTH default hunter2\r\n",
        "-NOPROTO unsupported protocol version\r\n",
    ] {
        for rest in ["", "-NOAUTH Authentication required.\r\n", "-ERR unknown command\r\n"] {
            let url = Fake::answering(&format!("{words}{rest}")).url();
            let client = crate::client(&url);
            let lock = client.lock("jobs", LockOptions::new()).unwrap();
            for error in [lock.acquire(wait(400)).err(), client.ping(ms(400)).err()] {
                let error = error.unwrap();
                assert_eq!(error.status(), Status::Unsupported, "{words}{rest}: {error}");
                assert!(!error.is_retryable());
                let said = format!("{error} {error:?} {client:?} {lock:?}");
                assert!(!said.contains("hunter2"), "{said}");
            }
        }
    }
}

/// Lengths that fit into no memory, nesting that fits onto no stack, and invalid numbers.
#[test]
fn invalid_replies_end_an_acquire_with_a_clear_status() {
    let sizes = ["-1", "-2", "99999999999", "9223372036854775807", "4611686018427387904"];
    let more = ["-9223372036854775808", "18446744073709551616", "", "x", "0"];
    let mut hostile = Vec::new();
    for kind in ["*", "%", "~", ">", "|", "$", "!", "="] {
        let sizes = sizes.iter().chain(&more);
        hostile.extend(sizes.map(|size| format!("{kind}{size}\r\n")));
    }
    hostile.extend(["_\r\n", ":1\r\n", "#t\r\n", ",nan\r\n"].map(str::to_owned));
    hostile.push("*1\r\n".repeat(100_000));
    for words in hostile {
        let shown = words[..words.len().min(24)].to_owned();
        let mut options = ClientOptions::new();
        options.connect_timeout(ms(40)).unwrap();
        let client = Client::new(&Fake::answering(&words).url(), options).unwrap();
        let lock = client.lock("jobs", LockOptions::new()).unwrap();
        let begun = Instant::now();
        let error = lock.acquire(wait(80)).unwrap_err();
        let known = [Status::NotRedis, Status::Unresponsive, Status::Disconnected, Status::Server];
        assert!(known.contains(&error.status()), "{shown:?}: {:?} {error}", error.status());
        assert!(begun.elapsed() < at_most(ms(500)), "{shown:?}: {:?}", begun.elapsed());
    }
    let server = Server::start();
    exercise(&server.url(), &server);
}
