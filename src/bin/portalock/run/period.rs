//! The period of `--hold-at-least`.

use std::time::{Duration, Instant};

use portalock::{Client, Lock};
use rustix::process::Signal;

use super::job::stop_here;
use super::notify::Standby;
use super::orphans;
use crate::news::{Inbox, News};
use crate::output::{quote, say};

/// How long the server has to answer before portalock looks for signals.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long it tries to give a period back, and the time between two tries.
const REMOVAL: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

/// The time for which the lock stays taken.
pub struct Period {
    end: Instant,
    /// Whether it outlives this process.
    pub is_stored: bool,
}

impl Period {
    /// Has the server store the period. That comes before the job, so no kill can make it run twice.
    pub fn begin(span: Duration, lock: &Lock, inbox: &mut Inbox) -> Self {
        let is_stored = inbox.until_answered(|| lock.store_period(span, PATIENCE)).unwrap_or(false);
        Self { end: Instant::now() + span, is_stored }
    }

    /// Leaves the period to another run, because the job has not started. Without an answer, the server may have it too. That of a
    /// reader stays: it may be another's too.
    pub fn cancel(client: &Client, lock: &Lock) {
        let (entries, until) = (lock.give_period_back(), Instant::now() + REMOVAL);
        let left = || until.saturating_duration_since(Instant::now());
        while let Err(error) = client.remove_entries(&entries, left()) {
            if !error.is_retryable() || left() < PAUSE * 2 {
                let (name, why) = (quote(lock.name()), error.message());
                return say(&format!(
                    "the command did not start, but its period may keep {name} taken: {why}; portalock evict ends it"
                ));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Waits for the end of the period, a signal that ends the run, or a loss. A loss now has done no harm to the job.
    pub fn wait(&self, name: &str, inbox: &mut Inbox, standby: &Standby) {
        while !inbox.was_asked_to_end() {
            match inbox.next(Some(self.end)) {
                None => return,
                Some(News::Lost(loss)) => {
                    let (name, why) = (quote(name), loss.message);
                    return say(&format!("{name} is lost after the end of the command: {why}"));
                }
                Some(News::Signal(notice)) if notice.signal == Signal::TSTP => stop_here(),
                Some(News::Signal(notice)) if notice.signal == Signal::HUP => {
                    standby.confirm_reload()
                }
                Some(_) => _ = orphans::reap(),
            }
        }
    }
}
