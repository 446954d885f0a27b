//! Peers that never stop sending. Deadlines hold meanwhile, and memory stays bounded.

use std::io::Write;
use std::sync::mpsc::channel;

use portalock::{Status, Wait};

use crate::support::fake::{Fake, answer};
use crate::support::locks::patient_lock;
use crate::support::process::alone;
use crate::{LONG, client, failure, ms, status, wait};

const HELLO: &str = "%1\r\n+role\r\n+master\r\n";

/// Answers the first request with `head`, and then repeats `unit` until the client closes.
fn endless(head: String, unit: &'static str) -> Fake {
    slowing(head, unit, usize::MAX)
}

/// Like [`endless`], but pauses between its blocks of 64 KB once it has sent `quick_blocks`.
fn slowing(head: String, unit: &'static str, quick_blocks: usize) -> Fake {
    Fake::talking(move |mut stream| {
        let block = unit.repeat(65_536 / unit.len());
        if answer(&stream, &head) {
            for sent in (0..).take_while(|_| stream.write_all(block.as_bytes()).is_ok()) {
                if sent >= quick_blocks {
                    std::thread::sleep(ms(20));
                }
            }
        }
    })
}

#[test]
fn a_first_reply_ends_its_connection_at_one_megabyte() {
    for (head, unit) in [("+", "x"), ("$9999999999\r\n", "x"), ("*9999999999\r\n", ":1\r\n")] {
        let fake = endless(head.to_owned(), unit);
        let acquire = failure(patient_lock(&fake.url(), "jobs").acquire(Wait::Forever));
        for error in [acquire, failure(client(&fake.url()).ping(LONG))] {
            assert_eq!(error.status(), Status::NotRedis, "{error}");
            assert!(error.message().contains("more than 1 MB"), "{error}");
        }
    }
}

#[test]
fn a_later_reply_ends_its_connection_at_256_megabytes() {
    alone(|| {
        let fake = endless(format!("{HELLO}$9999999999\r\n"), "x");
        let error = failure(patient_lock(&fake.url(), "jobs").acquire(Wait::Forever));
        assert!(error.message().contains("more than 256 MB"), "{error}");
    });
}

/// A push of an unknown kind is ignored, and a message is skipped by a query.
#[test]
fn deadlines_and_cancels_hold_while_data_flows() {
    alone(|| {
        // A fast machine could reach the limit on one reply before the deadline, so the list slows
        // down at three quarters of it.
        for (head, unit, quick_blocks) in [
            ("", ">1\r\n+news\r\n", usize::MAX),
            ("", ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nb\r\n", usize::MAX),
            ("+", "x", usize::MAX),
            ("*9999999999\r\n", ":1\r\n", 180),
        ] {
            let fake = slowing(format!("{HELLO}{head}"), unit, quick_blocks);
            let lock = patient_lock(&fake.url(), "jobs");
            assert_eq!(status(lock.acquire(wait(100))), Status::Unresponsive, "{unit}");
            assert_eq!(status(client(&fake.url()).ping(ms(100))), Status::Unresponsive, "{unit}");
            let (done, outcome) = channel();
            let tell = move |outcome: &portalock::Result<()>| _ = done.send(outcome.clone());
            lock.start_acquire(None, Wait::Forever, Some(Box::new(tell))).unwrap();
            lock.cancel();
            assert_eq!(status(outcome.recv_timeout(LONG).unwrap()), Status::Cancelled, "{unit}");
        }
    });
}
