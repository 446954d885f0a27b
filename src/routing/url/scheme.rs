//! The schemes of URLs.

use crate::base::error::{Error, Result, Status};

/// The schemes, for error messages. Those with an `s` after `redis` use TLS.
pub(super) const EXPECTED: &str =
    "redis[s]://…, redis[s]-sentinel://…, redis[s]-cluster://…, unix://… or memory://…";

/// What a scheme stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// One server.
    Server,
    /// Sentinels that know the master.
    Sentinels,
    /// Nodes of a cluster.
    Cluster,
    /// A server in this process.
    Memory,
}

/// The kind of a scheme, and whether it uses TLS.
pub(super) fn kind_of(scheme: &str) -> Result<(Kind, bool)> {
    match scheme {
        "redis" | "valkey" | "unix" | "redis+unix" | "valkey+unix" => Ok((Kind::Server, false)),
        "rediss" | "valkeys" => Ok((Kind::Server, true)),
        "redis-sentinel" | "redis+sentinel" | "valkey-sentinel" => Ok((Kind::Sentinels, false)),
        "rediss-sentinel" | "rediss+sentinel" | "valkeys-sentinel" => Ok((Kind::Sentinels, true)),
        "redis-cluster" | "redis+cluster" | "valkey-cluster" => Ok((Kind::Cluster, false)),
        "rediss-cluster" | "rediss+cluster" | "valkeys-cluster" => Ok((Kind::Cluster, true)),
        "memory" => Ok((Kind::Memory, false)),
        _ => Err(unknown_scheme()),
    }
}

pub(super) fn unknown_scheme() -> Error {
    let text = format!("the URL's scheme is not known; expected {EXPECTED}");
    Error::new(Status::Unsupported, text)
}
