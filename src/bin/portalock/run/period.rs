//! The period of `--hold-at-least`.

use std::time::{Duration, Instant};

use portalock::Lock;
use rustix::process::Signal;

use super::job::stop_here;
use super::notify::Standby;
use super::orphans;
use crate::news::{Inbox, News};
use crate::output::{quote, say};

/// How long one attempt to store the period may take. Between attempts, portalock checks whether a
/// signal has asked it to end.
const STORE_WAIT: Duration = Duration::from_secs(1);

/// The time for which the lock stays taken.
pub struct Period {
    end: Instant,
    /// Whether the server has stored the period. If not, the period lasts only while this process
    /// holds the lock.
    pub is_stored: bool,
}

impl Period {
    /// Stores the period on the server. This happens before the job starts, so that the job does
    /// not run again elsewhere if portalock is killed.
    pub fn begin(span: Duration, lock: &Lock, inbox: &mut Inbox) -> Self {
        let is_stored =
            inbox.until_answered(|| lock.store_period(span, STORE_WAIT)).unwrap_or(false);
        Self { end: Instant::now() + span, is_stored }
    }

    /// Waits for the end of the period, a signal that ends the run, or a loss. The job has ended,
    /// so a loss is only reported.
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
