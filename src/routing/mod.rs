//! Finds the server: the one that a URL names, the master that sentinels name, or the node of a cluster that serves a
//! slot.
//!
//! This folder may use `server` and `resp`, to ask sentinels and nodes, and also `memory` and `transport`. It
//! reports a new master through a [`SentinelListener`].
//!
//! Start with [`Target`]: `url` reads a URL into one. A target finds the addresses, and the
//! [`Server`](crate::server::Server) at each. New URL parameters belong into `url`.

mod addresses;
mod canvass;
mod cluster;
mod cluster_layout;
mod failovers;
mod login_file;
mod lookups;
mod master_report;
mod sentinel_monitor;
mod sentinels;
mod shared_ballot;
mod shared_questions;
mod target;
mod url;

pub(crate) use cluster::Cluster;
pub(crate) use cluster_layout::{Dissent, Layout, Role};
pub(crate) use login_file::LoginFile;
pub(crate) use sentinel_monitor::SentinelListener;
pub(crate) use sentinels::{LookupFailure, SentinelReport, SentinelState, Sentinels};
pub(crate) use shared_ballot::SharedBallot;
pub(crate) use target::Target;
pub use url::normalize_url;
