//! Checks a server for problems that endanger locks.
//!
//! `ask` and `cluster` send the questions. The other files judge the answers, and know no connection. The doctor
//! changes nothing on the server. Start with `examine`.

mod ask;
mod certificate;
mod cluster;
mod examine;
mod finding;
mod judge;
mod reservations;
mod rights;
mod seen;
mod sentinels;
mod settings;

pub use finding::{Finding, Severity};
