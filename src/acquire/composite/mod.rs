//! A lock object that is made of several ordinary locks, its parts. A [`Recipe`] of the layer `recipes` says which
//! parts make a hold. This folder does the rest: the timeout, cancellation, loss, callbacks and events.
//!
//! Start with `recipe`, then read `acquiring`.

mod acquiring;
mod holding;
mod part;
mod recipe;
mod state;

pub(crate) use part::{Count, Part, Question};
pub(crate) use recipe::{Granted, Limit, Recipe};
pub(crate) use state::Composite;
