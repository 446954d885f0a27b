//! Whether a grant counts, and until when.
//!
//! A [`Contender`](super::Contender) decides who is next among the members of a lock channel. A [`Hold`] stands between that
//! and the program. It alone reports a grant or withholds one: for the entry of another hold, for its own reservation, for a
//! fencing token, or for a recent confirmation. [`Deadline`] says how long the program may then believe in it.
//!
//! Tell the hold each [`Input`], and carry out its [`Output`]s. Start with [`Hold::handle`].

mod deadline;
mod ending;
mod granting;
mod io;
mod key_checks;
mod reservation;
mod reserving;
mod state;

pub use deadline::{Certainty, Deadline};
pub use io::{
    Claim, End, Ending, Entry, EntryTerm, Evidence, Failure, Input, KeyCheck, Output, Rules,
    Storage, StoredEntry, Timer, Verdict,
};
pub use reservation::{ASK_IN_PAUSE, reservation_life};
pub use state::Hold;

/// The name under which earlier releases export this type.
pub use io::KeyCheck as Look;

use self::state::{SignOfLife, State};
use super::{Mutant, Time};

impl Hold {
    /// Handles an input. `now` is by the clock of deadlines.
    pub fn handle(&mut self, now: Time, input: Input) {
        match input {
            Input::Phase(phase) => {
                self.phase = phase;
                self.unreserve_if_waiting();
            }
            Input::Starts => self.claim_early(now),
            Input::Joined { is_first, seated } => self.joined(is_first, seated),
            Input::Pinged => self.check_keys(Mutant::NoLookAtPing),
            Input::Promoted => self.promoted(),
            Input::Yields => self.withhold(Output::Withheld),
            Input::Leaves => self.leave(),
            Input::KeysChecked(check) => self.keys_checked(check, now),
            Input::Claimed(verdict) => self.claimed(verdict, now),
            Input::Token(token) => self.take_token(token),
            Input::Alive => {
                if let State::Granted(token, SignOfLife::Asked) = self.state {
                    self.state = State::Granted(token, SignOfLife::Given);
                }
            }
            Input::PeriodStored(is_stored) => self.period_answered(is_stored),
            Input::CaughtUp(evidence) => self.report(evidence, now),
            Input::BeginPeriod(span) => self.begin_period(span, now),
            Input::PeriodUnused => self.period_ends = Some(now),
            Input::Verify => self.verify(now),
            Input::Shorten(timeouts) => self.shorten(timeouts),
            Input::Timer(timer) if self.due(timer).is_none() => {}
            Input::Timer(Timer::Deadline) => self.fail(Failure::Deadline),
            Input::Timer(Timer::Ask) => self.ask(now),
        }
    }
}
