//! What a holder does by itself. Health checks and the deadline belong to its connection.

use super::io::{Output, Timer};
use super::stage::{Holding, Return, Stage};
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::confirmation::VERIFIES;
use crate::protocol::message::Mode;

impl Contender {
    /// Makes a new contender that of a holder that returns. It joins and answers as a holder, and
    /// asks nobody: its reservation has kept the lock for it.
    #[must_use]
    pub fn returning(mut self) -> Self {
        self.stage = Stage::Held(Holding::default());
        self
    }

    /// Records that a holder has returned, which no earlier probe has counted. A waiter has to ask
    /// again before it holds. With `is_withheld`, a grant that was not reported is given back.
    pub fn meet_returned(&mut self, is_withheld: bool) {
        match &mut self.stage {
            Stage::Waiting(waiting) => waiting.needs_new_ping = true,
            Stage::Held(_) if is_withheld => self.back_off(Return::As(self.id)),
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

    /// Returns the time at which a reader on a shared connection forgets the waiting members, which
    /// keep out other readers of this client. The first waiter asks once in `unavailable`. So after
    /// a longer silence, no waiter is alive on the lock channel.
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
