//! Whether a grant counts, and until when.
//!
//! A [`Contender`](super::Contender) decides who is next among the members of a lock channel. A [`Hold`] stands between that
//! and the program. It alone reports a grant or withholds one: for the entry of another hold, for its own reservation, for a
//! fencing token, or for a recent confirmation. [`Deadline`] says how long the program may then believe in it.
//!
//! Tell the hold each [`Input`], and carry out its [`Output`]s. Start with [`Hold::handle`].

mod deadline;
mod io;
mod key_checks;
mod reservation;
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
