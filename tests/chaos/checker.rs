//! Checks exclusion and fencing tokens. It plays the protected resource, but also knows the faults,
//! so that it can tell which overlaps are permitted.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::excuses::Excuses;

#[derive(Default)]
pub struct Checker(Mutex<State>);

#[derive(Default)]
struct State {
    workers: BTreeMap<usize, Entry>,
    /// Connections that were killed, and when. Their process may not have reported its grant yet.
    killed: HashMap<String, Instant>,
    highest: u64,
    last_write: u64,
    report: Report,
    over: bool,
}

#[derive(Default)]
struct Entry {
    /// The name of its connection, while it works under the lock.
    inside: Option<String>,
    token: u64,
    /// When its latest acquire began.
    asked: Option<Instant>,
    /// Whether it has to keep the lock for as long as it believes that it holds.
    stays: bool,
    /// Whether it has been told so in this section.
    is_staying: bool,
    excuses: Excuses,
    sections: u64,
    expected: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub sections: u64,
    fewest: u64,
    pub unexcused: u64,
    pub excused: BTreeMap<&'static str, u64>,
    /// Sections whose token was not above all earlier ones.
    pub low_tokens: u64,
    losses: u64,
    released_lost: u64,
    writes: u64,
    stale: u64,
    failed: BTreeMap<String, u64>,
    longest_wait: Duration,
    faults: BTreeMap<&'static str, u64>,
    details: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "sections served               {} (each at least {})",
            self.sections, self.fewest
        )?;
        writeln!(f, "longest wait for the lock     {:?}", self.longest_wait)?;
        let faults: u64 = self.faults.values().sum();
        writeln!(f, "faults injected               {faults}: {:?}", self.faults)?;
        writeln!(
            f,
            "losses reported               {} by callback, {} by the release",
            self.losses, self.released_lost
        )?;
        writeln!(f, "acquires that failed          {:?}", self.failed)?;
        let excused: u64 = self.excused.values().sum();
        writeln!(f, "overlaps after a fault        {excused}: {:?}", self.excused)?;
        writeln!(f, "overlaps without a reason     {}", self.unexcused)?;
        writeln!(f, "tokens that did not rise      {}", self.low_tokens)?;
        writeln!(f, "writes, stale ones refused    {}, {}", self.writes, self.stale)?;
        for detail in &self.details {
            writeln!(f, "  {detail}")?;
        }
        Ok(())
    }
}

impl Checker {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Listens for the workers at a socket.
    pub fn listen(self: &Arc<Self>, path: &Path) {
        let listener = UnixListener::bind(path).unwrap();
        let own = self.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let checker = own.clone();
                std::thread::spawn(move || checker.hear(stream));
            }
        });
    }

    fn hear(&self, mut stream: UnixStream) {
        let mut number = None;
        for line in BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok) {
            let words: Vec<_> = line.split(' ').collect();
            let yes = match (words[..].first().copied(), number) {
                (Some("here"), _) => {
                    number = words[1].parse().ok();
                    true
                }
                (_, Some(number)) => self.state().take(number, &words),
                _ => panic!("{line}"),
            };
            if stream.write_all(if yes { b"yes\n" } else { b"no\n" }).is_err() {
                break;
            }
        }
    }

    /// Notes a fault that ends the connection of this worker.
    pub fn disconnects(&self, number: usize, how: &'static str) {
        self.state().entry(number).excuses.connection_ended(Instant::now(), how);
    }

    /// Notes the beginning or the end of a fault that keeps this worker from the server.
    pub fn set_stalled(&self, number: usize, stalled: bool) {
        self.state().entry(number).excuses.stall.set(stalled, Instant::now());
    }

    pub fn set_staying(&self, number: usize, stays: bool) {
        self.state().entry(number).stays = stays;
    }

    pub fn is_inside(&self, number: usize) -> bool {
        self.state().entry(number).inside.is_some()
    }

    /// Returns the token of a holder that has been told to stay.
    pub fn staying_holder(&self) -> Option<u64> {
        let state = self.state();
        let stays = |entry: &&Entry| entry.inside.is_some() && entry.is_staying;
        state.workers.values().find(stays).map(|entry| entry.token)
    }

    pub fn count(&self, how: &'static str) {
        *self.state().report.faults.entry(how).or_default() += 1;
    }

    pub fn set_stopped(&self, number: usize, stopped: bool) {
        self.state().entry(number).excuses.stop.set(stopped, Instant::now());
        self.set_stalled(number, stopped);
    }

    /// Notes that the connection with this name was killed.
    pub fn killed(&self, name: &str) {
        let mut state = self.state();
        let now = Instant::now();
        state.killed.insert(name.to_owned(), now);
        let of_name = |entry: &&mut Entry| entry.inside.as_deref() == Some(name);
        if let Some(entry) = state.workers.values_mut().find(of_name) {
            entry.excuses.connection_ended(now, "connection killed");
        }
    }

    /// Notes that the process is dead. A new one will have its number.
    pub fn died(&self, number: usize) {
        self.state().entry(number).inside = None;
    }

    /// From now on every worker has to get the lock once more.
    pub fn expect_more(&self) {
        for entry in self.state().workers.values_mut() {
            entry.expected = true;
        }
    }

    pub fn has_everyone_been_served(&self) -> bool {
        self.state().workers.values().all(|entry| !entry.expected)
    }

    pub fn end(&self) {
        self.state().over = true;
    }

    pub fn report(&self) -> Report {
        let state = self.state();
        let fewest = state.workers.values().map(|entry| entry.sections).min().unwrap_or(0);
        Report { fewest, ..state.report.clone() }
    }
}

impl State {
    fn take(&mut self, number: usize, words: &[&str]) -> bool {
        match words {
            ["more?"] => {
                let entry = self.entry(number);
                entry.inside = None;
                entry.asked = Some(Instant::now());
                return !self.over;
            }
            ["stay?"] => {
                let entry = self.entry(number);
                entry.is_staying = entry.stays;
                return entry.stays;
            }
            ["enter", token, waited, name] => {
                let waited = Duration::from_millis(waited.parse().unwrap());
                self.enter(number, token.parse().unwrap(), waited, name);
            }
            ["write", token] => self.write(number, token.parse().unwrap()),
            ["leave"] => self.entry(number).inside = None,
            ["lost"] => self.lost(number),
            ["lost", "stopping"] => self.report.losses += 1,
            ["released", "lost"] => self.report.released_lost += 1,
            ["failed", status] => {
                *self.report.failed.entry((*status).to_owned()).or_default() += 1;
            }
            other => panic!("{other:?}"),
        }
        true
    }

    fn entry(&mut self, number: usize) -> &mut Entry {
        self.workers.entry(number).or_default()
    }

    fn enter(&mut self, number: usize, token: u64, waited: Duration, name: &str) {
        if let Some(at) = self.killed.remove(name) {
            self.entry(number).excuses.connection_ended(at, "connection killed");
        }
        let inside = self.workers.iter().filter(|(_, entry)| entry.inside.is_some());
        let met: Vec<_> = inside.map(|(other, _)| *other).filter(|o| *o != number).collect();
        for other in met {
            self.check_overlap(number, token, other);
        }
        let entry = self.entry(number);
        entry.inside = Some(name.to_owned());
        entry.token = token;
        entry.is_staying = false;
        entry.sections += 1;
        entry.expected = false;
        self.report.sections += 1;
        self.report.longest_wait = self.report.longest_wait.max(waited);
        self.report.low_tokens += u64::from(token <= self.highest);
        self.highest = self.highest.max(token);
    }

    /// A worker has entered while another one is still inside. The one with the lower token has
    /// lost the lock. A recent fault must explain why it does not know that.
    fn check_overlap(&mut self, number: usize, token: u64, other: usize) {
        let first = self.entry(other).token;
        let loser = &self.workers[if token < first { &number } else { &other }];
        match loser.asked.and_then(|since| loser.excuses.find(since, Instant::now())) {
            Some(how) => *self.report.excused.entry(how).or_default() += 1,
            None => {
                self.report.unexcused += 1;
                let faults = &loser.excuses;
                self.report.details.push(format!(
                    "{number} enters with {token}, {other} is inside with {first}, after {faults:?}"
                ));
            }
        }
    }

    fn write(&mut self, _number: usize, token: u64) {
        if token < self.last_write {
            self.report.stale += 1;
            return;
        }
        self.last_write = token;
        self.report.writes += 1;
    }

    fn lost(&mut self, number: usize) {
        self.entry(number).inside = None;
        self.report.losses += 1;
    }
}
