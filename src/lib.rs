//! Distributed locks on Redis. A lock is held by a live subscription, not by a key that expires.
//!
//! A [`Client`] stores the server's URL and manages the connections to it. It creates [`Lock`]s,
//! which are lock objects. Each use of a lock, from its acquisition to its release or loss, is
//! called a *hold*. A lock is held until it is released or dropped, or until it is lost, for
//! example because its connection closes. A loss is reported by [`Lock::on_lost`],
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
//! The library's keep-alive thread sends *heartbeats* through Redis for every held lock. If none
//! comes back within the [session timeout](LockOptions::session_timeout), the lock is lost, and
//! your code has the [grace period](LockOptions::grace) to stop its work. Only then does a waiter
//! *reap* the unresponsive holder, which means that it disconnects the holder with `CLIENT KILL`.
//! `docs/concepts.md` explains these ideas, and `docs/glossary.md` defines the terms that this
//! reference uses.
//!
//! Clients and lock objects are thread-safe. After a fork, the parent keeps its locks, and its
//! clients and lock objects return [`Status::Forked`] in the child.
#![warn(missing_docs)]
#![warn(unsafe_op_in_unsafe_fn)]
// Every layer has helpers that only the items at the end of this file use. The lints run with the
// feature, so they still find code that nothing uses.
#![cfg_attr(not(feature = "internals"), allow(dead_code, unused_imports))]

mod api;
mod base;
mod connection;
mod doctor;
/// cbindgen:ignore
#[cfg(not(feature = "internals"))]
mod ffi;
mod lock;
mod observe;
/// cbindgen:ignore
#[cfg(not(feature = "internals"))]
mod protocol;
mod recipes;
mod redis;
mod routing;
mod runtime;

pub use api::*;
pub use doctor::{Finding, Severity};
pub use observe::{
    Candidate, Evicted, Holder, LeaderWatch, Listing, LockInUse, Member, Pause, Period, Permits,
    Reaped, UnknownSubscribers,
};
#[doc(inline)]
pub use protocol::shape::MAX_PERMITS;
pub use recipes::{Election, MAX_SET_NAMES, Term};

// The rest is for the command, the tests and the fuzzer, and is not part of the stable interface.
// The shared library exports the functions of `ffi` whether or not the module is public.

#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod ffi;
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod protocol;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;

#[cfg(feature = "internals")]
#[doc(hidden)]
pub use {
    base::backoff::Backoff,
    base::enclosing_run::is_url_of_enclosing_run,
    base::passing::{retry_at_once, retry_when_ready},
    base::pem_source::may_be_secret,
    base::spelling::check_name_argument,
    doctor::TimeLimit,
    lock::driver::WaitReason,
    observe::{Master, Outlook, ReapedConnection, ReaperNews, Silence, View},
    protocol::{StoredEntry, shape::Shape},
    routing::normalize_url,
    runtime::uptime,
};
