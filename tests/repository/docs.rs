//! Proves that the documentation is true. Every code block of the pages is compiled or run with
//! this library, and every file, command and function that they name exists.
//! docs/internals/checks.md says what a block can use. The programs run against redis-servers that
//! the tests start.
//!
//! `PORTALOCK_PEERS` names the folder in which portalocker is installed, `PORTALOCK_SERVER` another
//! server program.

mod compiled;
mod fencing;
mod interpreted;
pub mod markdown;
mod names;
mod periods;
mod run;
mod schedulers;
#[cfg(feature = "command")]
mod shell;
mod statuses;
mod words;
