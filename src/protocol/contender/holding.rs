//! What a holder does by itself. Health checks and the deadline belong to its connection.

use super::io::{Output, Timer};
use super::stage::{Comeback, Holding, Stage};
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::confirmation::VERIFIES;
use crate::protocol::message::Mode;

impl Contender {
    /// Turns a new contender into that of a holder that returns on a new connection. The contender joins and answers as a holder
    /// without asking anybody, because the reservation has kept the lock for it.
    #[must_use]
    pub fn returning(mut self) -> Self {
        self.stage = Stage::Held(Holding::default());
        self
    }

    /// Records that another holder has returned on a new connection. Earlier pings did not reach it, so a waiter has to ping
    /// again before it may hold. If this contender's grant `is_withheld` from the program, it gives the grant back and rejoins.
    pub fn meet_returned(&mut self, is_withheld: bool) {
        match &mut self.stage {
            Stage::Waiting(waiting) => waiting.needs_new_ping = true,
            Stage::Held(_) if is_withheld => self.back_off(Comeback::As(self.id)),
            _ => {}
        }
    }

    pub(super) fn due_held(&self, holding: &Holding, timer: Timer) -> Option<Time> {
        match timer {
            Timer::Call => self.due_in_line(timer),
            Timer::Recheck => self.due_forget(holding),
            _ => None,
        }
    }

    /// Returns when a reader that holds on a shared connection forgets the waiters in its roster. A dead waiter there would keep
    /// out this client's other readers for ever. The first waiter pings once in `unavailable`, so after twice that time without a
    /// ping no waiter on the lock channel is alive.
    fn due_forget(&self, holding: &Holding) -> Option<Time> {
        let keeps_out = self.shared_id.is_some() && self.wants == Mode::Shared;
        let silence = self.timing.unavailable.saturating_mul(2);
        (keeps_out && self.roster.len() > 0).then(|| holding.asked_at.saturating_add(silence))
    }

    pub(super) fn on_healthy(&mut self, number: u32) {
        if self.is_held() && number & VERIFIES != 0 {
            self.outputs.push_back(Output::Verified { number });
        }
    }

    pub(super) fn verify(&mut self) {
        if let Stage::Held(holding) = &mut self.stage {
            holding.verify = holding.verify.wrapping_add(1) | VERIFIES;
            self.outputs.push_back(Output::Verify { number: holding.verify });
        }
    }
}
