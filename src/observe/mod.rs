//! Observers: they ask who holds a name and who waits, without joining a lock, and let operators
//! act on the answer.
//!
//! `find` learns the [`Shape`](crate::protocol::shape::Shape) of a name, `ping` asks its locks, and
//! `snapshot` turns the answers into holders and waiters. Every view comes from such a snapshot.
//! All of this runs on a [`Conversation`], which has the only socket and the only clock, so the
//! simulator runs the same code. Start with `holders`.

mod answers;
mod ask;
mod catalog;
mod conversation;
mod evict;
mod eviction;
mod find;
mod gaps;
mod holders;
#[cfg(feature = "internals")]
mod internals;
mod list;
mod masters;
mod member;
mod outlook;
#[cfg(feature = "internals")]
mod patrol;
mod pause;
mod period;
mod ping;
mod reap;
#[cfg(feature = "internals")]
mod reap_all;
mod silence;
mod snapshot;
mod watch;

pub use eviction::Evicted;
pub use holders::{Permits, View};
pub use list::{Listing, LockInUse};
pub use member::{Holder, Member};
pub use outlook::Outlook;
pub use pause::Pause;
pub use period::Period;
pub use reap::Reaped;
pub use silence::{Candidate, Silence, UnknownSubscribers};
pub use watch::LeaderWatch;
#[cfg(feature = "simulation")]
pub(crate) use {ask::Observer, conversation::Conversation, patrol::Patrol};
#[cfg(feature = "internals")]
pub use {masters::Master, patrol::ReapedConnection, reap_all::ReaperNews};
