//! Decides where the connections of a client go. It has no socket, thread or clock, so the
//! simulator runs it too.
//!
//! The router is told of DNS answers, reports of sentinels, slot maps, redirects and failed
//! connections. It asks for look-ups and for workers, and says which addresses serve a slot. Start
//! with `io.rs`, and then read [`Router::request`].

mod cluster;
mod io;
mod outages;
mod pollers;
mod report;
mod sentinels;
mod slot_map;
mod state;

pub(super) use io::SPACING;
#[cfg(feature = "simulation")]
pub use io::{Lookup, NodeQuestion};
pub use io::{Need, NodeStep, Output, Poller, SentinelReply, Worker};
pub use report::MasterReport;
pub use sentinels::SentinelRoutes;
pub(super) use slot_map::SLOTS;
pub use slot_map::SlotRange;
pub use state::Router;
