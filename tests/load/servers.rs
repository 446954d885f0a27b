//! The servers of each topology, and their own counts of their work.

use std::ops::{Add, Sub};

use crate::support::cluster::Cluster;
use crate::support::reconnect::{settle, settle_cluster};
use crate::support::sentinel::{Estate, MASTER, Sentinel};
use crate::support::{Server, process::LONG, wait_until};

/// None of them fails over by itself, because a busy machine could then add a disturbance of its
/// own.
pub enum Servers {
    Single(Server),
    Sentinels(Estate),
    Cluster(Cluster),
}

impl Servers {
    pub fn single() -> Self {
        let server = Server::with(&[]);
        settle(&server);
        Self::Single(server)
    }

    pub fn sentinels() -> Self {
        let estate = Estate::with(
            &[],
            &format!(
                "sentinel down-after-milliseconds {MASTER} 10000\nsentinel failover-timeout {MASTER} 20000"
            ),
        );
        settle(&estate.servers[0]);
        Self::Sentinels(estate)
    }

    pub fn cluster() -> Self {
        let cluster = Cluster::start();
        cluster.configure("cluster-node-timeout", "10000");
        cluster.configure("cluster-replica-no-failover", "yes");
        settle_cluster(&cluster);
        Self::Cluster(cluster)
    }

    pub fn url(&self) -> String {
        match self {
            Self::Single(server) => server.tcp_url(),
            Self::Sentinels(estate) => estate.url(),
            Self::Cluster(cluster) => cluster.url(),
        }
    }

    /// The ports of all servers and sentinels.
    pub fn ports(&self) -> Vec<u16> {
        let (servers, sentinels) = self.all();
        servers.iter().map(Server::port).chain(sentinels.iter().map(Sentinel::port)).collect()
    }

    fn all(&self) -> (&[Server], &[Sentinel]) {
        match self {
            Self::Single(server) => (std::slice::from_ref(server), &[]),
            Self::Sentinels(estate) => (&estate.servers, &estate.sentinels),
            Self::Cluster(cluster) => (&cluster.nodes, &[]),
        }
    }

    pub fn masters(&mut self) -> &mut [Server] {
        match self {
            Self::Single(server) => std::slice::from_mut(server),
            Self::Sentinels(estate) => &mut estate.servers[..1],
            Self::Cluster(cluster) => &mut cluster.nodes[..3],
        }
    }

    /// The master that is disturbed.
    pub fn master(&mut self) -> &mut Server {
        &mut self.masters()[0]
    }

    /// Replaces a killed master: by its replica, or else by a restart.
    pub fn replace_master(&mut self) {
        match self {
            Self::Single(server) => server.restart(),
            Self::Sentinels(estate) => {
                let begins =
                    || estate.sentinels[0].ask::<()>(&["SENTINEL", "FAILOVER", MASTER]).is_ok();
                assert!(wait_until(LONG, begins), "the sentinel begins no failover");
                estate.await_master(&estate.servers[1]);
                estate.servers.swap_remove(0);
            }
            Self::Cluster(cluster) => {
                cluster.nodes[3].run::<()>(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
                cluster.nodes.swap(0, 3);
                cluster.nodes.remove(3);
            }
        }
    }

    /// The work of all that run.
    pub fn work(&self) -> Work {
        let (servers, sentinels) = self.all();
        let of_sentinels = sentinels
            .iter()
            .map(|sentinel| Work::in_stats(&sentinel.ask::<String>(&["INFO", "stats"]).unwrap()));
        servers.iter().map(Work::of).chain(of_sentinels).fold(Work::default(), Work::add)
    }

    /// Counts the members of these lock channels.
    pub fn members(&mut self, names: &[String]) -> u64 {
        let question = if matches!(self, Self::Cluster(_)) { "SHARDNUMSUB" } else { "NUMSUB" };
        let counts = |master: &Server| -> Vec<(String, u64)> {
            redis::cmd("PUBSUB").arg(question).arg(names).query(&mut master.connection()).unwrap()
        };
        self.masters().iter().flat_map(counts).map(|(_, count)| count).sum()
    }
}

/// What servers have done. That includes their talk with each other, and the few questions of the
/// test.
#[derive(Clone, Copy, Debug, Default)]
pub struct Work {
    pub commands: u64,
    /// Those that they have sent.
    pub bytes: u64,
    /// Calls of `CLIENT LIST`, for all clients or for some.
    pub client_lists: u64,
    /// Calls of `KEYS` and `SCAN`.
    pub key_searches: u64,
}

impl Work {
    pub fn of(server: &Server) -> Self {
        let counts = server.command_counts();
        let calls = |name: &str| counts.get(name).copied().unwrap_or(0);
        Self {
            // Redis 6 counts all subcommands together.
            client_lists: calls("client|list") + calls("client"),
            key_searches: calls("keys") + calls("scan"),
            ..Self::in_stats(&server.run::<String>(&["INFO", "stats"]))
        }
    }

    fn in_stats(stats: &str) -> Self {
        let field =
            |name| stats.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).unwrap();
        Self {
            commands: field("total_commands_processed:"),
            bytes: field("total_net_output_bytes:"),
            ..Self::default()
        }
    }

    fn combine(self, other: Self, by: fn(u64, u64) -> u64) -> Self {
        Self {
            commands: by(self.commands, other.commands),
            bytes: by(self.bytes, other.bytes),
            client_lists: by(self.client_lists, other.client_lists),
            key_searches: by(self.key_searches, other.key_searches),
        }
    }
}

impl Add for Work {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::add)
    }
}

impl Sub for Work {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.combine(other, u64::sub)
    }
}
