//! What a program sees of each call: its result, how long it takes, and what it counts and reports.

mod abandon;
mod calls;
mod contract;
mod interrupts;
mod memory;
mod names;
mod observers;
mod release;
mod report_order;
mod started;
mod stats;
pub mod timeouts;
mod tries;
mod verify;
#[cfg(feature = "internals")]
mod waiting_writers;
