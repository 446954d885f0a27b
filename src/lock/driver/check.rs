//! Asks the server whether one lock is still held.

use std::time::{Duration, Instant};

use super::actions::{Caller, Progress};
use super::lock_core::{LockCore, now};
use crate::base::error::{Error, Result, Status};
use crate::connection::session::AttemptId;
use crate::lock::state::{Machine, STORE_PATIENCE, not_held_error};
use crate::runtime::uptime;

/// A question to the server whether a hold still exists, until it is answered.
pub(super) struct Check {
    attempt: AttemptId,
    /// When the server was asked. `None` if the hold was certain without asking.
    asked: Option<Instant>,
    until: Instant,
    unanswered: Unanswered,
}

/// What it means if the server does not answer a check in time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unanswered {
    Unclear,
    /// The lock counts as lost, as at a plain release.
    Lost,
    /// The hold was certain without asking. The check only waits for the commands before it.
    Held,
}

impl LockCore {
    /// Begins [`Lockable::check`](super::Lockable::check).
    pub(super) fn begin_check(&self, until: Option<Instant>) -> Result<Check> {
        let (asked, inner) = (Instant::now(), self.inner());
        let ((attempt, _), settings) = (inner.machine.held()?, inner.machine.settings());
        let (doubtless, limit) = (settings.doubtless_age(), settings.answer_limit());
        let connection = inner.machine.connection().cloned().ok_or_else(not_held_error)?;
        drop(inner);
        let is_certain = until.is_none() && {
            let is_fresh = connection.catch_up(doubtless);
            let is_believed =
                || self.status.certainty(uptime).is_some_and(|hold| hold.left.is_some());
            if self.handle.options.reconnect { is_believed() } else { is_fresh }
        };
        if !is_certain {
            connection.verify(&self.names, attempt);
        }
        Ok(Check {
            attempt,
            asked: (!is_certain).then_some(asked),
            until: until.unwrap_or(asked + limit),
            unanswered: Unanswered::Unclear,
        })
    }

    /// Begins the check that stands for the confirmation of a plain release.
    pub(super) fn begin_check_of_release(&self) -> Result<Check> {
        let until = Instant::now() + self.inner().machine.settings().release_limit();
        let check = self.begin_check(None)?;
        // If the process exits, the server drops the commands that it has not read yet. Behind those
        // of other locks, the period could be among them.
        if check.asked.is_none() && self.shares() && self.inner().machine.period_storage().is_none()
        {
            let check = self.begin_check(Some(Instant::now() + STORE_PATIENCE))?;
            return Ok(Check { unanswered: Unanswered::Held, ..check });
        }
        Ok(Check { until, unanswered: Unanswered::Lost, ..check })
    }

    /// Returns the result of a check. Only `Caller::Waiting` blocks until the answer has come.
    pub(super) fn finish_check(&self, check: &Check, caller: Caller) -> Progress {
        let mut inner = self.inner();
        let mut has_caught_up = false;
        loop {
            // Apply `hold_at_most` here too. If the keep-alive thread is late, the check would
            // confirm a hold that has expired.
            if inner.machine.has_reached_limit(now()) {
                self.change(&mut inner, Machine::expire);
            }
            let outcome = match inner.machine.held() {
                Err(error) => Err(error),
                Ok((attempt, _)) if attempt != check.attempt => Err(not_held_error()),
                Ok((_, verified)) if verified >= check.asked => Ok(()),
                _ if Instant::now() < check.until => {
                    if caller != Caller::Waiting {
                        return Progress::Pending(Some(check.until));
                    }
                    inner = self.sleep(inner, Some(check.until));
                    continue;
                }
                _ if check.unanswered == Unanswered::Held => Ok(()),
                _ if check.unanswered == Unanswered::Unclear => {
                    let text = "the server has not confirmed the lock in time; it may be lost";
                    Err(Error::new(Status::Timeout, text))
                }
                _ if has_caught_up => {
                    self.change(&mut inner, Machine::lose_at_release);
                    continue;
                }
                // Read once more before giving up: this process may have been suspended, with the
                // answer unread.
                _ => {
                    drop(inner);
                    if let Some(connection) = self.connection() {
                        connection.catch_up(Duration::MAX);
                    }
                    has_caught_up = true;
                    inner = self.inner();
                    continue;
                }
            };
            return Progress::Ended(outcome);
        }
    }
}
