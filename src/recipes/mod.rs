//! What people build on locks: semaphores, lock sets, elections, and the operator's view. `docs/recipes.md` explains
//! them.
//!
//! All of them are made of ordinary locks and observers, so the protocol alone decides who holds. Each file adds a
//! function to [`Client`](crate::Client). Start with `lock_set`.

mod election;
mod evict;
mod leader_report;
mod leader_watch;
mod list;
mod lock_set;
mod pauses;
mod permits;
mod question;
mod reserved;
mod semaphore;
mod semaphore_names;
mod survey;
mod watcher;

pub use election::{Election, Term};
pub use evict::Evicted;
pub use leader_watch::LeaderWatch;
pub use list::LockInUse;
pub use lock_set::MAX_SET_NAMES;
pub use permits::Permits;
pub use semaphore_names::MAX_PERMITS;
