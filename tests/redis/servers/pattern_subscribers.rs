//! Clients that subscribe by pattern, or that use `MONITOR`. A ping counts pattern subscribers as
//! receivers, but they never answer, and nothing may wait for them.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Instant;

use portalock::Status;

use crate::support::timing::at_most;
use crate::support::worker::{PATIENT, Worker};
use crate::support::{Server, SetAtEnd};
use crate::{LONG, lone_lock, ms, status, wait};

/// Reads everything that the server sends, until the value is dropped.
struct Listener(UnixStream);

impl Listener {
    fn new(server: &Server, command: &str) -> Self {
        let mut stream = UnixStream::connect(server.socket()).unwrap();
        stream.write_all(format!("{command}\r\n").as_bytes()).unwrap();
        let mut answer = [0; 1];
        stream.read_exact(&mut answer).unwrap();
        let mut reader = stream.try_clone().unwrap();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while matches!(reader.read(&mut buffer), Ok(1..)) {}
        });
        Self(stream)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = self.0.shutdown(std::net::Shutdown::Both);
    }
}

#[test]
fn listeners_do_not_disturb_locks() {
    for command in ["PSUBSCRIBE *", "MONITOR"] {
        let server = Server::start();
        let _listener = Listener::new(&server, command);
        take_turns(&server, command);
        survive_a_kill(&server, command);
    }
}

#[test]
fn listeners_that_come_and_go_do_not_disturb_locks() {
    let server = Server::start();
    let _all = Listener::new(&server, "PSUBSCRIBE *");
    let _some = Listener::new(&server, "PSUBSCRIBE jobs* other*");
    let _monitor = Listener::new(&server, "MONITOR");
    let over = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !over.load(std::sync::atomic::Ordering::Relaxed) {
                let _short = Listener::new(&server, "PSUBSCRIBE *");
                std::thread::sleep(ms(3));
            }
        });
        let _guard = SetAtEnd(&over);
        take_turns(&server, "a crowd");
    });
}

#[test]
fn failed_acquires_keep_their_status_beside_a_listener() {
    let server = Server::start();
    let _listener = Listener::new(&server, "PSUBSCRIBE *");
    let (holder, other) = (lone_lock(&server.url(), "jobs"), lone_lock(&server.url(), "jobs"));
    holder.try_acquire().unwrap();
    let begun = Instant::now();
    assert_eq!(status(other.try_acquire()), Status::Locked);
    assert!(begun.elapsed() < at_most(ms(500)), "{:?}", begun.elapsed());
    assert_eq!(status(other.acquire(wait(100))), Status::Timeout);
    holder.release().unwrap();
    other.acquire(wait(5_000)).unwrap();
}

/// Four threads take the lock 50 times each, and only one at a time holds it.
fn take_turns(server: &Server, what: &str) {
    let begun = Instant::now();
    let inside = std::sync::atomic::AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let lock = lone_lock(&server.url(), "jobs");
                for _ in 0..50 {
                    lock.acquire(wait(20_000)).unwrap();
                    let before = inside.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
                    assert_eq!(before, 0, "two threads hold the lock");
                    inside.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                    lock.release().unwrap();
                }
            });
        }
    });
    println!("{what}: 200 turns in {:?}", begun.elapsed());
    assert!(begun.elapsed() < at_most(LONG), "{:?}", begun.elapsed());
}

fn survive_a_kill(server: &Server, what: &str) {
    let mut holder = Worker::spawn_with(&server.url(), "kills", PATIENT);
    holder.expect("x 5000", "got x");
    let mut next = Worker::spawn_with(&server.url(), "kills", PATIENT);
    next.tell("x 10000");
    server.await_waiters("kills", 1);
    server.await_answers("kills");
    holder.kill();
    let took = next.await_line("got x", LONG);
    println!("{what}: next after {took:?}");
    assert!(took < at_most(ms(250)), "{took:?}");
}
