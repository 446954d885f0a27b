//! Checks a server for problems that endanger locks.
//!
//! `ask` sends the questions for every server, and `judge`, `settings` and `rights` judge the
//! answers. Each other file asks about one subject. The doctor leaves no change on the server.
//! Start with `examine`.

mod ask;
mod certificate;
mod cluster;
mod eviction;
mod examine;
mod failover;
mod finding;
mod fixed_server;
#[cfg(feature = "internals")]
mod internals;
mod judge;
mod lock;
mod long_holder;
mod pause;
mod replicas;
mod reservations;
mod rights;
mod scripts;
mod seen;
mod sentinels;
mod settings;
#[cfg(feature = "internals")]
mod several_masters;
mod time_limit;
#[cfg(feature = "internals")]
mod trial;
mod watched;

pub use finding::{Finding, Severity};
#[cfg(feature = "internals")]
pub use time_limit::TimeLimit;
