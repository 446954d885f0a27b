//! Asks all sentinels, for a client with reservations. Each has a thread, so that a silent one delays no other.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::master_report::{self, MasterReport};
use super::sentinels::{PATIENCE, Sentinels};
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::threads::spawn_finder;
use crate::reservations::VOTE_EVERY;
use crate::resp::Commands;
use crate::server::{Dialogue, Server};
use crate::transport::Location;

/// The time between two questions: while a majority names the master, and while none does.
const EVERY: (Duration, Duration) = (VOTE_EVERY, Duration::from_millis(250));
/// The first and the longest time between two looks for a majority.
const LOOK_EVERY: (Duration, Duration) = (Duration::from_micros(500), Duration::from_millis(50));

impl Sentinels {
    /// Whether the known master may make and renew reservations now.
    pub(super) fn is_vouched_for(&self) -> bool {
        let is_begun = !lock(&self.canvassed).is_empty();
        is_begun && self.vouched_until().is_none_or(|end| Instant::now() < end)
    }

    /// Waits until the known master may make and renew reservations.
    pub(super) fn await_majority(self: &Arc<Self>) -> Result<()> {
        self.canvass()?;
        let (limit, mut pause) = (Instant::now() + PATIENCE * 2, LOOK_EVERY.0);
        while !self.is_vouched_for() {
            if limit <= Instant::now() {
                let mut text =
                    format!("no majority of the sentinels names {} as {self}", self.whereabouts());
                if let unheard @ 1.. = self.ballot.get().unheard() {
                    text += &format!(
                        "; {unheard} of the URL's addresses do not answer, and each counts: remove those that are out of use"
                    );
                }
                return Err(Error::new(Status::Unreachable, text));
            }
            std::thread::sleep(pause);
            pause = (pause * 2).min(LOOK_EVERY.1);
        }
        Ok(())
    }

    /// Starts the threads that are missing.
    fn canvass(self: &Arc<Self>) -> Result<()> {
        let counts_majority = self.counts_majority();
        let mut canvassed = lock(&self.canvassed);
        let is_first = canvassed.is_empty();
        canvassed.resize(self.sentinels().len(), false);
        if !counts_majority {
            drop(canvassed);
            if is_first && self.wants_majority() {
                log::warn!(
                    target: "portalock::setup",
                    "the URL names too few sentinels for a majority: with reconnect, one that has just restarted \
                     can vouch for a master that was replaced"
                );
            }
            return Ok(());
        }
        for (at, is_asked) in canvassed.iter_mut().enumerate().filter(|(_, is_asked)| !**is_asked) {
            let canvasser =
                Canvasser { of: Arc::downgrade(self), at, server: self.sentinels()[at].clone() };
            spawn_finder("portalock-vote", "ask a sentinel", move || canvasser.run())?;
            *is_asked = true;
        }
        Ok(())
    }
}

/// Asks one sentinel, until the client is gone.
struct Canvasser {
    of: Weak<Sentinels>,
    at: usize,
    server: Server,
}

impl Canvasser {
    fn run(&self) {
        while self.of.strong_count() > 0 {
            if let Err(error) =
                Dialogue::hold(&self.server, PATIENCE, |dialogue| self.attend(dialogue))
            {
                log::debug!("a sentinel does not vote: {error}");
            }
            std::thread::sleep(EVERY.1);
        }
    }

    fn attend(&self, mut dialogue: Dialogue) -> Result<()> {
        let mut question = Commands::default();
        question.question(&["SENTINEL", "MYID"]);
        dialogue.send(question);
        let id = match dialogue.answer()?.text() {
            Some(id) => id,
            None => self.address()?,
        };
        let mut is_following = false;
        while let Some(sentinels) = self.of.upgrade() {
            dialogue.set_deadline(Instant::now() + PATIENCE);
            let Some(report) = master_report::ask(&mut dialogue, sentinels.name())? else { break };
            self.count(&sentinels, &id, report)?;
            let next = Instant::now() + if sentinels.is_vouched_for() { EVERY.0 } else { EVERY.1 };
            if !is_following && sentinels.subscribes.load(Ordering::Relaxed) {
                master_report::follow(&mut dialogue);
                is_following = true;
            }
            let name = sentinels.name().to_owned();
            drop(sentinels);
            dialogue.set_deadline(next);
            master_report::listen(&mut dialogue, &name, next)?;
        }
        Ok(())
    }

    /// Stands for the id of a sentinel that does not tell it.
    fn address(&self) -> Result<String> {
        let addresses = self.server.location.addresses()?;
        Ok(addresses.iter().filter_map(master_report::numeric).min().unwrap_or_default())
    }

    fn count(&self, sentinels: &Sentinels, id: &str, report: MasterReport) -> Result<()> {
        let addresses = Location::Tcp(report.host.clone(), report.port).addresses()?;
        sentinels.ballot.get().record(self.at, report.vote(id.to_owned(), &addresses));
        if sentinels.is_news(&report) {
            sentinels.note(report)?;
        }
        Ok(())
    }
}
