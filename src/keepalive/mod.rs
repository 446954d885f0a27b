//! Connections that live as long as locks are held on them, and the threads that serve them.
//!
//! This folder may use `session`, `routing`, `server`, `resp`, `transport` and `protocol`. It starts all threads of the library,
//! and owns the mutex of each connection.
//!
//! One keep-alive thread per process sleeps until a socket or a timer is ready ([`thread`]), and then lets the
//! [`Connection`] do its work. A thread that waits in an acquire can do the same work on its own connection. Callbacks
//! of the application run on their own thread ([`dispatch`]), never while a connection's mutex is locked.
//!
//! Start with `Connection::serve` in `connection/caller.rs` and `Connection::attend` in `connection/polling.rs`.

mod awaiting;
mod churn;
mod connection;
mod connector;
mod credentials;
mod directories;
mod dispatch;
mod idle_connections;
mod late_threads;
mod master_check;
mod master_monitor;
mod network_path;
mod orphans;
mod pool;
mod shared_connections;
mod thread;
mod timers;
mod uptime;
mod waker;
mod wakeups;
mod witness;

pub(crate) use awaiting::Awaiting;
pub(crate) use connection::Connection;
pub(crate) use connection::caller::{Reader, Service, Waiter};
pub(crate) use connection::suspension::SUSPENDED_AFTER;
pub(crate) use connector::Via;
pub(crate) use credentials::LoginRetry;
pub(crate) use dispatch::{await_dispatch, dispatch, prepare_dispatch};
pub(crate) use pool::Pool;
pub(crate) use thread::{KeepAlive, Task, Timer, spawn};
pub use uptime::AtomicUptime;
pub(crate) use uptime::uptime;
pub(crate) use waker::Waker;
pub(crate) use wakeups::wake;
