//! Basic types for the layers above the protocol: errors, options, losses, statistics, and
//! process-wide state.
//!
//! From the other layers this one imports only plain values of the protocol. Start with [`error`].
//! [`options`] has the settings and their ranges, and [`fork`] says what happens in a forked child.

pub(crate) mod backoff;
pub(crate) mod cancellation;
pub(crate) mod descriptors;
pub(crate) mod enclosing_run;
pub(crate) mod error;
pub(crate) mod first_time;
pub(crate) mod fork;
pub(crate) mod glob;
pub(crate) mod log_entry;
pub(crate) mod loss;
pub(crate) mod lua;
pub(crate) mod mutex;
pub(crate) mod mutex_order;
pub(crate) mod once;
pub(crate) mod oneshot;
pub(crate) mod options;
pub(crate) mod passing;
pub(crate) mod pauses;
pub(crate) mod pem_source;
pub(crate) mod pruning;
mod pthread;
pub(crate) mod random;
pub(crate) mod spelling;
pub(crate) mod stats;
pub(crate) mod threads;
pub(crate) mod unix_time;
