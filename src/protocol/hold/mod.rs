//! Whether a grant counts, and until when.
//!
//! A [`Contender`](super::Contender) decides who is next among the members of a lock channel. Only
//! a [`HoldMachine`] reports that grant to the program. It first waits until no other hold's entry
//! is in the way, and until it has what it needs: its reservation, a fencing token, and a recent
//! answer of the server. [`Deadline`] says how long the program may then rely on the lock.
//!
//! Tell the hold each [`Input`], and carry out its [`Output`]s. Start with [`HoldMachine::handle`].

mod deadline;
mod disclosure;
mod io;
mod key_checks;
mod reservation;
mod state;

pub use deadline::{Certainty, Deadline};
pub use disclosure::Disclosure;
pub use io::{
    Claim, End, Ending, Entry, EntryTerm, Evidence, Failure, Input, KeyCheck, Output, Rules,
    Storage, StoredEntry, Timer, Verdict,
};
pub use reservation::{ASK_IN_PAUSE, reservation_life};
pub use state::HoldMachine;
