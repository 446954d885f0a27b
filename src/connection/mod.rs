//! A client's connections to its servers, and their [`Pool`].
//!
//! A [`session`] is the state of one connection, without I/O. A [`Connection`], in [`driver`], adds
//! the socket and the mutex. The keep-alive thread of `runtime` serves it, or a thread that waits
//! in an acquire on it.
//!
//! Start with `Connection::serve` in `driver/caller.rs` and `Connection::poll` in `driver/mod.rs`.

mod connector;
mod credentials;
mod driver;
mod idle_connections;
mod list_caches;
mod master_monitor;
mod network_path;
mod orphans;
mod pool;
mod query_connections;
pub(crate) mod session;
mod shared_connections;
mod witness;

pub(crate) use connector::Via;
pub(crate) use credentials::LoginRetry;
pub(crate) use driver::caller::{Joiner, ReplyReader, Service, ServingThread};
pub(crate) use driver::{Connection, SUSPENDED_AFTER};
pub(crate) use pool::{NewConnection, Pool};
