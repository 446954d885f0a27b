//! Readers hold together, writers hold alone, and neither starves.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use portalock::{Lock, Mode, Status, Wait};

use crate::support::timing::at_most;
use crate::support::{Server, SetAtEnd, wait_until};
use crate::{LONG, client, lock, lone_lock, ms, soon};

const NAME: &str = "readers";

fn enter(lock: &Lock, mode: Mode) {
    lock.acquire_mode(mode, Wait::For(LONG)).unwrap();
}

#[test]
fn readers_wait_behind_a_writer_and_then_hold_together() {
    let server = Server::start();
    let locks: Vec<_> = (0..5).map(|_| lone_lock(&server.url_without_fallback(), NAME)).collect();
    let [reader, writer, later @ ..] = &locks[..] else { unreachable!() };
    enter(reader, Mode::Shared);
    let inside = AtomicU64::new(0);
    let (written, met) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            enter(writer, Mode::Exclusive);
            assert_eq!(inside.load(SeqCst), 0);
            written.store(true, SeqCst);
            writer.release().unwrap();
        });
        assert!(wait_until(soon(), || server.members(NAME) == 2));
        assert_eq!(later[0].try_acquire_shared().unwrap_err().status(), Status::Locked);
        for reader in later {
            let (inside, written, met) = (&inside, &written, &met);
            scope.spawn(move || {
                enter(reader, Mode::Shared);
                assert!(written.load(SeqCst), "a reader has overtaken a writer");
                inside.fetch_add(1, SeqCst);
                // Each reader keeps the lock until all three have it. So they have to hold it
                // together.
                let all = wait_until(LONG, || inside.load(SeqCst) == 3);
                met.fetch_add(u64::from(all), SeqCst);
                reader.release().unwrap();
            });
        }
        assert!(wait_until(soon(), || server.members(NAME) == 5));
        reader.release().unwrap();
    });
    assert_eq!(met.load(SeqCst), 3);
}

const SECTION: Duration = ms(50);

/// Acquires the lock again and again, and holds it for a [`SECTION`] each time.
fn acquire_repeatedly(lock: &Lock, mode: Mode, over: &AtomicBool) {
    while !over.load(SeqCst) {
        enter(lock, mode);
        std::thread::sleep(SECTION);
        lock.release().unwrap();
    }
}

/// How long a writer waits among sixteen readers in each round, the shortest time first.
fn writer_waits(
    rounds: usize,
    pause: u64,
    read: impl Fn(&Lock, &AtomicBool) + Sync,
) -> Vec<Duration> {
    let server = Server::start();
    let client = client(&server.url());
    let over = AtomicBool::new(false);
    let readers: Vec<_> = (0..16).map(|_| lock(&client, NAME)).collect();
    let writer = lone_lock(&server.url(), NAME);
    let mut waits = Vec::new();
    std::thread::scope(|scope| {
        for reader in &readers {
            scope.spawn(|| read(reader, &over));
        }
        let _guard = SetAtEnd(&over);
        for _ in 0..rounds {
            std::thread::sleep(ms(pause));
            let begun = Instant::now();
            enter(&writer, Mode::Exclusive);
            waits.push(begun.elapsed());
            writer.release().unwrap();
        }
    });
    waits.sort();
    waits
}

#[test]
fn sixteen_readers_do_not_starve_a_writer() {
    let waits = writer_waits(20, 30, |reader, over| acquire_repeatedly(reader, Mode::Shared, over));
    let (median, worst) = (waits[waits.len() / 2], waits[waits.len() - 1]);
    println!("a writer among readers of {SECTION:?} waits {median:?}, {worst:?} at worst");
    // A wait is at most two sections long if the machine has time for all threads. Without a place
    // in the queue, it would have no bound.
    assert!(median < at_most(2 * SECTION + ms(500)), "{waits:?}");
    assert!(worst < at_most(2 * SECTION + ms(2_000)), "{waits:?}");
}

/// The sections are so short that readers come and go all the time. How long the writer waits
/// depends mostly on the machine, so the bound is wide.
#[test]
fn sixteen_readers_with_short_sections_do_not_starve_a_writer() {
    let longest = AtomicU64::new(0);
    let waits = writer_waits(50, 10, |reader, over| {
        while !over.load(SeqCst) {
            enter(reader, Mode::Shared);
            let begun = Instant::now();
            std::thread::sleep(ms(5));
            reader.release().unwrap();
            longest.fetch_max(begun.elapsed().as_micros() as u64, SeqCst);
        }
    });
    let longest = Duration::from_micros(longest.load(SeqCst));
    let (median, worst) = (waits[waits.len() / 2], waits[waits.len() - 1]);
    println!("a writer among readers of 5 ms ({longest:?}) waits {median:?}, {worst:?} at worst");
    assert!(
        worst < at_most(2 * longest + ms(800)),
        "{worst:?}, the longest section took {longest:?}"
    );
}

/// Only writers that came before the reader may be served before it.
#[test]
fn four_writers_do_not_starve_a_reader() {
    let server = Server::start();
    let client = client(&server.url());
    let over = AtomicBool::new(false);
    let served = AtomicU64::new(0);
    let writers: Vec<_> = (0..4).map(|_| lock(&client, NAME)).collect();
    let reader = lone_lock(&server.url(), NAME);
    std::thread::scope(|scope| {
        for writer in &writers {
            scope.spawn(|| {
                while !over.load(SeqCst) {
                    enter(writer, Mode::Exclusive);
                    served.fetch_add(1, SeqCst);
                    std::thread::sleep(SECTION);
                    writer.release().unwrap();
                }
            });
        }
        let _guard = SetAtEnd(&over);
        for _ in 0..20 {
            std::thread::sleep(ms(30));
            let before = served.load(SeqCst);
            enter(&reader, Mode::Shared);
            let meanwhile = served.load(SeqCst) - before;
            // The writer that holds, the three that wait, and any that join at the same moment.
            assert!(meanwhile <= 6, "{meanwhile} writers were served first");
            reader.release().unwrap();
        }
    });
}
