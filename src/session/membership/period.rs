//! The period of `hold_at_least`: an entry on the server that keeps the lock taken, whatever becomes of its holder.

use std::time::{Duration, Instant};

use super::Membership;
use crate::protocol::{Answer, State, wire};
use crate::resp::{Commands, RespStream};
use crate::session::request::{Period, Request};
use crate::session::reserved::Usage;
use crate::transport::Transport;

impl Membership {
    /// Makes the grant begin a period of this length.
    pub(crate) fn with_period(mut self, span: Duration) -> Self {
        self.request.period = Period::Due(span);
        self
    }

    /// Sends the period that is due, if the request holds. Returns the new state of its period.
    pub(in crate::session) fn send_period<T: Transport>(
        &self,
        request: &Request,
        now: Instant,
        stream: &mut RespStream<T>,
    ) -> Period {
        let (Period::Due(span), true) = (request.period, request.is_held()) else {
            return request.period;
        };
        let (names, mode) = (&self.owner.names, self.wants());
        let info = wire::HolderInfo { db: Some(stream.database()), ..request.holder_info(now) };
        let answer = Answer { state: State::Held, holds: Some(mode), elected: None };
        let pong = wire::as_period(wire::write_pong((self.id(), mode, None, None), answer, &info));
        let mut commands = Commands::of(names);
        commands.begin_period(names, mode, span, &pong);
        self.send(commands, now, stream);
        self.period_ends.set(self.period_ends.get().max(now.checked_add(span)));
        Period::Sent
    }

    /// Whether a period that it has sent still runs. The looks of waiters may be from before that.
    pub(in crate::session) fn is_in_period(&self, now: Instant) -> bool {
        self.period_ends.get().is_some_and(|end| now < end)
    }

    /// Comes behind the removal of a request's reservation, whose renewals have prolonged the key of its period.
    pub(super) fn leave_period(&self, request: &Request, commands: &mut Commands) {
        let may_have_one = match self.usage {
            Usage::Plain => false,
            Usage::Reserving => matches!(request.period, Period::Sent | Period::Stored),
            // An earlier connection may have sent it.
            Usage::Returning => !request.has_ended(),
        };
        if may_have_one {
            commands.leave_period(&self.owner.names, self.wants());
        }
    }
}
