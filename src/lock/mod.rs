//! One lock object. [`state`] decides what it does next, without I/O, and [`driver`] does that with
//! threads and connections.

pub(crate) mod driver;
pub(crate) mod state;
