//! One acquire: its attempts, the pauses between them, and its end.
//!
//! `acquire` makes the attempts, and `retry` decides what follows a failed one. `expected_line`
//! carries over to the next acquire what the previous ones have seen. `lock_state` is the state of a lock
//! object. `lock_core` shares that state between the lock's handle, its acquires and its connection. `release` checks
//! and ends a hold. Losses and results go to `callbacks`, or to the queue in `events`.
//! `composite` makes one lock object of several, and `lockable` is what both kinds have in common.
//! With the option `reconnect`, a hold is `reconnecting`, and is `returning` from an `absence`.
//!
//! This folder may use `keepalive`, which provides the connections, and types of `session`, `transport` and `protocol`.
//! It opens no socket.
//!
//! Start with `lock_state`, then read `Acquire::poll` in `acquire.rs`.

mod absence;
#[expect(clippy::module_inception, reason = "the folder is named for its main part")]
mod acquire;
mod alarm;
mod arrival;
mod awaited;
mod callbacks;
mod composite;
mod events;
mod eviction;
mod expected_line;
mod hold_id;
mod hold_status;
mod holder_info;
mod late_leave;
mod lock_core;
mod lock_state;
mod lockable;
mod process_holds;
mod random;
mod reconnecting;
mod release;
mod retry;
mod returning;
mod started;

pub(crate) use awaited::start_async;
pub use callbacks::{AcquiredCallback, LostCallback};
pub(crate) use composite::{Composite, Count, Granted, Limit, Part, Recipe};
pub use events::{Event, EventKind, MAX_EVENTS};
pub(crate) use events::{EventQueue, Events};
#[cfg(feature = "simulation")]
pub use expected_line::ExpectedLine;
pub(crate) use hold_id::HoldId;
pub(crate) use lock_core::LockCore;
pub(crate) use lockable::Lockable;
pub use retry::worth_another;
#[cfg(feature = "simulation")]
pub use retry::{Next, RetryPolicy};
