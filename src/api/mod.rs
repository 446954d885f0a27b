//! The public Rust API. The C interface uses it too.
//!
//! A [`Client`] has the settings for one server, and makes [`Lock`]s. Both pass the work to the
//! layers below, and hold no state of their own. This layer starts no thread. It reads no socket,
//! except for single queries such as `Client::ping`. Start with `lock`.

pub(crate) mod client;
mod hold;
#[cfg(feature = "internals")]
mod internals;
pub(crate) mod lock;
pub(crate) mod log_line;

pub use client::Client;
pub use hold::Hold;
pub use lock::Lock;
pub use log_line::log_line;

pub use crate::base::error::{Error, Result, Status};
pub use crate::base::loss::{Loss, LossReason};
pub use crate::base::options::{
    ClientOptions, LockOptions, MAX_LABEL_BYTES, MAX_SPAN, MAX_TEXT_BYTES, Wait,
};
pub use crate::base::stats::{Stats, Waits};
pub use crate::lock::driver::{AcquiredCallback, Event, EventKind, LostCallback, MAX_EVENTS};
pub use crate::protocol::{Mode, State};
