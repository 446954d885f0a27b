//! Lock names with unusual characters and lengths.

use portalock::{LockOptions, Status, Wait};

use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, lone_lock, soon, status, wait};

/// No name may be taken for another one, or for a pattern.
const UNUSUAL: &[&str] = &[
    "a",
    "ab",
    "a b",
    " a",
    "a ",
    "a%20b",
    "a%b",
    "100%",
    "Łódź",
    "鍵",
    "🔒 lock",
    "é",
    "e\u{301}",
    "{jobs}:1",
    "{}",
    "{\"message\":\"ping\"}",
    "a*",
    "a?",
    "a[bc]",
    "*",
    "a\\*",
    "quote\"d",
    "it's",
    "line\nbreak",
    "car\rriage",
    "tab\there",
    "bell\u{7}",
    "del\u{7f}",
    "a-lock",
    "a-lock-b",
    "a-lock-",
    "-lock-",
    "-",
    "a~b",
];

#[test]
fn each_unusual_name_is_its_own_lock() {
    let server = Server::start();
    let client = client(&server.url());
    let held: Vec<_> = UNUSUAL.iter().map(|name| lock(&client, name)).collect();
    for lock in &held {
        lock.try_acquire().unwrap_or_else(|error| panic!("{:?}: {error}", lock.name()));
    }
    for (lock, name) in held.iter().zip(UNUSUAL) {
        assert_eq!(lock.name(), *name);
        assert_eq!(server.members(name), 1, "{name:?}");
        let other = lone_lock(&server.url(), name);
        assert_eq!(status(other.try_acquire()), Status::Locked, "{name:?}");
    }
    for lock in &held {
        assert!(lock.is_held(), "{:?}", lock.name());
        lock.release_wait(LONG).unwrap();
    }
}

#[test]
fn unusual_names_are_handed_over_and_visible_to_observers() {
    let server = Server::start();
    for name in UNUSUAL {
        let (holder, next) = (lone_lock(&server.url(), name), lone_lock(&server.url(), name));
        holder.acquire(wait(5_000)).unwrap();
        let shown = format!(" name={} ", holder.client_name().unwrap());
        assert!(server.clients().iter().any(|line| line.contains(&shown)), "{name:?}");
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| next.acquire(wait(10_000)));
            assert!(wait_until(LONG, || server.members(name) == 2), "{name:?}");
            holder.release().unwrap();
            waiting.join().unwrap().unwrap_or_else(|error| panic!("{name:?}: {error}"));
        });
        let found = client(&server.url()).holders(name, soon()).unwrap();
        let ids: Vec<_> = found.into_iter().map(|holder| holder.id).collect();
        assert_eq!(ids, [next.holder_id().unwrap()], "{name:?}");
    }
}

#[test]
fn a_name_may_have_up_to_1024_bytes() {
    let server = Server::start();
    let client = client(&server.url());
    for name in ["x".repeat(1024), "é".repeat(512)] {
        let lock = lock(&client, &name);
        lock.acquire(wait(5_000)).unwrap();
        assert_eq!(server.members(&name), 1);
        lock.release_wait(LONG).unwrap();
    }
    for name in [String::new(), "x".repeat(1025), "a\0b".into(), "a-lock-events".into()] {
        assert_eq!(status(client.lock(&name, LockOptions::new())), Status::Invalid, "{name:?}");
    }
}

#[test]
fn a_prefix_stands_before_every_name_of_its_client() {
    let server = Server::start();
    let url = server.url();
    let with_prefix =
        format!("{url}{}prefix=staging%3A", if url.contains('?') { '&' } else { '?' });
    let mut options = portalock::ClientOptions::new();
    assert_eq!(status(options.prefix("staging:\r")), Status::Invalid);
    options.prefix("staging:").unwrap();
    let staging = portalock::Client::new(&url, options).unwrap();
    let holder = lock(&staging, "jobs");
    holder.acquire(Wait::Once).unwrap();
    let attempt = |url, name| lone_lock(url, name).acquire(Wait::Once);
    attempt(&url, "jobs").unwrap();
    assert_eq!(status(attempt(&url, "staging:jobs")), Status::Locked);
    assert_eq!(status(attempt(&with_prefix, "jobs")), Status::Locked);
    assert_eq!(staging.holders(holder.name(), LONG).unwrap().len(), 1);
    assert_eq!(status(staging.holders("", LONG)), Status::Invalid);
}

/// A program's names may come from user data, so only a final carriage return is suspicious there.
#[test]
fn a_program_is_warned_once_of_a_quoted_prefix_and_of_a_final_carriage_return() {
    crate::support::process::alone(|| {
        crate::logged::begin();
        for _ in 0..2 {
            let mut options = portalock::ClientOptions::new();
            options.prefix("'staging:'").unwrap();
            let client = portalock::Client::new("memory://spelling", options).unwrap();
            for name in ["jobs\r", " jobs", "'jobs'", "./jobs", "jobs\n"] {
                lock(&client, name);
            }
        }
        for text in ["the prefix ", "the name ", "carriage return"] {
            assert_eq!(crate::logged::levels_of(text), [log::Level::Warn], "{text}");
        }
    });
}
