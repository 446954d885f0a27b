//! A lock object that is made of several ordinary locks, its parts. A [`Recipe`] of the layer
//! `recipes` says which parts make a hold. This folder does the rest: the timeout, cancellation,
//! loss, callbacks and events.
//!
//! Start with `recipe`, then read `machine`, which decides, and `lock`, which has the mutexes.

mod lock;
pub(crate) mod machine;
mod mailbox;
mod parts;
pub(crate) mod recipe;
pub(crate) mod refusals;

pub(crate) use lock::Composite;
pub(crate) use mailbox::Mailbox;
