//! A holder whose connection has ended. It tries one new connection after the other, until the
//! server confirms its reservation.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::io::Action;
use crate::base::loss::Loss;
use crate::connection::session::{AttemptId, SessionOp};
use crate::protocol::Entry;

/// The time between two tries to return. The first try begins at once.
const PAUSE: Duration = Duration::from_millis(50);

/// Each step of connecting may take the time until the deadline divided by this. That leaves time
/// for new tries, which are faster than waiting: TCP repeats a lost first packet only after a
/// second.
const CONNECT_PART: u32 = 3;

/// The state of a holder that is away and tries to return.
pub(super) struct Return<C> {
    pub(super) entry: Entry,
    pub(super) since: Instant,
    pub(super) stage: Stage,
    /// The connection of the latest try.
    pub(super) connection: Option<C>,
    /// Why the hold's connection has ended, and why the latest try has failed.
    cause: Loss,
    pub(super) failure: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The next try begins at this time.
    BackingOff(Instant),
    /// The router has been told that the master may have changed. The next step asks it for the
    /// addresses.
    Doubting,
    Resolving,
    Resolved,
    Attempting,
}

impl<C: Clone> Return<C> {
    pub(super) fn new(entry: Entry, cause: Loss, now: Instant) -> Self {
        let stage = Stage::BackingOff(now);
        Self { entry, since: now, stage, connection: None, cause, failure: None }
    }

    /// The next action. `left` is the time until the deadline. `join` builds the action that
    /// connects within a given time.
    pub(super) fn step(
        &mut self,
        left: Duration,
        now: Instant,
        join: impl FnOnce(&Entry, Duration) -> Action<C>,
    ) -> Action<C> {
        let (stage, action) = match self.stage {
            Stage::BackingOff(until) if now < until => {
                (self.stage, Action::Wait(Some(until.min(now + left))))
            }
            Stage::BackingOff(_) => (Stage::Doubting, Action::DoubtMaster(self.connection.take())),
            Stage::Doubting => (Stage::Resolving, Action::Resolve),
            Stage::Resolved => {
                (Stage::Attempting, join(&self.entry, (left / CONNECT_PART).max(PAUSE)))
            }
            Stage::Resolving | Stage::Attempting => (self.stage, Action::Wait(Some(now + left))),
        };
        self.stage = stage;
        action
    }

    pub(super) fn fail(&mut self, why: String, now: Instant) {
        self.failure = Some(why);
        self.stage = Stage::BackingOff(now + PAUSE);
    }

    /// The loss if the holder does not get back in time.
    pub(super) fn loss(&self) -> Loss {
        late_loss(&self.cause, self.failure.as_deref())
    }

    /// Ends the memberships on the hold's connection, and on that of the latest try.
    pub(super) fn give_up(self, old: C, attempt: AttemptId, chores: &mut VecDeque<Action<C>>) {
        chores.push_back(Action::Call(old, attempt, SessionOp::GiveUpHold));
        if let Some(connection) = self.connection {
            chores.extend(end_try(connection, attempt));
        }
    }
}

/// The actions that end a try to return that is no longer wanted, and close its connection.
pub(super) fn end_try<C: Clone>(connection: C, attempt: AttemptId) -> [Action<C>; 2] {
    [Action::Call(connection.clone(), attempt, SessionOp::GiveUpHold), Action::Discard(connection)]
}

/// The loss of a holder that has not returned by its deadline. `failure` says why its latest try
/// has failed.
pub(super) fn late_loss(Loss { reason, message }: &Loss, failure: Option<&str>) -> Loss {
    let failure = failure.map(|why| format!(": {why}")).unwrap_or_default();
    let message =
        format!("{message}; no master has confirmed the lock within the session timeout{failure}");
    Loss { reason: *reason, message }
}
