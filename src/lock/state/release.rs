//! The end of a hold: whether to ask the server, how long to wait for it, and memberships that outlast their holds.

use std::time::{Duration, Instant};

use super::io::{Action, Call, Input, Notice, Outbox};
use super::returning::Return;
use super::settings::Settings;
use crate::base::error::{Error, Status};
use crate::connection::session::{Ask, AttemptId, Orphan, Stopped};
use crate::protocol::hold::Storage;

/// How the program ends a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// It does not need the result.
    Abandon,
    /// Its job has run, but it cannot wait for the server.
    Unconfirmed,
    /// It waits for the server only if the lock may be lost. Without an answer, it is.
    Plain,
    /// It waits until this time for the server's confirmation.
    Confirmed(Instant),
    /// The lock object is free at once, and the lock at this time.
    At(Instant),
}

/// A release in progress.
pub(super) struct Releasing<C> {
    pub(super) how: Release,
    pub(super) connection: C,
    /// Whether the server has confirmed the leave.
    pub(super) is_confirmed: bool,
    /// Whether the holder had no connection. Its return may then fail because of the release.
    pub(super) was_suspended: bool,
    /// The return of such a holder, until the release is sent.
    returning: Option<Box<Return<C>>>,
    /// Until when it waits for the confirmation.
    until: Option<Instant>,
    /// Whether the connection has outlived the hold.
    is_spare: bool,
}

/// A hold that has ended for the program, but keeps others out until a time: for a grace, or for `hold_at_least`.
pub(super) struct LateLeave<C> {
    pub(super) connection: C,
    pub(super) attempt: AttemptId,
    pub(super) at: Instant,
    pub(super) reason: Stay,
    /// The program may be at work until then, even if its period ends early.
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
    /// The program may still be at work.
    Grace,
    /// As far as it knows, only the membership keeps its period.
    ForPeriod,
    /// The server keeps its period too. It only keeps clients out that do not know periods.
    Lingering,
}

impl Stay {
    /// The reason of a hold whose period has this answer.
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
            until: None,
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
        let call = |call| Action::Call(connection.clone(), attempt, call);
        if let Input::Released(stopped) = input {
            if let Some(returning) = self.returning.take() {
                outbox.chores.push_back(call(Call::StopLingering));
                outbox.notices.push_back(Notice::Orphaned(
                    attempt,
                    Orphan::Reservation(returning.entry.clone()),
                ));
                returning.give_up(connection.clone(), attempt, &mut outbox.chores);
            }
            self.is_spare = matches!(stopped, Stopped::Held | Stopped::Unproven);
            self.until = Some(match (self.how, stopped) {
                (Release::Confirmed(until), Stopped::Unproven) => until,
                // Another connection removes the reservation.
                (Release::Confirmed(until), Stopped::Ended) if settings.reconnects() => until,
                // A pause that the hold would survive must not turn its release into a loss.
                (Release::Plain, Stopped::Unproven) => {
                    now + settings.answer_limit().max(settings.timeouts.certain_for())
                }
                _ => {
                    self.is_confirmed = true;
                    now
                }
            });
        }
        let end = |outcome| Action::End(outcome, self.is_spare.then(|| connection.clone()));
        match (self.until, input) {
            (None, _) => call(Call::Release(self.ask(settings))),
            _ if self.is_confirmed => end(Ok(())),
            (Some(until), _) if now < until => Action::Wait(Some(until)),
            (_, Input::CaughtUp) => end(Err(Error::new(
                Status::Timeout,
                "the server has not confirmed the release in time",
            ))),
            // This process may have been suspended, with the answer unread.
            _ => call(Call::CatchUp),
        }
    }

    fn ask(&self, settings: &Settings) -> Ask {
        match self.how {
            Release::Abandon | Release::Unconfirmed | Release::At(_) => Ask::Never,
            // A reservation is certain until the deadline.
            Release::Plain if settings.reconnects() => Ask::After(Duration::MAX),
            Release::Plain => Ask::After(settings.doubtless_age()),
            Release::Confirmed(_) => Ask::Always,
        }
    }
}
