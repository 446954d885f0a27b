//! What a server has to keep for holds, and when its answers count: reservations, periods, and the
//! terms of masters. `docs/internals/safety.md`, section 6, has the rules.
//!
//! The [`scripts`] are the server's part. [`MasterTerm`] judges their results, and
//! [`SentinelVotes`] counts the sentinels. `resp` encodes and decodes for them. This folder may use
//! `protocol`. It does no I/O, and is told the time.

mod clock;
mod max_pause;
mod own_times;
mod scripts;
mod term;
mod times;
mod votes;

pub use clock::clock_key;
pub use max_pause::MaxPause;
#[cfg(feature = "simulation")]
pub use own_times::OwnTime;
pub(crate) use scripts::{ANCHOR, PAUSE_FIELD, PERIOD, PERIOD_FIELD, REMOVE_FIELD, RESERVE};
pub(crate) use term::{AgeSource, AssumedTerm, ClaimOutcome, MasterTerm, Replication, Unusable};
pub use times::ReservationTimes;
pub(crate) use votes::{Quorum, VOTE_EVERY};
pub use votes::{SentinelVotes, VOUCHES_FOR, Vote};
