//! The end of a hold: whether to ask the server, how long to wait for it, and memberships that
//! outlast their holds.

use std::time::{Duration, Instant};

use super::errors::unconfirmed_release_error;
use super::io::{Action, Input, Notice, Outbox};
use super::returning::Return;
use super::settings::Settings;
use crate::connection::session::{Ask, AttemptId, OpResult, Orphan, SessionOp, Stopped};
use crate::protocol::hold::Storage;
use crate::protocol::{AwaitedReply, ReplyTimer};

/// How long a release waits until the server has stored its period, or has removed a reservation or
/// an unused period.
pub(crate) const STORE_PATIENCE: Duration = Duration::from_secs(2);

/// How the program ends a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Does not wait for the server, and nobody needs the result, as when a lock is closed. The
    /// period of `hold_at_least` can still be removed afterwards, if the program has not done its
    /// work.
    Abandon,
    /// Does not wait for the server. The program has done its work under the lock, so a period of
    /// `hold_at_least` stays and cannot be given back.
    Unconfirmed,
    /// Waits for the server only if the lock may be lost. If no answer comes then, the lock counts
    /// as lost.
    Plain,
    /// Waits until this time for the server's confirmation.
    Confirmed(Instant),
    /// The lock object is free at once, but its member stays on the lock channel until this time.
    At(Instant),
}

pub(super) struct Releasing<C> {
    pub(super) how: Release,
    pub(super) connection: C,
    /// Whether the server has confirmed the leave.
    pub(super) is_confirmed: bool,
    /// Whether the holder was away when the release began. The release can make the pending return
    /// on a new connection fail, and that failure must not count as a loss.
    pub(super) was_suspended: bool,
    /// The return that was under way. It is given up once the release is sent.
    returning: Option<Box<Return<C>>>,
    /// How long to wait for the server's confirmation. `None` until the release is sent.
    limit: Option<ConfirmationLimit>,
    /// Whether the connection still works, and so can go back to the pool.
    is_spare: bool,
}

enum ConfirmationLimit {
    /// The program's own limit, which nothing extends.
    Until(Instant),
    /// The limit of a plain release. The lock then counts as lost, so a stall of this process must
    /// not use it up.
    OfReply(AwaitedReply, ReplyTimer),
}

impl ConfirmationLimit {
    /// Notes that the process is running, and returns until when to wait next.
    fn poll(&mut self, now: Instant) -> Instant {
        match self {
            Self::Until(until) => *until,
            Self::OfReply(reply, timer) => {
                timer.poll(*reply, now);
                timer.next_timer(*reply)
            }
        }
    }
}

/// A hold that has ended for the program, but keeps others out until a time: for a grace, or for
/// `hold_at_least`.
pub(super) struct LateLeave<C> {
    pub(super) connection: C,
    pub(super) attempt: AttemptId,
    pub(super) at: Instant,
    pub(super) reason: Stay,
    /// The member stays at least until then, even if its period ends early, because the program may
    /// still be at work.
    pub(super) grace_ends: Option<Instant>,
}

impl<C> LateLeave<C> {
    pub(super) fn due(&self) -> Instant {
        self.grace_ends.map_or(self.at, |end| end.max(self.at))
    }
}

/// Why a membership outlasts its hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stay {
    /// The program may still be working as if it had the lock, so the member keeps others out until
    /// the grace is over.
    Grace,
    /// The server has not confirmed that it stores the period, so only the membership keeps others
    /// out.
    ForPeriod,
    /// The server has stored the period. The member stays on the lock channel only to keep out
    /// clients that ignore periods, such as portalocker.
    Lingering,
}

impl Stay {
    /// Returns why a former holder stays on the lock channel while its period runs. That depends on
    /// whether the server has confirmed that it stores the period.
    pub(super) fn in_period(storage: Option<Storage>) -> Self {
        if storage == Some(Storage::Stored) { Self::Lingering } else { Self::ForPeriod }
    }
}

impl<C: Clone> Releasing<C> {
    pub(super) fn new(how: Release, connection: C, returning: Option<Box<Return<C>>>) -> Self {
        let was_suspended = returning.is_some();
        Self {
            how,
            connection,
            is_confirmed: false,
            was_suspended,
            returning,
            limit: None,
            is_spare: false,
        }
    }

    pub(super) fn step(
        &mut self,
        input: Input,
        attempt: AttemptId,
        settings: &Settings,
        outbox: &mut Outbox<C>,
        now: Instant,
    ) -> Action<C> {
        let connection = &self.connection;
        let action_for = |op| Action::Call(connection.clone(), attempt, op);
        if let Input::Called(OpResult::Released(stopped)) = input {
            if let Some(returning) = self.returning.take() {
                outbox.chores.push_back(action_for(SessionOp::CloseKeptSockets));
                outbox.notices.push_back(Notice::Orphaned(
                    attempt,
                    Orphan::Reservation(returning.entry.clone()),
                ));
                returning.give_up(connection.clone(), attempt, &mut outbox.chores);
            }
            self.is_spare = matches!(stopped, Stopped::Held | Stopped::Unproven);
            self.limit = Some(match (self.how, stopped) {
                (Release::Confirmed(until), Stopped::Unproven) => ConfirmationLimit::Until(until),
                // The connection has ended. Another connection removes the reservation, and its
                // success confirms the release.
                (Release::Confirmed(until), Stopped::Ended) if settings.reconnects() => {
                    ConfirmationLimit::Until(until)
                }
                (Release::Plain, Stopped::Unproven) if settings.reconnects() => {
                    ConfirmationLimit::Until(now + STORE_PATIENCE)
                }
                (Release::Plain, Stopped::Unproven) => {
                    let reply = AwaitedReply { since: now, limit: settings.release_limit() };
                    ConfirmationLimit::OfReply(reply, ReplyTimer::new())
                }
                _ => {
                    self.is_confirmed = true;
                    ConfirmationLimit::Until(now)
                }
            });
        }
        let until = self.limit.as_mut().map(|limit| limit.poll(now));
        let end = |outcome| Action::End(outcome, self.is_spare.then(|| connection.clone()));
        match (until, input) {
            (None, _) => action_for(SessionOp::Release(self.ask(settings))),
            _ if self.is_confirmed => end(Ok(())),
            (Some(until), _) if now < until => Action::Wait(Some(until)),
            // The reservation has kept the lock until the release, and its removal goes on.
            _ if self.how == Release::Plain && settings.reconnects() => end(Ok(())),
            (_, Input::Called(OpResult::CaughtUp)) => end(Err(unconfirmed_release_error())),
            // Read once more before giving up: this process may have been suspended, with the
            // answer unread.
            _ => action_for(SessionOp::CatchUp),
        }
    }

    fn ask(&self, settings: &Settings) -> Ask {
        match self.how {
            Release::Abandon | Release::Unconfirmed | Release::At(_) => Ask::Never,
            // With a reservation the hold is certain until its deadline, so there is no need to ask
            // the server.
            Release::Plain if settings.reconnects() => Ask::After(Duration::MAX),
            Release::Plain => Ask::After(settings.doubtless_age()),
            Release::Confirmed(_) => Ask::Always,
        }
    }
}
