//! The library's own threads, with their timers and their clock. This folder knows nothing of
//! locks.
//!
//! One keep-alive thread per process sleeps until a socket or a timer is ready ([`thread`]), and
//! then lets its [`Task`] work. Callbacks of the application run on their own thread
//! ([`dispatch()`]), never while a connection's mutex is locked.

mod awaiting;
mod dispatch;
mod retries;
mod socket_pairs;
mod thread;
mod timers;
mod uptime;
mod waker;
mod wakeups;

pub(crate) use awaiting::Awaiting;
pub(crate) use dispatch::{Dispatched, await_dispatch, dispatch, prepare_dispatch};
pub(crate) use retries::{retry_later, spawn_when_possible};
pub(crate) use thread::{KeepAlive, Task, Timer, spawn};
pub use uptime::{AtomicUptime, uptime};
pub(crate) use waker::Waker;
pub(crate) use wakeups::{Wakeups, wake};
