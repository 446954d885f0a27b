//! Servers of different kinds, with different settings and rights, and servers that fail.

mod acl;
mod doctor;
mod endless_replies;
mod garbling;
mod managed;
mod other_servers;
mod pattern_subscribers;
pub mod recovery;
mod replicas;
mod resp2;
mod retried_faults;
mod settings;
mod shards;
#[cfg(feature = "tls")]
mod tls;
mod unusable;
mod wire;
