//! A lock object that is made of several ordinary locks, its parts. A [`Recipe`] of the layer `recipes` says which
//! parts make a hold. This folder does the rest: the timeout, cancellation, loss, callbacks and events.
//!
//! Start with `recipe`, then read `acquiring`.

mod acquiring;
mod holding;
mod mailbox;
mod parts;
pub(crate) mod recipe;
pub(crate) mod refusals;
mod state;

pub(crate) use mailbox::Mailbox;
pub(crate) use state::Composite;
