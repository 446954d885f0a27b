//! The end of a hold, and what it leaves on the server.

use super::io::{End, Ending, Output};
use super::reservation::Reservation;
use super::state::{Guard, Hold, Period, State};
use crate::protocol::{Mode, Mutant};

impl Hold {
    pub(super) fn leave(&mut self) {
        if let Guard::Reserves(reserving) = &mut self.guard
            && !self.mutation.is(Mutant::KeepEntry)
            && reserving.reservation.remove()
        {
            self.emit(Output::Unreserve);
            // Renewals have extended the key that also holds the period, so its expiry has to be cut back. For a reader, the
            // removal of the entry does that by itself.
            let may_have_period = matches!(self.period, Period::Sent | Period::Inherited);
            if may_have_period && self.rules.mode == Mode::Exclusive {
                self.emit(Output::TrimPeriod);
            }
        }
        self.state = match self.state {
            State::Held | State::Releasing => State::Releasing,
            State::Ended => State::Ended,
            _ => State::GivingUp,
        };
    }

    /// Records that the server has refused [`Output::Unreserve`], for example because it is moving the key. If the hold is
    /// leaving, another connection has to remove the entry. A hold that still waits may need the entry's id again.
    pub fn not_unreserved(&mut self) {
        if matches!(self.state, State::Releasing | State::GivingUp) {
            self.emit(Output::Ended(Ending::Orphaned));
        }
    }

    /// Ends the hold. The outputs that follow only report the end, so the caller needs no connection for them.
    pub fn end(&mut self, end: End) {
        let is_orphan = end == End::Disconnected && self.may_have_entry();
        if let Guard::Reserves(reserving) = &mut self.guard {
            reserving.reservation = Reservation::Ended;
        }
        let ending = match std::mem::replace(&mut self.state, State::Ended) {
            _ if end == End::Left => Ending::Departed,
            State::Ended => return,
            State::Held | State::Returning if self.rules.reserves && end == End::Disconnected => {
                Ending::Away
            }
            State::Held | State::Returning => Ending::Lost,
            // Another connection will remove the entry, and its reply confirms the release.
            State::Releasing if is_orphan => Ending::Orphaned,
            State::Releasing => Ending::Unconfirmed,
            State::GivingUp => Ending::Departed,
            State::Waiting { .. } | State::Drawing | State::Withheld | State::Granted(..) => {
                Ending::Failed
            }
        };
        if is_orphan && !matches!(ending, Ending::Away | Ending::Orphaned) {
            self.emit(Output::Ended(Ending::Orphaned));
        }
        self.emit(Output::Ended(ending));
    }
}
