//! A holder that returns, and the members that it meets.

use super::Membership;
use crate::connection::session::context::Context;
use crate::connection::session::usage::Usage;
use crate::protocol::hold::Input;
use crate::protocol::{MemberId, Mode, Mutant, Phase, ReplyTo, Standing, State, wire};
use crate::redis::server::Priority;
use crate::redis::transport::Transport;

impl Membership {
    /// Lets a holder that returns ask who else is there. Members that do not see reservations may have taken the lock.
    pub(super) fn ask_for_rivals<T: Transport>(&self, cx: &mut Context<T>) {
        // Do not ping if the hold has ended. Waiters take this ping as proof of a holder, so an acquire that does not wait would
        // be told "locked" during a pause in which nobody holds the lock.
        if self.phase() != Phase::Held {
            return;
        }
        let (names, reply_to) = (&self.owner.names, ReplyTo::Token(self.contender.reply_to(0)));
        let ping = wire::write_return(names, reply_to);
        self.send(Priority::Vital, cx, |commands| match self.wants() {
            Mode::Exclusive => commands.ask_members(names.channel(), &ping),
            Mode::Shared => {
                commands.ping_writers(0, names, self.response(0), names.waiting_readers(), &ping)
            }
        });
    }

    /// Handles the ping of another holder that has returned. This member has to ping again before it holds, and gives back a
    /// grant that it has not reported. So the returned holder's subscription keeps it out again, and not only the reservation.
    /// `is_alone` says that no further request shares this membership.
    pub(in crate::connection::session) fn meet_returned<T: Transport>(
        &mut self,
        is_alone: bool,
        cx: &mut Context<T>,
    ) {
        if self.usage != Usage::Returning && !self.mutation().is(Mutant::IgnoreReturn) {
            let yields = is_alone && self.request.hold.is_withheld();
            if yields {
                self.tell(None, Input::Yields, cx);
            }
            if self.wants() == Mode::Exclusive {
                self.request.meet_holder();
            }
            self.contender.meet_returned(yields);
        }
    }

    /// Whether a message is the answer of another holder to [`ask_for_rivals`](Self::ask_for_rivals).
    pub(in crate::connection::session) fn is_rival(&self, channel: &[u8], payload: &[u8]) -> bool {
        if self.usage != Usage::Returning || channel != self.response(0).to_string().as_bytes() {
            return false;
        }
        let is_other_message = wire::read_ping(&self.owner.names, payload).is_some()
            || wire::read_health(payload).is_some();
        let wire::Pong { record, holds, .. } = wire::read_pong(payload, 0);
        let is_leaving = matches!(record.standing, Standing::Queue { state: State::Leaving, .. });
        holds.is_some_and(|mode| !mode.admits(self.wants()))
            && record.id != MemberId::Hex(self.id())
            && !(is_other_message || is_leaving || wire::is_withheld(payload))
    }
}
