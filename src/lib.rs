//! Distributed locks over a Redis server. A lock is held by a live subscription, not by a key that
//! expires.
//!
//! A [`Client`] has the settings for one server, and makes [`Lock`]s. A lock is held until it is
//! released or dropped, or until its connection is lost. A loss is reported by [`Lock::on_lost`],
//! [`Lock::is_held`] and [`Lock::release`].
//!
//! ```no_run
//! use portalock::{Client, ClientOptions, LockOptions, Wait};
//!
//! # fn main() -> portalock::Result<()> {
//! let client = Client::new("redis://127.0.0.1:6379", ClientOptions::new())?;
//! let lock = client.lock("nightly-report", LockOptions::new())?;
//! lock.acquire(Wait::Default)?;
//! println!("I am the only one here.");
//! lock.release()
//! # }
//! ```
//!
//! All threads can use the same clients and locks. After a fork, the clients and locks of the
//! parent return [`Status::Forked`] in the child, and the parent keeps its locks.
#![warn(missing_docs)]
#![warn(unsafe_op_in_unsafe_fn)]

mod api;
mod base;
mod connection;
mod doctor;
#[doc(hidden)]
pub mod ffi;
mod lock;
mod observe;
#[doc(hidden)]
pub mod protocol;
mod recipes;
mod redis;
mod routing;
mod runtime;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;

pub use api::*;
// For the command's own retries.
#[doc(hidden)]
pub use base::backoff::Backoff;
#[doc(hidden)]
pub use base::passing::{retry_at_once, retry_when_ready};
#[doc(hidden)]
pub use base::pem_source::may_be_secret;
#[doc(hidden)]
pub use base::spelling::check_name_argument;
#[doc(hidden)]
pub use doctor::TimeLimit;
pub use doctor::{Finding, Severity};
pub use observe::{
    Candidate, Evicted, Holder, LeaderWatch, Listing, LockInUse, Master, Member, Outlook, Pause,
    Period, Permits, Reaped, ReapedConnection, ReaperNews, Silence, UnknownSubscribers, View,
};
#[doc(inline)]
pub use protocol::shape::MAX_PERMITS;
#[doc(hidden)]
pub use protocol::shape::Shape;
pub use recipes::{Election, MAX_SET_NAMES, Term};
// For the command, which removes the password from a URL.
#[doc(hidden)]
pub use routing::normalize_url;
// For the command, whose times for a job have to run on the clock of the lock's deadline.
#[doc(hidden)]
pub use runtime::uptime;
