//! Finds the server: the one that a URL names, the master that sentinels name, or the node of a
//! cluster that serves a slot.
//!
//! This folder may use all of `redis`, to ask sentinels and nodes, and the types of `protocol`. It
//! reports a new master through a [`SentinelListener`].
//!
//! `url` reads a URL into a [`Target`]; new URL parameters belong there. The target's [`router`]
//! makes all decisions, and `driver.rs` carries them out. Start with [`Target::route`].

mod cluster;
mod cluster_layout;
mod driver;
mod login_file;
mod master_report;
mod pause_limit;
pub(crate) mod router;
mod sentinel_password_file;
mod sentinel_poller;
mod sentinels;
mod shared_router;
mod target;
mod times_file;
mod url;

pub(crate) use cluster_layout::{Layout, Role, ViewDifference};
pub(crate) use login_file::LoginFile;
pub(crate) use pause_limit::pause_for;
pub(crate) use sentinel_password_file::SentinelPasswordFile;
pub(crate) use sentinels::{SentinelListener, SentinelReport, SentinelState};
pub(crate) use shared_router::SharedRouter;
pub(crate) use target::Target;
pub(crate) use times_file::TimesFile;
pub use url::normalize_url;
