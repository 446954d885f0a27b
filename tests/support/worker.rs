//! Another process that holds locks. The test controls it with lines of text.
//!
//! The process is the test binary itself, with one test selected. A test target with workers needs
//! a test named `worker_entry` that calls [`serve`].

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, State, Wait};

use super::crowd::Crowd;
use super::{die_with_parent, signal, stop, wait_until};

/// With these options, a departure that is noticed only at the session's end takes minutes.
pub const PATIENT: &[&str] = &["session_ms=300000"];

/// The arguments that make a test program a worker.
pub const ENTRY: [&str; 5] =
    ["--exact", "worker_entry", "--ignored", "--nocapture", "--test-threads=1"];

/// The beginning of each answer. The test harness prints lines, too.
pub const MARK: &str = "worker> ";
/// Longer than a worker takes for an answer on a busy machine.
const ANSWER: Duration = Duration::from_secs(20);

/// A worker process.
pub struct Worker {
    child: Child,
    stdin: ChildStdin,
    lines: Receiver<String>,
}

impl Worker {
    /// Starts a worker with its own client and lock.
    pub fn spawn(url: &str, name: &str) -> Self {
        Self::spawn_with(url, name, &[])
    }

    /// Starts a worker with these options for its lock and client: `health_ms=`, `unavailable_ms=`,
    /// `session_ms=`, `connect_ms=`, `fencing=`, `reconnect=` and `shared=`, each
    /// with a number.
    pub fn spawn_with(url: &str, name: &str, options: &[&str]) -> Self {
        Self::spawn_program(&mut Self::command(url, name, options))
    }

    /// Returns the answer of a new worker to one order, which has to end by itself. This needs no
    /// `fork`: many forks in a row hold the allocator's locks, and all threads of the test stand
    /// still.
    pub fn ask_new(url: &str, name: &str, options: &[&str], order: &str) -> String {
        let mut worker = Self::start(&mut Self::command(url, name, options));
        worker.tell(order);
        worker.line(ANSWER).expect("the worker does not answer")
    }

    fn command(url: &str, name: &str, options: &[&str]) -> Command {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(ENTRY).env("PORTALOCK_WORKER", Self::job(url, name, options));
        command
    }

    /// Starts a worker with the command `before`.
    pub fn spawn_under(
        before: &[&str],
        url: &str,
        name: &str,
        options: &[&str],
        environment: &[(&str, &str)],
    ) -> Self {
        Self::spawn_program(
            Command::new(before[0])
                .args(&before[1..])
                .arg(std::env::current_exe().unwrap())
                .args(ENTRY)
                .envs(environment.iter().copied())
                .env("PORTALOCK_WORKER", Self::job(url, name, options)),
        )
    }

    /// Returns the value of the variable `PORTALOCK_WORKER` for a worker.
    pub fn job(url: &str, name: &str, options: &[&str]) -> String {
        [&[url, name], options].concat().join("\n")
    }

    /// Starts another program that understands the same lines.
    pub fn spawn_program(command: &mut Command) -> Self {
        die_with_parent(command);
        Self::start(command)
    }

    fn start(command: &mut Command) -> Self {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("cannot start the worker");
        let stdin = child.stdin.take().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                if let Some((_, said)) = line.split_once(MARK) {
                    let _ = sender.send(said.to_owned());
                }
            }
        });
        Self { child, stdin, lines }
    }

    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// Sends an order to the worker:
    ///
    /// * `x [ms]`, `s [ms]`, `try`, `r`: acquire as a writer or as a reader, try once, release. `q`
    ///   ends the process.
    /// * `holders MS`, `reap MS`, `clock`, `id`, `token`, `why`, `held`, `since loss`: report
    ///   something.
    /// * `release`, `verify`, `flush`: call these functions. `switch NAME` goes on with another
    ///   lock of the client.
    /// * `warnings WORD` counts the warnings in the log that have this word.
    /// * `sections COUNT DIR`, `turn WORD FILE`, `woken release|wait|check|held`: see the functions
    ///   below.
    /// * `crowd COUNT MS` starts that many acquires with one connection each. `drain FILE` serves
    ///   them. `outcomes` reports their results.
    /// * `files LIMIT` sets how many files the process may open.
    /// * The worker repeats every other order.
    pub fn tell(&mut self, order: &str) {
        let _ = writeln!(self.stdin, "{order}");
    }

    /// Returns the next line from the worker, or `None` after `limit`.
    pub fn line(&self, limit: Duration) -> Option<String> {
        self.lines.recv_timeout(limit).ok()
    }

    /// Sends an order, and checks the answer.
    pub fn expect(&mut self, order: &str, answer: &str) {
        self.tell(order);
        let said = self.line(ANSWER);
        assert_eq!(said.as_deref(), Some(answer), "to {order:?}");
    }

    /// Waits for a line. Returns how long that took.
    pub fn await_line(&self, answer: &str, limit: Duration) -> Duration {
        let begun = Instant::now();
        let said = self.line(limit);
        assert_eq!(said.as_deref(), Some(answer), "after {:?}", begun.elapsed());
        begun.elapsed()
    }

    /// Waits until one of the workers sends this line. Returns its number, and how long that took.
    pub fn await_one(workers: &[Self], answer: &str, limit: Duration) -> (usize, Duration) {
        let begun = Instant::now();
        let says = |worker: &Self| worker.line(Duration::ZERO).is_some_and(|said| said == answer);
        loop {
            if let Some(number) = workers.iter().position(says) {
                return (number, begun.elapsed());
            }
            assert!(begun.elapsed() < limit, "no worker has sent {answer:?}");
            std::thread::sleep(Duration::from_micros(200));
        }
    }

    /// Returns the fencing token of the lock that the worker holds.
    pub fn token(&mut self) -> u64 {
        self.tell("token");
        let said = self.line(ANSWER).unwrap_or_default();
        let token = said.strip_prefix("token ").and_then(|token| token.parse().ok());
        token.unwrap_or_else(|| panic!("{said:?}"))
    }

    /// Tells whether the worker sends nothing for this time.
    pub fn is_silent(&self, span: Duration) -> bool {
        let line = self.line(span);
        if let Some(line) = &line {
            eprintln!("the worker sent {line:?}");
        }
        line.is_none()
    }

    /// Returns how the process has ended, or `None` if it still runs after `limit`.
    pub fn status(&mut self, limit: Duration) -> Option<ExitStatus> {
        wait_until(limit, || self.child.try_wait().unwrap().is_some());
        self.child.try_wait().unwrap()
    }

    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Stops the process, and waits until all of its threads stand still.
    pub fn stop(&self) {
        stop(self.pid());
    }

    pub fn cont(&self) {
        signal(self.pid(), libc::SIGCONT);
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs the worker. In the test run itself it returns at once.
pub fn serve() {
    let Ok(job) = std::env::var("PORTALOCK_WORKER") else {
        return;
    };
    let mut job = job.split('\n');
    let (url, name) = (job.next().unwrap(), job.next().unwrap());
    let (client_options, lock_options) = options_of(job);
    let client = Client::new(url, client_options).unwrap();
    log::set_logger(&WARNINGS).unwrap();
    log::set_max_level(log::LevelFilter::Warn);
    let mut lock = reporting_lock(&client, name, &lock_options);
    for order in std::io::stdin().lock().lines().map_while(Result::ok) {
        if let Some(name) = order.strip_prefix("switch ") {
            lock = reporting_lock(&client, name, &lock_options);
            println!("{MARK}switched");
        } else {
            println!("{MARK}{}", obey(&client, &lock, &order));
        }
    }
}

fn reporting_lock(client: &Client, name: &str, options: &LockOptions) -> Lock {
    let lock = client.lock(name, options.clone()).unwrap();
    lock.on_lost(Some(Box::new(|loss| {
        *LOST_AT.lock().unwrap() = Some(Instant::now());
        *WHY.lock().unwrap() = format!("{:?}", loss.reason);
        println!("{MARK}lost");
    })));
    lock
}

struct Warnings(Mutex<Vec<String>>);

impl log::Log for Warnings {
    fn enabled(&self, _: &log::Metadata) -> bool {
        true
    }

    fn log(&self, record: &log::Record) {
        self.0.lock().unwrap().push(record.args().to_string());
    }

    fn flush(&self) {}
}

static WARNINGS: Warnings = Warnings(Mutex::new(Vec::new()));
static LOST_AT: Mutex<Option<Instant>> = Mutex::new(None);
/// The reason of the latest loss or error.
static WHY: Mutex<String> = Mutex::new(String::new());

fn options_of<'a>(words: impl Iterator<Item = &'a str>) -> (ClientOptions, LockOptions) {
    let (mut client, mut lock) = (ClientOptions::new(), LockOptions::new());
    // A worker's crowd stands for many processes.
    client.pool_size(1024).unwrap();
    for word in words {
        let (name, number) = word.split_once('=').unwrap();
        let span = millis(number);
        let known = match name {
            "connect_ms" => client.connect_timeout(span).is_ok(),
            "health_ms" => lock.health_check_interval(span).is_ok(),
            "session_ms" => lock.session_timeout(span).is_ok(),
            "unavailable_ms" => lock.unavailable_timeout(span).is_ok(),
            "fencing" => {
                lock.fencing(!span.is_zero());
                true
            }
            "reconnect" => {
                lock.reconnect(!span.is_zero());
                true
            }
            "shared" => {
                client.shared_connection(!span.is_zero());
                true
            }
            _ => false,
        };
        assert!(known, "{word}");
    }
    (client, lock)
}

fn millis(number: &str) -> Duration {
    Duration::from_millis(number.parse().unwrap())
}

fn obey(client: &Client, lock: &Lock, order: &str) -> String {
    let words: Vec<_> = order.splitn(3, ' ').collect();
    match words[..] {
        ["token"] => {
            return match lock.fencing_token() {
                Some(token) => format!("token {token}"),
                None => "no token".to_owned(),
            };
        }
        ["clock"] => {
            let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            return format!("clock {}", time.as_secs());
        }
        ["holders", ms] => return holders(client, lock.name(), millis(ms)),
        ["reap", ms] => return reap(client, lock.name(), millis(ms)),
        ["starve"] => return starve(),
        ["files", limit] => return limit_files(limit.parse().unwrap()),
        ["crowd", count, ms] => {
            return begin_crowd(client, lock, count.parse().unwrap(), millis(ms));
        }
        ["drain", file] => return drain(Path::new(file)),
        ["outcomes"] => return outcomes(),
        ["feed"] => {
            FILES.lock().unwrap().clear();
            return "fed".to_owned();
        }
        ["id"] => return lock.holder_id().unwrap_or_default(),
        ["held"] => return lock.is_held().to_string(),
        ["since", "loss"] => {
            return LOST_AT.lock().unwrap().unwrap().elapsed().as_millis().to_string();
        }
        ["warnings", word] => {
            let all = WARNINGS.0.lock().unwrap();
            return all.iter().filter(|line| line.contains(word)).count().to_string();
        }
        ["why"] => return WHY.lock().unwrap().clone(),
        ["sections", count, dir] => return sections(lock, count.parse().unwrap(), Path::new(dir)),
        ["woken", what] => return woken(lock, what),
        ["turn", word, file] => return turn(lock, word, Path::new(file)),
        _ => {}
    }
    let mut words = words.into_iter();
    let verb = words.next().unwrap_or_default();
    let wait = match words.next().map(str::parse) {
        Some(Ok(ms)) => Wait::For(Duration::from_millis(ms)),
        _ => Wait::Default,
    };
    let outcome = match verb {
        "x" => lock.acquire_mode(Mode::Exclusive, wait).map(|()| "got x"),
        "s" => lock.acquire_mode(Mode::Shared, wait).map(|()| "got s"),
        "try" => lock.try_acquire().map(|()| "got x"),
        "r" => lock.release_wait(Duration::from_secs(5)).map(|()| "released"),
        "release" => lock.release().map(|()| "released"),
        "verify" => lock.verify(ANSWER).map(|()| "verified"),
        "flush" => client.flush(ANSWER).map(|()| "flushed"),
        "q" => std::process::exit(0),
        _ => return order.to_owned(),
    };
    match outcome {
        Ok(said) => said.to_owned(),
        Err(error) => {
            *WHY.lock().unwrap() = error.message().to_owned();
            format!("{:?}", error.status())
        }
    }
}

/// Runs critical sections, and shows any overlap in two ways. Each section writes its start and its
/// end to a common journal. It also creates a file that must not exist yet.
fn sections(lock: &Lock, count: usize, dir: &Path) -> String {
    let pid = std::process::id();
    let (journal, marker) = (dir.join("journal"), dir.join("marker"));
    for _ in 0..count {
        if let Err(error) = lock.acquire(Wait::Forever) {
            return format!("{:?}", error.status());
        }
        append(&journal, &format!("enter {pid}"));
        let alone = OpenOptions::new().write(true).create_new(true).open(&marker);
        if let Err(error) = alone {
            return format!("another process is in the critical section: {error}");
        }
        std::thread::yield_now();
        if let Err(error) = std::fs::remove_file(&marker) {
            return format!("another process has entered the critical section: {error}");
        }
        append(&journal, &format!("leave {pid}"));
        if let Err(error) = lock.release() {
            return format!("{:?}", error.status());
        }
    }
    "done".to_owned()
}

/// Says "working", and works until the process has been stopped for a while. Then it does `what` at
/// once, before another thread of the process can use the connection.
fn woken(lock: &Lock, what: &str) -> String {
    let (mut last, mut now) = (Instant::now(), Instant::now());
    println!("{MARK}working");
    while now - last < Duration::from_millis(500) {
        last = now;
        now = Instant::now();
    }
    let outcome = match what {
        "held" => return lock.is_held().to_string(),
        "release" => lock.release(),
        "wait" => lock.release_wait(Duration::from_secs(5)),
        _ => lock.check(),
    };
    match outcome {
        Ok(()) => what.to_owned(),
        Err(error) => format!("{:?}", error.status()),
    }
}

/// The files that [`starve`] has opened.
static FILES: Mutex<Vec<std::fs::File>> = Mutex::new(Vec::new());

fn limit_files(most: libc::rlim_t) -> String {
    let few = libc::rlimit { rlim_cur: most, rlim_max: most };
    // SAFETY: the call only reads a local structure.
    assert_eq!(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &few) }, 0);
    "limited".to_owned()
}

/// Opens files until the process may not open any more.
fn starve() -> String {
    limit_files(64);
    let mut files = FILES.lock().unwrap();
    files.extend(std::iter::from_fn(|| std::fs::File::open("/dev/null").ok()));
    "starved".to_owned()
}

/// The acquires of the order `crowd`.
static CROWD: Mutex<Option<Crowd>> = Mutex::new(None);

fn begin_crowd(client: &Client, lock: &Lock, count: usize, limit: Duration) -> String {
    let mut crowd = Crowd::of(client.clone(), lock.name(), count);
    crowd.begin(Mode::Exclusive, Wait::For(limit));
    *CROWD.lock().unwrap() = Some(crowd);
    "begun".to_owned()
}

/// Serves the acquires. Each holder writes its process id and its number to the file.
fn drain(file: &Path) -> String {
    let (mut crowd, pid) = (CROWD.lock().unwrap(), std::process::id());
    let crowd = crowd.take().expect("no crowd");
    crowd.serve(crowd.locks.len(), |number| append(file, &format!("{pid} {number}")));
    "drained".to_owned()
}

/// Counts the results of the acquires.
fn outcomes() -> String {
    let crowd = CROWD.lock().unwrap().take().expect("no crowd");
    let mut counts = BTreeMap::<_, usize>::new();
    for _ in &crowd.locks {
        let outcome = match crowd.next().1 {
            Ok(()) => "Granted".to_owned(),
            Err(error) => format!("{:?}", error.status()),
        };
        *counts.entry(outcome).or_default() += 1;
    }
    let words: Vec<_> = counts.iter().map(|(what, count)| format!("{what} {count}")).collect();
    words.join(", ")
}

/// Runs one critical section that writes a word to the file.
fn turn(lock: &Lock, word: &str, file: &Path) -> String {
    if let Err(error) = lock.acquire(Wait::Forever) {
        return format!("{:?}", error.status());
    }
    append(file, word);
    match lock.release() {
        Ok(()) => "done".to_owned(),
        Err(error) => format!("{:?}", error.status()),
    }
}

/// Returns the numbers of holders and waiters, or the error.
fn holders(client: &Client, name: &str, limit: Duration) -> String {
    match client.holders(name, limit) {
        Ok(found) => {
            let held = found.iter().filter(|holder| holder.state == State::Held).count();
            format!("holders {held}, waiters {}", found.len() - held)
        }
        Err(error) => format!("{:?}", error.status()),
    }
}

fn reap(client: &Client, name: &str, limit: Duration) -> String {
    match client.reap_silent(name, limit) {
        Ok(reaped) => format!("alive {}, killed {}", reaped.alive, reaped.killed),
        Err(error) => format!("{:?}", error.status()),
    }
}

/// Adds a line with one write, so that lines of several processes do not mix.
fn append(path: &Path, line: &str) {
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.unwrap().write_all(format!("{line}\n").as_bytes()).unwrap();
}
