//! A process that contends for the lock. It reports each step to the checker, and waits for the
//! answer. So the checker knows of a release before another process can report that it has entered.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Status, Wait};

use crate::support::dice::Dice;
use crate::support::die_with_parent;

pub const NAME: &str = "chaos";
/// Short, so that many faults outlast it.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a worker with default options works on after a loss. That is within its grace.
const STOPPING: Duration = Duration::from_millis(400);
/// The same for one with a `Hold`. That is longer than the recovery pause.
const STOPPING_UNDER_COVER: Duration = Duration::from_secs(6);

/// The options of a worker, besides fencing. With the default times, every second worker has a
/// shared connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It has a short session timeout, and stops at once after a loss.
    Hasty,
    /// It has `reconnect`, and stops at once after a loss.
    Reconnecting,
    /// It has default options, and works on after a loss. Every third one uses a `Hold`.
    Default,
}

const KINDS: [Kind; 3] = [Kind::Hasty, Kind::Reconnecting, Kind::Default];

/// Starts a worker with this number.
pub fn spawn(number: usize, url: &str, checker: &Path, seed: u64, kind: Kind) -> Child {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(crate::support::worker::ENTRY)
        .env(
            "PORTALOCK_CHAOS_WORKER",
            format!("{number}\n{url}\n{}\n{seed}\n{}", checker.display(), kind as usize),
        )
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    die_with_parent(&mut command);
    command.spawn().unwrap()
}

/// The main function of a worker. In the test run itself it returns at once.
pub fn serve() {
    let Ok(job) = std::env::var("PORTALOCK_CHAOS_WORKER") else {
        return;
    };
    let words: Vec<_> = job.split('\n').collect();
    let [number, url, checker, seed, kind] = words[..] else { panic!("{words:?}") };
    let (number, kind) = (number.parse::<usize>().unwrap(), KINDS[kind.parse::<usize>().unwrap()]);
    let checker = Arc::new(Connection::new(UnixStream::connect(checker).unwrap()));
    assert!(checker.ask(&format!("here {number}")));
    let (mut client, mut options) = (ClientOptions::new(), LockOptions::new());
    client.shared_connection(kind != Kind::Hasty && number % 2 == 1);
    options.fencing(true).reconnect(kind == Kind::Reconnecting);
    if kind == Kind::Hasty {
        options.session_timeout(SESSION_TIMEOUT).unwrap();
        // A waiter that went by its own time would reap long before the deadline of the holder.
        options.unavailable_timeout(SESSION_TIMEOUT / 4).unwrap();
    }
    let lock = Client::new(url, client).unwrap().lock(NAME, options).unwrap();
    let told = checker.clone();
    lock.on_lost(Some(Box::new(move |_| {
        told.ask(if kind == Kind::Default { "lost stopping" } else { "lost" });
    })));
    let stopping = match kind {
        Kind::Default if number % 3 == 0 => STOPPING_UNDER_COVER,
        Kind::Default => STOPPING,
        _ => Duration::ZERO,
    };
    let mut dice = Dice::with_seed(seed.parse().unwrap());
    while checker.ask("more?") {
        run_section(&lock, stopping, &checker, &mut dice);
    }
}

/// The connection to the checker. All threads use it, one question at a time.
struct Connection(Mutex<(UnixStream, BufReader<UnixStream>)>);

impl Connection {
    fn new(stream: UnixStream) -> Self {
        let reader = BufReader::new(stream.try_clone().unwrap());
        Self(Mutex::new((stream, reader)))
    }

    fn ask(&self, question: &str) -> bool {
        let mut line = self.0.lock().unwrap();
        let mut answer = String::new();
        let asked = line.0.write_all(format!("{question}\n").as_bytes());
        if asked.is_err() || line.1.read_line(&mut answer).unwrap_or(0) == 0 {
            // The test has ended.
            std::process::exit(1);
        }
        answer.trim() == "yes"
    }
}

fn run_section(lock: &Lock, stopping: Duration, checker: &Connection, dice: &mut Dice) {
    let wait = match dice.below(4) {
        0 => Wait::For(Duration::from_millis(50 + dice.below(2_000))),
        _ => Wait::For(Duration::from_secs(30)),
    };
    let begun = Instant::now();
    let granted = if stopping == STOPPING_UNDER_COVER {
        lock.hold(wait).map(Some)
    } else {
        lock.acquire(wait).map(|()| None)
    };
    let _cover = match granted {
        Ok(hold) => hold,
        Err(error) => {
            checker.ask(&format!("failed {:?}", error.status()));
            // Paces the attempts during a fault.
            return std::thread::sleep(Duration::from_millis(dice.below(50)));
        }
    };
    let Some(token) = lock.fencing_token() else {
        // The lock was lost at once. A grant without a token would still be held.
        let lost = lock.release().map_err(|error| error.status());
        assert_eq!(lost, Err(Status::Lost));
        return;
    };
    let name = lock.client_name().unwrap_or_default();
    checker.ask(&format!("enter {token} {} {name}", begun.elapsed().as_millis()));
    for _ in 0..dice.below(4) {
        // The work before a write.
        std::thread::sleep(Duration::from_micros(dice.below(4_000)));
        if !lock.is_held() {
            break;
        }
        checker.ask(&format!("write {token}"));
    }
    while checker.ask("stay?") && lock.is_held() {
        std::thread::sleep(Duration::from_millis(10));
    }
    if !lock.is_held() {
        std::thread::sleep(stopping);
    }
    checker.ask("leave");
    if lock.release().is_err() {
        checker.ask("released lost");
    }
}
