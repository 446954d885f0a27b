//! Everything about talking to one Redis server. `routing` decides which server that is.
//!
//! From the bottom up: [`transport`] moves bytes, [`resp`] turns commands and replies into bytes
//! and back, and [`server`] matches them on one connection. [`reservations`] decides when a master
//! may grant locks with `reconnect`. The folder `scripts` has all Lua, and [`memory`] is a server
//! for tests, within this process.

pub(crate) mod memory;
pub(crate) mod reservations;
pub(crate) mod resp;
pub(crate) mod server;
pub(crate) mod transport;
