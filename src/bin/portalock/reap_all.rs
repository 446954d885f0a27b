//! `portalock reap --all`: reaps at all locks. Each master has a thread, so that a silent one
//! delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use portalock::{Client, Error, Master, ReapedConnection, ReaperNews};

use crate::arguments::Reap;
use crate::default_url::explain;
use crate::exit;
use crate::failure::{Failure, Outcome};
use crate::output::{plain, print, quote, say, span};
use crate::threads;

/// How often a watch looks for new masters, and for those whose round is due.
const LOOK_EVERY: Duration = Duration::from_secs(1);

enum News {
    OfRound(ReaperNews),
    /// The thread of this master has ended, with the time until its next round.
    Ended(String, portalock::Result<Duration>),
}

/// The rounds at all masters, by their names.
struct Rounds<'a> {
    client: &'a Client,
    arguments: &'a Reap,
    news: Sender<News>,
    running: BTreeSet<String>,
    due_at: BTreeMap<String, Instant>,
    /// The failures that were reported, until their master works again.
    told: BTreeMap<String, String>,
    has_worked: bool,
    has_warned_of_rule: bool,
}

/// Prints each reap, until no client is silent, or with `--watch` for ever.
pub fn reap_all(client: &Client, arguments: &Reap) -> Outcome {
    let (news, inbox) = channel();
    let mut rounds = Rounds {
        client,
        arguments,
        news,
        running: BTreeSet::new(),
        due_at: BTreeMap::new(),
        told: BTreeMap::new(),
        has_worked: false,
        has_warned_of_rule: false,
    };
    rounds.start_due()?;
    let mut looked_at = Instant::now();
    let mut outcome = Ok(exit::OK);
    while arguments.watch || !rounds.running.is_empty() {
        match inbox.recv_timeout(LOOK_EVERY) {
            Ok(News::OfRound(ReaperNews::Reaped(reaped))) => _ = print(&line_of(&reaped))?,
            Ok(News::OfRound(ReaperNews::Denied { lock, rule })) => rounds.warn_once(&lock, &rule),
            Ok(News::Ended(master, result)) => match rounds.note_end(master, result) {
                // The other masters finish their single round.
                Err(failure) if !arguments.watch => outcome = Err(failure),
                noted => noted?,
            },
            Err(_) => {}
        }
        if arguments.watch && looked_at.elapsed() >= LOOK_EVERY {
            rounds.start_due()?;
            looked_at = Instant::now();
        }
    }
    outcome
}

impl Rounds<'_> {
    fn start_due(&mut self) -> Result<(), Failure> {
        let masters = match self.client.masters() {
            Ok(masters) => masters,
            Err(error) => return self.bear(String::new(), error),
        };
        self.due_at.retain(|_, at| Instant::now() < *at);
        self.told.retain(|name, _| masters.iter().any(|master| master.to_string() == *name));
        for master in masters {
            let name = master.to_string();
            if !self.due_at.contains_key(&name) && self.running.insert(name) {
                self.start(master)?;
            }
        }
        Ok(())
    }

    fn start(&self, master: Master) -> Result<(), Failure> {
        let client = self.client.clone();
        let news = self.news.clone();
        let Reap { timeout, watch, .. } = *self.arguments;
        let started = threads::start("reaper", move || {
            let report = |of_round| _ = news.send(News::OfRound(of_round));
            let result = client.reap_all(&master, timeout, watch, &report);
            let _ = news.send(News::Ended(master.to_string(), result));
        });
        started
            .map(drop)
            .map_err(|error| Failure::of_system(&error, exit::SOFTWARE, "cannot start a thread"))
    }

    fn note_end(
        &mut self,
        master: String,
        result: portalock::Result<Duration>,
    ) -> Result<(), Failure> {
        self.running.remove(&master);
        match result {
            Ok(rest) => {
                self.has_worked = true;
                self.told.remove(&master);
                self.due_at.insert(master, Instant::now() + rest);
                Ok(())
            }
            Err(error) => self.bear(master, error),
        }
    }

    /// The locks of other applications may be left out on purpose, so one warning is enough.
    fn warn_once(&mut self, lock: &str, rule: &str) {
        if !std::mem::replace(&mut self.has_warned_of_rule, true) {
            say(&format!(
                "this user may not check {}, so portalock skips it and all such locks \
                 (missing rule: {rule})",
                quote(lock)
            ));
        }
    }

    /// A watch that has worked outlasts any error: a restarted server may get its users only later.
    fn bear(&mut self, master: String, error: Error) -> Result<(), Failure> {
        if !self.arguments.watch || !(self.has_worked || error.is_retryable()) {
            return Err(error.into());
        }
        let text = format!("{}; portalock keeps trying", explain(&error));
        if self.told.get(&master) != Some(&text) {
            say(&text);
        }
        self.told.insert(master, text);
        Ok(())
    }
}

fn line_of(ReapedConnection { connection, locks, silence }: &ReapedConnection) -> String {
    let first = locks.first().map(|name| quote(name)).unwrap_or_default();
    let others = match locks.len() {
        0 | 1 => String::new(),
        all => format!(" and {} more", all - 1),
    };
    let address = plain(&connection.address);
    // Scripts read this line, and expect a whole number before the unit.
    let seconds = Duration::from_secs(silence.as_secs());
    let silence = span(if seconds.is_zero() { *silence } else { seconds });
    format!("ended {address} (id {}), silent for {silence} at {first}{others}\n", connection.client)
}
