//! Asks the server whether one lock is still held.

use std::time::{Duration, Instant};

use super::actions::{Caller, Progress};
use super::lock_core::{LockCore, now};
use crate::base::error::{Error, Result, Status};
use crate::connection::session::AttemptId;
use crate::lock::state::{Machine, not_held_error};
use crate::runtime::uptime;

/// A question to the server whether a hold still exists, until it is answered.
pub(super) struct Check {
    attempt: AttemptId,
    /// When the server was asked. `None` if the hold was certain without asking.
    asked: Option<Instant>,
    until: Instant,
    /// Whether the lock counts as lost without an answer, as at a plain release.
    is_of_release: bool,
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
            connection.verify(&self.names);
        }
        Ok(Check {
            attempt,
            asked: (!is_certain).then_some(asked),
            until: until.unwrap_or(asked + limit),
            is_of_release: false,
        })
    }

    /// Begins the check that stands for the confirmation of a plain release.
    pub(super) fn begin_check_of_release(&self) -> Result<Check> {
        let until = Instant::now() + self.inner().machine.settings().release_limit();
        Ok(Check { until, is_of_release: true, ..self.begin_check(None)? })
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
                _ if !check.is_of_release => {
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
