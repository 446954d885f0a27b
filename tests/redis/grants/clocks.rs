//! Processes whose wall clock is set a day forward and back. Locks, timeouts and the order of
//! waiters must not depend on it. A process whose clocks crawl shows that a step needs no timer.

use std::path::{Path, PathBuf};
use std::time::Instant;

use tempfile::TempDir;

use crate::support::features::{Feature, has};
use crate::support::proxy::Proxy;
use crate::support::scripts::statistic;
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, skip, wait_until};
use crate::{LONG, ms, soon};

const STEPS: [&str; 3] = ["+86400", "-86400", "+0"];

/// A wall clock that the test can set, and the library that shows it to worker processes.
struct Clock {
    dir: TempDir,
    library: PathBuf,
}

impl Clock {
    /// `None` if libfaketime is not installed.
    fn new() -> Option<Self> {
        let places = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].map(Path::new);
        let below = places.iter().filter_map(|place| place.read_dir().ok()).flatten().flatten();
        let dirs = below.map(|entry| entry.path()).chain(places.iter().map(|p| p.to_path_buf()));
        let library =
            dirs.map(|dir| dir.join("faketime/libfaketimeMT.so.1")).find(|path| path.exists());
        let Some(library) = library else {
            skip("libfaketime is not installed (Debian: faketime)");
            return None;
        };
        let clock = Self { dir: TempDir::new().unwrap(), library };
        clock.set("+0");
        Some(clock)
    }

    fn offset(&self) -> PathBuf {
        self.dir.path().join("offset")
    }

    /// Replaces the file in one step, because a worker reads it each time it needs the time.
    fn set(&self, offset: &str) {
        let new = self.dir.path().join("new");
        std::fs::write(&new, format!("{offset}\n")).unwrap();
        std::fs::rename(new, self.offset()).unwrap();
    }

    fn worker(&self, url: &str, name: &str, settings: &[&str]) -> Worker {
        self.spawn(url, name, settings, ("FAKETIME_DONT_FAKE_MONOTONIC", "1"))
    }

    /// Starts a worker in which every timer takes a thousand times as long.
    fn crawling_worker(&self, url: &str, name: &str) -> Worker {
        self.spawn(url, name, &[], ("FAKETIME", "+0 x0.001"))
    }

    fn spawn(&self, url: &str, name: &str, settings: &[&str], variable: (&str, &str)) -> Worker {
        let (library, offset) = (self.library.to_str().unwrap(), self.offset());
        let environment = [
            ("LD_PRELOAD", library),
            ("FAKETIME_TIMESTAMP_FILE", offset.to_str().unwrap()),
            ("FAKETIME_NO_CACHE", "1"),
            variable,
        ];
        let mut worker = Worker::spawn_under(&["env"], url, name, settings, &environment);
        // A killed worker would leave the shared memory of libfaketime behind. Once the worker
        // answers, nobody needs the names of that memory.
        worker.tell("clock");
        worker.line(LONG).expect("the worker does not start");
        for kind in ["faketime_shm_", "sem.faketime_sem_"] {
            let _ = std::fs::remove_file(format!("/dev/shm/{kind}{}", worker.pid()));
        }
        worker
    }
}

fn days_ahead(said: Option<String>) -> i64 {
    let seconds: i64 = said.unwrap().strip_prefix("clock ").unwrap().parse().unwrap();
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    (seconds - now.as_secs() as i64 + 43_200).div_euclid(86_400)
}

#[test]
fn libfaketime_sets_the_clock_of_a_worker() {
    let Some(clock) = Clock::new() else { return };
    let server = Server::start();
    let mut worker = clock.worker(&server.url(), "stepped", &[]);
    for (step, expected) in STEPS.into_iter().zip([1, -1, 0]) {
        clock.set(step);
        worker.tell("clock");
        assert_eq!(days_ahead(worker.line(LONG)), expected);
    }
}

#[test]
fn a_clock_change_does_not_disturb_a_holder() {
    let Some(clock) = Clock::new() else { return };
    let server = Server::start();
    let mut holder = clock.worker(&server.url(), "stepped", &["health_ms=500"]);
    holder.expect("x", "got x");
    let checks = || *server.command_counts().get("publish").unwrap_or(&0);
    for step in STEPS {
        clock.set(step);
        let (before, since) = (checks(), Instant::now());
        assert!(
            wait_until(at_most(ms(5_000)), || checks() >= before + 3),
            "no checks after {step}"
        );
        let most = since.elapsed().as_millis() as u64 / 500 + 2;
        let came = checks() - before;
        assert!(came <= most, "{came} checks in {:?} after {step}", since.elapsed());
        assert!(holder.is_silent(ms(0)));
    }
    // The holder still notices a silent server in time.
    clock.set(STEPS[1]);
    server.stop();
    let told = holder.await_line("lost", LONG);
    server.cont();
    assert!(told < at_most(ms(4_000 + 700)), "{told:?}");
    holder.expect("why", "Unresponsive");
}

#[test]
fn a_clock_change_does_not_change_a_timeout() {
    let Some(clock) = Clock::new() else { return };
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "stepped");
    holder.expect("x", "got x");
    let mut waiter = clock.worker(&server.url(), "stepped", &[]);
    waiter.expect("ready", "ready");
    // A count of the members could miss the short stay of the waiter.
    let subscriptions = || statistic(&server, "subscribe", "calls");
    for step in STEPS {
        let before = subscriptions();
        let begun = Instant::now();
        waiter.tell("x 600");
        assert!(wait_until(LONG, || subscriptions() > before), "the waiter does not join");
        clock.set(step);
        waiter.await_line("Timeout", LONG);
        let took = begun.elapsed();
        assert!(took >= ms(590) && took < at_most(ms(1_100)), "{took:?} after {step}");
    }
    holder.expect("r", "released");
}

#[test]
fn a_clock_change_does_not_reorder_waiters() {
    let Some(clock) = Clock::new() else { return };
    let server = Server::start();
    let mut holder = clock.worker(&server.url(), "stepped", &["health_ms=200", "session_ms=20000"]);
    holder.expect("x", "got x");
    let mut waiters: Vec<_> = (0..3)
        .map(|number| {
            let mut waiter = clock.worker(&server.url(), "stepped", &[]);
            waiter.tell("x 60000");
            server.await_waiters("stepped", 1 + number);
            waiter
        })
        .collect();
    for step in STEPS {
        clock.set(step);
        assert!(waiters[0].is_silent(ms(300)));
    }
    clock.set(STEPS[1]);
    holder.expect("r", "released");
    for waiter in &mut waiters {
        waiter.await_line("got x", soon());
        waiter.expect("r", "released");
    }
}

/// An id begins with the milliseconds of the wall clock, and the clocks of these hosts are days
/// apart. A new waiter goes behind waiters whose ids are in its future.
#[test]
fn waiters_with_clocks_days_apart_are_served_in_order() {
    let Some(clock) = Clock::new() else { return };
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "stepped");
    holder.expect("x", "got x");
    let join = |worker: &mut Worker, waiters| {
        worker.tell("x 60000");
        server.await_waiters("stepped", waiters);
    };
    clock.set(STEPS[0]);
    let mut ahead = clock.worker(&server.url(), "stepped", &[]);
    join(&mut ahead, 1);
    let mut right = Worker::spawn(&server.url(), "stepped");
    join(&mut right, 2);
    clock.set(STEPS[1]);
    let mut behind = clock.worker(&server.url(), "stepped", &[]);
    join(&mut behind, 3);
    assert!(behind.is_silent(ms(1_500)), "the lock is held");
    holder.expect("r", "released");
    for worker in [&mut ahead, &mut right, &mut behind] {
        worker.await_line("got x", soon());
        assert!(holder.is_silent(ms(50)));
        worker.expect("r", "released");
    }
}

/// First `before` waiters with a correct clock come. Then nine come whose clocks are ten minutes
/// behind, ten minutes ahead and correct, in turns.
fn check_order_with_skewed_clocks(before: usize) {
    let Some(ahead) = Clock::new() else { return };
    let behind = Clock::new().unwrap();
    ahead.set("+600");
    behind.set("-600");
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "skewed");
    holder.expect("x", "got x");
    let mut waiters = Vec::new();
    for number in 0..before + 9 {
        let mut waiter = match number.checked_sub(before).map(|number| number % 3) {
            Some(0) => behind.worker(&server.url(), "skewed", &[]),
            Some(1) => ahead.worker(&server.url(), "skewed", &[]),
            _ => Worker::spawn(&server.url(), "skewed"),
        };
        if !has(Feature::Resp3) {
            // The first join of a new client would be counted, but gives it no place.
            waiter.expect("try", "Locked");
            server.await_waiters("skewed", number as u64);
        }
        waiter.tell("x 60000");
        server.await_waiters("skewed", number as u64 + 1);
        server.await_answers("skewed");
        waiters.push(waiter);
    }
    holder.expect("r", "released");
    let mut order = Vec::new();
    for _ in 0..waiters.len() {
        let (number, _) = Worker::await_one(&waiters, "got x", LONG);
        waiters[number].expect("r", "released");
        order.push(number);
    }
    assert_eq!(order, (0..waiters.len()).collect::<Vec<_>>());
}

#[test]
fn skewed_clocks_do_not_reorder_the_line() {
    check_order_with_skewed_clocks(4);
}

#[test]
fn skewed_clocks_do_not_reorder_the_whole_queue() {
    check_order_with_skewed_clocks(0);
}

fn id_of_one_acquire(worker: &mut Worker) -> String {
    worker.expect("x", "got x");
    worker.tell("id");
    let id = worker.line(LONG).unwrap();
    worker.expect("r", "released");
    id
}

/// So a later acquire never overtakes an earlier one of its process. The price: after a step
/// forward and back, the process waits behind all others until their clocks reach that time.
#[test]
fn ids_of_a_process_rise_after_its_clock_goes_back() {
    let Some(clock) = Clock::new() else { return };
    let server = Server::start();
    let mut worker = clock.worker(&server.url(), "stepped", &[]);
    let mut before = id_of_one_acquire(&mut worker);
    for step in STEPS {
        clock.set(step);
        let id = id_of_one_acquire(&mut worker);
        assert!(id > before, "{before} and then {id}, after {step}");
        before = id;
    }
    let other = id_of_one_acquire(&mut Worker::spawn(&server.url(), "other"));
    assert!(before > other, "{before} is a day ahead of {other}");
}

/// The leave waits for the reply to the pong, and the later commands wait for that of the leave.
#[test]
fn with_resp2_a_release_behind_a_pong_goes_on_as_soon_as_the_pong_is_answered() {
    let Some(clock) = Clock::new() else { return };
    let server = Server::start();
    let (pongs, pong_seen) = std::sync::mpsc::channel();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.has(r#""held""#) {
            let (gate, opened) = std::sync::mpsc::channel::<()>();
            pongs.send(gate).unwrap();
            let _ = opened.recv();
        }
    });
    // Without polling, a timer would continue the release after 250 ms, which are minutes here.
    let mut holder = clock.crawling_worker(&format!("{}?protocol=resp2", proxy.url()), "jobs");
    holder.expect("x", "got x");
    server.run::<u64>(&["PUBLISH", "jobs", r#"{"queue":1,"response_channel":"answers"}"#]);
    let gate = pong_seen.recv_timeout(LONG).unwrap();
    holder.expect("release", "released");
    drop(gate);
    assert!(wait_until(LONG, || server.members("jobs") == 0));
}
