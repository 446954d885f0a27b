//! The rollout of `docs/migrating.md`. Old programs use a key that expires, programs of the rollout
//! use that key and the lock, and new programs use only the lock.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

use redis::Connection;

use crate::support::Server;
use crate::{LONG, lone_lock, ms, wait};

const KEY: &str = "lock:jobs";
const SECTIONS: u32 = 12;
/// The script with which old programs delete their key.
const DELETE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

/// The old lock: a key that expires.
fn take_key(connection: &mut Connection, owner: &str) {
    let begun = Instant::now();
    loop {
        let words = [KEY, owner, "NX", "PX", "10000"];
        let answer = redis::cmd("SET").arg(&words[..]).query::<Option<String>>(connection);
        if answer.unwrap().is_some() {
            return;
        }
        assert!(begun.elapsed() < LONG, "{owner} does not get the key");
        std::thread::sleep(ms(3));
    }
}

fn give_key(connection: &mut Connection, owner: &str) {
    let mut eval = redis::cmd("EVAL");
    assert_eq!(eval.arg(DELETE).arg(1).arg(KEY).arg(owner).query(connection), Ok(1));
}

#[derive(Default)]
struct Section {
    taken: AtomicBool,
    entered: AtomicU32,
}

impl Section {
    fn enter(&self) {
        assert!(!self.taken.swap(true, Ordering::SeqCst), "two programs are in the section");
        std::thread::sleep(ms(2));
        self.taken.store(false, Ordering::SeqCst);
        self.entered.fetch_add(1, Ordering::SeqCst);
    }
}

fn old_program(server: &Server, section: &Section, owner: &str) {
    let mut connection = server.connection();
    for _ in 0..SECTIONS {
        take_key(&mut connection, owner);
        section.enter();
        give_key(&mut connection, owner);
        std::thread::sleep(ms(2));
    }
}

fn rollout_program(server: &Server, section: &Section, owner: &str) {
    let mut connection = server.connection();
    let lock = lone_lock(&server.url(), "jobs");
    for _ in 0..SECTIONS {
        lock.acquire(wait(20_000)).unwrap();
        take_key(&mut connection, owner);
        section.enter();
        give_key(&mut connection, owner);
        lock.release().unwrap();
    }
}

fn new_program(server: &Server, section: &Section) {
    let lock = lone_lock(&server.url(), "jobs");
    for _ in 0..SECTIONS {
        lock.acquire(wait(20_000)).unwrap();
        section.enter();
        lock.release().unwrap();
    }
}

#[test]
fn old_and_rollout_programs_exclude_each_other() {
    let (server, section) = (Server::start(), Section::default());
    std::thread::scope(|scope| {
        for owner in ["old 1", "old 2"] {
            scope.spawn(|| old_program(&server, &section, owner));
        }
        for owner in ["both 1", "both 2"] {
            scope.spawn(|| rollout_program(&server, &section, owner));
        }
    });
    assert_eq!(section.entered.into_inner(), 4 * SECTIONS);
}

#[test]
fn rollout_and_new_programs_exclude_each_other() {
    let (server, section) = (Server::start(), Section::default());
    std::thread::scope(|scope| {
        for owner in ["both 1", "both 2"] {
            scope.spawn(|| rollout_program(&server, &section, owner));
        }
        scope.spawn(|| new_program(&server, &section));
    });
    assert_eq!(section.entered.into_inner(), 3 * SECTIONS);
}

/// So a rollout needs the step in between.
#[test]
fn old_and_new_programs_do_not_exclude_each_other() {
    let server = Server::start();
    take_key(&mut server.connection(), "old");
    lone_lock(&server.url(), KEY).acquire(wait(5_000)).unwrap();
}
