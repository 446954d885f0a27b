//! Locks with the option `reconnect`.

pub mod holds;
pub mod lag;
pub mod split;
pub mod tries;

use std::time::Duration;

use portalock::LockOptions;

use super::Server;
use super::cluster::{Cluster, SLOTS};

/// Longer than a failover and the wait of the new master take on a busy machine.
const LONG: Duration = Duration::from_secs(60);

/// The session timeout and the grace of [`options`].
pub const TIMEOUT: Duration = Duration::from_secs(2);
pub const GRACE: Duration = Duration::from_millis(300);

/// Returns options with `reconnect`, fencing, and short times.
pub fn options() -> LockOptions {
    let mut options = LockOptions::new();
    options.reconnect(true).fencing(true);
    options.session_timeout(TIMEOUT).unwrap().grace(GRACE).unwrap();
    options
}

/// Starts a server that counts as the master for long.
pub fn settled() -> Server {
    let server = Server::with(&[]);
    settle(&server);
    server
}

/// Notes at a server that it has been the master for long. So a test need not wait for its first
/// grant.
pub fn settle(server: &Server) {
    settle_in(server, "portalock-master");
}

/// Does the same for the first masters of a cluster. The key in its last slot is one of those that
/// count.
#[cfg(feature = "internals")]
pub fn settle_cluster(cluster: &Cluster) {
    for (node, end) in cluster.nodes.iter().zip(&SLOTS[1..]) {
        settle_in(node, &portalock::protocol::Names::master_key(Some(end - 1)));
    }
}

/// Stores a pause of an hour without a record, as release 0.3.0 does. Returns its end.
pub fn store_pause(server: &Server, name: &str) -> u64 {
    let (seconds, _): (u64, u64) = server.run(&["TIME"]);
    let (key, end) = (format!("{name}-lock-hold"), (seconds + 3_600) * 1_000);
    server.run::<()>(&["HSET", &key, "pause", &format!("0 {end}")]);
    server.run::<()>(&["PEXPIREAT", &key, &end.to_string()]);
    end
}

/// For how long a server has run, in whole seconds.
pub fn uptime(server: &Server) -> Duration {
    let info: String = server.run(&["INFO", "server"]);
    let seconds = info.lines().find_map(|line| line.strip_prefix("uptime_in_seconds:"));
    Duration::from_secs(seconds.unwrap().parse().unwrap())
}

fn settle_in(server: &Server, key: &str) {
    let info: String = server.run(&["INFO", "replication"]);
    let id = info.lines().find_map(|line| line.strip_prefix("master_replid:")).unwrap();
    server.run::<()>(&["SET", key, &format!("{id} 0")]);
}
