//! What people build on locks: semaphores, lock sets and elections. `docs/recipes.md` explains
//! them.
//!
//! All of them are made of ordinary locks, so the protocol alone decides who holds. Each adds a
//! function to [`Client`](crate::Client). Start with `lock_set`.

mod election;
pub(crate) mod lock_set;
pub(crate) mod semaphore;

pub use election::{Election, Term};
pub use lock_set::MAX_SET_NAMES;
