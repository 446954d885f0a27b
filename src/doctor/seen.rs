//! The answers of a server, before they are judged.

use std::time::Duration;

use super::rights::{Permission, Right};

/// The answers of one server.
#[derive(Clone, Debug)]
pub(super) struct ServerInfo {
    /// The answer to `HELLO`.
    pub(super) hello: Map,
    /// The answer to `INFO`.
    pub(super) info: Reading,
    /// The settings by name, as far as the server tells them.
    pub(super) config: Reading,
    /// The answer to `INFO memory`; empty if the server refuses it.
    pub(super) memory: Map,
    pub(super) is_keydb: bool,
    /// The times of some round trips.
    pub(super) trips: Vec<Duration>,
    /// Whether the server is still loading its data after a start.
    pub(super) is_loading: bool,
    /// Why the server refuses writes now. `None` if it does not, or if that is not known.
    pub(super) no_writes: Option<String>,
    /// For a node of a cluster: whether all clients use this one node, because the URL pins it or
    /// there is no other master.
    pub(super) is_only_node: bool,
    /// Whether the server may have shards that the URL does not allow for.
    pub(super) may_hide_shards: bool,
    /// The ACL rule that the user lacks to learn whether the server is a master. `None` if the
    /// library can learn that.
    pub(super) role_needs: Option<&'static str>,
    /// Each right, and whether the user has it.
    pub(super) rights: Vec<(Right, Permission)>,
}

impl ServerInfo {
    pub(super) fn new(hello: Map, info: Reading, config: Reading) -> Self {
        Self {
            hello,
            info,
            config,
            memory: Map::new(),
            is_keydb: false,
            trips: Vec::new(),
            is_loading: false,
            no_writes: None,
            is_only_node: false,
            may_hide_shards: false,
            role_needs: None,
            rights: Vec::new(),
        }
    }
}

pub(super) type Map = std::collections::BTreeMap<String, String>;
/// The answer, or the server's message if it refuses to answer.
pub(super) type Reading = std::result::Result<Map, String>;

pub(super) fn number(map: &Map, key: &str) -> Option<u64> {
    map.get(key)?.parse().ok()
}

pub(super) fn speaks_resp2(seen: &ServerInfo) -> bool {
    seen.hello.get("proto").is_none_or(|version| version != "3")
}

/// A time with its unit, as the findings show it.
pub(super) fn span(span: Duration) -> String {
    let micros = span.as_secs_f64() * 1e6;
    match micros {
        ..1e3 => format!("{micros:.1} µs"),
        ..1e6 => format!("{:.1} ms", micros / 1e3),
        _ => format!("{:.1} s", micros / 1e6),
    }
}
