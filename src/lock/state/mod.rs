//! The life of one lock object, as a state machine without I/O, mutex or clock. The library and the
//! simulator drive the same code.
//!
//! ```text
//!                     +------------------ pause is over ------------------+
//!                     v                                                   |
//!  idle --acquire--> resolving --connection--> attempting --failure--> backing off
//!   ^                                             | grant
//!   |                                             v         connection ends
//!   +--- done --- releasing <------release------ held ----------------------> suspended
//!   |                 | no confirmation           |   <----------------------     |
//!   |                 v                           |       server confirms         | deadline
//!   +--- release --- lost <-----------------------+-------------------------------+
//! ```
//!
//! A timeout, a cancel or a lasting error leads from an acquire back to idle. After a close, no
//! grant counts. Only a lock with `reconnect` is suspended, and it can be released like a held one.
//! A lost lock can be acquired again without a release.
//!
//! This folder may use types of `connection::session` and `protocol`. Start with `io`, then read
//! `lock`. `wait_status` says why an acquire waits.

mod acquire;
mod arrival;
mod cover;
mod errors;
mod io;
mod join;
mod lock;
mod period;
mod release;
mod removals;
mod retry;
mod returning;
mod settings;
mod time_limit;
mod wait_status;

pub use arrival::Arrival;
pub use cover::{CoverStep, may_be_covered};
pub(crate) use errors::{
    NEW_MASTER, closed_error, in_use_error, is_giving_up, lost_error, new_master_error,
    not_held_error, pause_hint,
};
pub use errors::{cancelled_error, pause_error};
pub use io::{Action, HoldId, Input, Job, LoginChange, Notice, Now, PeriodRemoval, Wake};
pub use join::Join;
pub use lock::Machine;
pub use release::Release;
pub(crate) use release::STORE_PATIENCE;
pub(crate) use retry::is_passing;
pub use settings::Settings;
pub(crate) use wait_status::THIS_PROCESS;
pub use wait_status::WaitStatus;
