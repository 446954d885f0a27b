//! Storms: readers and writers of both libraries acquire and release as fast as they can.
//!
//! The server checks exclusion: a script counts each section in and out. A section that begins
//! beside an incompatible one counts as an overlap.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use portalock::{Error, LockOptions, Mode, Wait};

use crate::peers::Version::{self, *};
use crate::support::Server;
use crate::support::dice::Dice;
use crate::support::locks::client;
use crate::support::worker::Worker;

const NAME: &str = "storm";
const SECTION: &str = "
    local w = tonumber(redis.call('GET', KEYS[1] .. ':w') or '0')
    local r = tonumber(redis.call('GET', KEYS[1] .. ':r') or '0')
    redis.call('INCRBY', KEYS[1] .. ':' .. ARGV[1], ARGV[2])
    if ARGV[2] == '-1' then return 0 end
    if w > 0 or (ARGV[1] == 'w' and r > 0) then
        return redis.call('INCR', KEYS[1] .. ':overlaps')
    end
    return 0";

/// For how much longer a process with portalocker tries to get its sections. One attempt can cost
/// it 5 s.
const OVERTIME: Duration = Duration::from_secs(80);

struct Storm {
    /// How long the processes with portalocker run.
    span: Duration,
    options: LockOptions,
}

/// What one of our threads has done.
#[derive(Debug, Default)]
struct Part {
    served: u64,
    /// The holds that it has lost: the name of the connection, if it was still known, and the
    /// error.
    lost: Vec<(Option<String>, Error)>,
}

/// Runs sections until `over` is set.
fn take_part(url: &str, seed: u64, storm: &Storm, over: &AtomicBool) -> Part {
    let lock = client(url).lock(NAME, storm.options.clone()).unwrap();
    let mut judge = redis::Client::open(url).unwrap().get_connection().unwrap();
    let mut count = |kind: &str, by: &str| {
        let mut command = redis::cmd("EVAL");
        command.arg(SECTION).arg(1).arg(NAME).arg(kind).arg(by);
        command.query::<i64>(&mut judge).unwrap();
    };
    let (mut dice, mut part) = (Dice::with_seed(seed), Part::default());
    while !over.load(SeqCst) {
        let (mode, kind) =
            if dice.one_in(2) { (Mode::Shared, "r") } else { (Mode::Exclusive, "w") };
        // A crowd on a slow machine may need more than `span` to serve everybody once.
        if let Err(error) = lock.acquire_mode(mode, Wait::For(storm.span * 6)) {
            let members = client(url).holders(NAME, storm.span);
            panic!("{mode:?} in {url} gets no turn: {error}; members: {members:#?}");
        }
        let connection = lock.client_name();
        count(kind, "1");
        // The work in the section.
        std::thread::sleep(Duration::from_micros(dice.below(10_000)));
        count(kind, "-1");
        let is_held = lock.is_held();
        match lock.release() {
            Ok(()) => assert!(is_held, "the lock was not certain at the end of a section"),
            Err(error) => part.lost.push((connection, error)),
        }
        part.served += 1;
        // The work between two sections.
        std::thread::sleep(Duration::from_millis(dice.below(400)));
    }
    part
}

/// The result that a worker reports. Versions before 4.2 sometimes end each other's connections.
/// Then their reader threads die, and the processes continue. (The test asserts that portalock ends
/// no connection.)
fn result_of(worker: &Worker, span: Duration) -> String {
    loop {
        let said = worker.line(span * 3 + OVERTIME).expect("no result");
        if !said.starts_with("reader died") {
            return said;
        }
    }
}

/// The names of the connections that portalocker has ended, by its log.
fn killed_by(worker: &mut Worker) -> Vec<String> {
    worker.tell("killed");
    result_of(worker, Duration::ZERO).split(' ').skip(1).map(str::to_owned).collect()
}

/// Collects what the library logs when it ends a connection.
mod log {
    use std::sync::{Mutex, Once};

    static KILLED: Mutex<Vec<String>> = Mutex::new(Vec::new());

    struct Collector;

    impl ::log::Log for Collector {
        fn enabled(&self, _: &::log::Metadata) -> bool {
            true
        }

        fn log(&self, record: &::log::Record) {
            let channel = record.key_values().get("channel".into());
            let is_ours = channel.is_some_and(|channel| channel.to_string() == "storm");
            let message = record.args().to_string();
            if is_ours && message.starts_with("closing a connection") {
                KILLED.lock().unwrap().push(message);
            }
        }

        fn flush(&self) {}
    }

    pub fn listen() {
        static ONCE: Once = Once::new();
        ONCE.call_once(|| {
            ::log::set_logger(&Collector).unwrap();
            ::log::set_max_level(::log::LevelFilter::Warn);
        });
    }

    pub fn killed() -> Vec<String> {
        KILLED.lock().unwrap().clone()
    }
}

fn storm(version: Version) {
    storm_of(3, 3, version);
}

fn storm_of(ours: u64, theirs: u64, version: Version) {
    log::listen();
    let seconds: u64 = if std::env::var_os("PORTALOCK_SOAK").is_some() { 60 } else { 8 };
    let span = Duration::from_secs(seconds);
    let server = Server::start();
    // One in three of the portalock threads speaks RESP2, which takes two connections.
    let urls = [server.tcp_url(), server.tcp_url(), format!("{}?protocol=resp2", server.tcp_url())];
    let mut theirs: Vec<Worker> = (0..theirs).map(|_| version.spawn(&server, NAME)).collect();
    let shares = if version.has_readers() { 50 } else { 0 };
    // A probe of 4.0 and 4.1 takes 100 ms for each member, and fails if a member comes or goes
    // meanwhile. Without pauses three of them hardly ever get the lock.
    let think = if matches!(version, V4_0_0 | V4_1_0) { 1_500 } else { 400 };
    let is_crowd = ours > 10;
    for (seed, worker) in theirs.iter_mut().enumerate() {
        // portalocker does not read the time that our members announce. But it also waits that long
        // for each member that has left. In a crowd, hardly a section would run.
        if !is_crowd {
            worker.expect("set unavailable_timeout 5", "set");
        }
        worker.tell(&format!("storm {seconds} {seed} {shares} {think} 1 {}", OVERTIME.as_secs()));
    }
    // A hundred clients keep the processors busy, so a live member may be silent for more than a
    // second.
    let mut options = LockOptions::new();
    if is_crowd {
        options.unavailable_timeout(span).unwrap().session_timeout(span).unwrap();
    }
    let (storm, over) = (&Storm { span, options }, AtomicBool::new(false));
    let mut said = Vec::new();
    let ours: Vec<Part> = std::thread::scope(|scope| {
        let start = |seed| {
            let (url, over) = (&urls[(seed as usize - 1) % 3], &over);
            scope.spawn(move || take_part(url, seed, storm, over))
        };
        let threads: Vec<_> = (1..=ours).map(start).collect();
        said = theirs.iter().map(|worker| result_of(worker, span)).collect();
        over.store(true, SeqCst);
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    println!("{version:?}: ours {ours:?}, theirs {said:?}");
    assert_eq!(log::killed(), [""; 0], "portalock has ended a live connection");
    let killed: Vec<_> = theirs.iter_mut().flat_map(killed_by).collect();
    for (connection, error) in ours.iter().flat_map(|part| &part.lost) {
        let is_killed = connection.as_ref().is_some_and(|name| killed.contains(name));
        let is_explained = is_killed && version.ends_live_members();
        assert!(is_explained, "{connection:?}: {error}; portalocker has ended {killed:?}");
    }
    let overlaps: Option<u64> = server.run(&["GET", "storm:overlaps"]);
    assert_eq!(overlaps, None);
    let served = |said: &String| said.strip_prefix("served ").expect(said).parse::<u64>().unwrap();
    let served: Vec<_> = said.iter().map(served).collect();
    // In a crowd portalocker gets turns. Which of its processes uses a turn is up to portalocker.
    let enough = if is_crowd {
        served.iter().sum::<u64>() >= served.len() as u64
    } else {
        !served.contains(&0)
    };
    assert!(enough, "{served:?}");
}

#[test]
fn a_storm_with_3_2_0_has_no_overlap() {
    storm(V3_2_0);
}

#[test]
fn a_storm_with_4_0_0_has_no_overlap() {
    storm(V4_0_0);
}

#[test]
fn a_storm_with_4_1_0_has_no_overlap() {
    storm(V4_1_0);
}

#[test]
fn a_storm_with_4_4_2_has_no_overlap() {
    storm(V4_4_2);
}

#[test]
fn a_storm_with_4_5_0_has_no_overlap() {
    storm(V4_5_0);
}

/// In such a crowd somebody always joins or leaves, so 4.5.0 gets the lock only in its turns.
#[test]
fn a_storm_of_a_hundred_clients_and_five_of_4_5_0() {
    storm_of(100, 5, V4_5_0);
}

/// Without this the storms would take a loss that portalocker has caused for one of ours.
#[test]
fn a_peer_names_the_connections_that_it_ends() {
    for version in [V4_0_0, V4_1_0] {
        let server = Server::start();
        let (mut ours, mut theirs) =
            (Worker::spawn(&server.tcp_url(), NAME), version.spawn(&server, NAME));
        ours.expect("x", "got x");
        let connection = server.member(NAME).unwrap();
        ours.stop();
        theirs.expect("x 9000", "got x");
        assert_eq!(killed_by(&mut theirs), [connection], "{version:?}");
    }
}
