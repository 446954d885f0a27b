//! The state of a lock object. Each state has its own data, so that a change of state is one assignment.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::absence::Absence;
use super::process_holds::ProcessHold;
use crate::base::error::{Error, Result, Status};
use crate::base::loss::Loss;
use crate::keepalive::Connection;
use crate::protocol::HolderId;
use crate::session::{AttemptId, RequestEvent};
use crate::transport::Address;

/// The state of a lock object.
#[derive(Default)]
pub(super) enum LockState {
    #[default]
    Idle,
    Acquiring(Acquiring),
    Held(Held),
    Releasing(Releasing),
    /// The lock is lost. The state stays until a release has returned the loss, or until the next acquire begins.
    Lost(Loss),
}

/// The data of an acquire in progress.
pub(super) struct Acquiring {
    begun: Instant,
    /// Whether the acquire has to end without the lock.
    pub(super) cancelled: bool,
    /// Whether the acquire had to wait for another member, or for its answer.
    waited: bool,
    /// The latest attempt of this acquire. Until one has begun, a number that no other acquire has.
    pub(super) latest: AttemptId,
    /// The member id of the latest attempt.
    pub(super) holder: Option<HolderId>,
    /// The result of the look-up of the server's addresses.
    pub(super) found: Option<Box<Result<Vec<Address>>>>,
    /// The latest attempt, as soon as it has a connection.
    pub(super) attempt: Option<Attempt>,
}

/// One attempt to join on a connection and to get the lock.
pub(super) struct Attempt {
    pub(super) connection: Arc<Connection>,
    /// The error, if the attempt has failed.
    pub(super) failure: Option<Box<Error>>,
    /// How many waiters come first. `None` until that is known.
    pub(super) ahead: Option<usize>,
    /// Whether that number is up to date.
    is_queued: bool,
    /// The command against silent members that the server refuses, with its error.
    pub(super) hindrance: Option<Arc<str>>,
    /// Whether a member has left since the attempt learned its place.
    pub(super) freed: bool,
    /// Before this time the server makes no reservation.
    pub(super) deferred_until: Option<Instant>,
}

/// The data of a held lock.
pub(super) struct Held {
    /// The id of the member that holds the lock.
    pub(super) holder: HolderId,
    pub(super) token: Option<u64>,
    pub(super) connection: Arc<Connection>,
    /// When the latest verification was sent that has come back.
    pub(super) verified: Option<Instant>,
    /// With the option `reconnect`: the return of a holder whose connection has ended.
    pub(super) absence: Option<Box<Absence>>,
    pub(super) _listed: ProcessHold,
}

/// The data of a release in progress.
pub(super) struct Releasing {
    pub(super) holder: HolderId,
    /// Whether the server has confirmed the leave.
    pub(super) confirmed: bool,
    /// Whether the next holder may start at once.
    pub(super) frees_now: bool,
    /// Whether the holder had no connection. Its return may then fail because of the release.
    pub(super) was_away: bool,
}

impl LockState {
    /// The member id of the current acquire, hold or release.
    pub(super) fn holder(&self) -> Option<HolderId> {
        match self {
            Self::Acquiring(acquiring) => acquiring.holder,
            Self::Held(held) => Some(held.holder),
            Self::Releasing(releasing) => Some(releasing.holder),
            Self::Idle | Self::Lost(_) => None,
        }
    }

    /// The error of a function that needs a held lock.
    pub(super) fn not_held(&self) -> Error {
        match self {
            Self::Lost(loss) => lost_error(loss),
            _ => not_held_error(),
        }
    }

    /// The error of a release that finds the lock lost. After that, the lock can be acquired again.
    pub(super) fn take_loss(&mut self) -> Option<Error> {
        let Self::Lost(loss) = self else {
            return None;
        };
        let error = lost_error(loss);
        *self = Self::Idle;
        Some(error)
    }
}

impl Acquiring {
    pub(super) fn new(begun: Instant, first: AttemptId) -> Self {
        Self {
            begun,
            cancelled: false,
            waited: false,
            latest: first,
            holder: None,
            found: None,
            attempt: None,
        }
    }

    /// Begins an attempt with this member id.
    pub(super) fn next_attempt(&mut self, attempt: AttemptId, holder: HolderId) {
        (self.latest, self.holder) = (attempt, Some(holder));
        (self.found, self.attempt) = (None, None);
    }

    /// Handles an event of the latest attempt. Returns `true` if the acquire has to act on it.
    pub(super) fn apply(&mut self, event: RequestEvent) -> bool {
        let Some(attempt) = &mut self.attempt else {
            return false;
        };
        match event {
            RequestEvent::Queued(ahead) => {
                self.waited = true;
                (attempt.ahead, attempt.is_queued, attempt.freed) = (Some(ahead), true, false);
                return true;
            }
            RequestEvent::Unqueued => attempt.is_queued = false,
            RequestEvent::Failed(error) => {
                attempt.failure = Some(Box::new(error));
                return true;
            }
            RequestEvent::Deferred(until) => {
                attempt.deferred_until = Some(until);
                return true;
            }
            RequestEvent::Unanswered => self.waited = true,
            RequestEvent::Hindered(what) => attempt.hindrance = Some(what),
            RequestEvent::Freed => attempt.freed = attempt.ahead.is_some(),
            _ => {}
        }
        false
    }

    /// How long the acquire has waited. `None` if it did not have to wait.
    pub(super) fn wait(&self) -> Option<Duration> {
        self.waited.then(|| self.begun.elapsed())
    }

    /// How many waiters come first. `None` if no other member is known to come first.
    pub(super) fn ahead(&self) -> Option<usize> {
        self.attempt.as_ref().filter(|attempt| attempt.is_queued)?.ahead
    }

    /// See [`Attempt::deferred_until`].
    pub(super) fn deferred_until(&self) -> Option<Instant> {
        self.attempt.as_ref()?.deferred_until
    }

    /// Whether the acquire was cancelled, or its attempt has failed.
    pub(super) fn is_over(&self) -> bool {
        self.cancelled || self.attempt.as_ref().is_some_and(|attempt| attempt.failure.is_some())
    }

    /// Removes and returns the error of the latest attempt, if it has failed.
    pub(super) fn take_failure(&mut self) -> Option<Error> {
        self.attempt.as_mut()?.failure.take().map(|error| *error)
    }
}

impl Attempt {
    pub(super) fn new(connection: &Arc<Connection>) -> Self {
        Self {
            connection: connection.clone(),
            failure: None,
            ahead: None,
            is_queued: false,
            hindrance: None,
            freed: false,
            deferred_until: None,
        }
    }
}

pub(super) fn closed_error() -> Error {
    Error::new(Status::Invalid, "the lock is already closed")
}

pub(super) fn in_use_error() -> Error {
    Error::new(Status::Active, "this lock object is already in use; locks are not reentrant")
}

pub(super) fn not_held_error() -> Error {
    Error::new(Status::NotHeld, "the lock is not held")
}

pub(super) fn lost_error(loss: &Loss) -> Error {
    Error::new(Status::Lost, format!("the lock was lost: {}", loss.message))
}
