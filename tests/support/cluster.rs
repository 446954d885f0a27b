//! A cluster on loopback: three masters with one replica each. The nodes end with the value, and
//! with the thread that starts them.

use std::time::Duration;

use super::netns::Cable;
use super::tls::{self, Authority};
use super::{Server, free_port, wait_until};

/// After this time without an answer, the other nodes count a node as dead.
pub const NODE_TIMEOUT: Duration = Duration::from_millis(1_000);
/// A time limit that is longer than any change of the cluster takes.
const LONG: Duration = Duration::from_secs(40);
/// The first slot of each master, and the end of the last range.
pub const SLOTS: [u16; 4] = [0, 5_461, 10_923, 16_384];

/// A running cluster.
pub struct Cluster {
    /// First the three masters, then the replica of each one.
    pub nodes: Vec<Server>,
    scheme: &'static str,
    /// The host name of all nodes, if clients do not use their addresses.
    host: Option<&'static str>,
}

impl Cluster {
    /// Starts three masters and three replicas, and waits until all of them see a healthy cluster.
    pub fn start() -> Self {
        Self::with(&[])
    }

    /// Does the same as [`start`](Self::start), with additional settings for the nodes.
    pub fn with(settings: &[(&str, &str)]) -> Self {
        Self::of((0..6).map(|_| node(&[], settings)).collect(), "redis-cluster")
    }

    /// Does the same as [`start`](Self::start), with TLS between the nodes and to clients. The
    /// nodes have the host name of their certificates.
    pub fn secure(authority: &Authority) -> Self {
        let named = [
            ("cluster-announce-hostname", authority.host),
            ("cluster-preferred-endpoint-type", "hostname"),
        ];
        let named = if authority.has_names() { &named[..] } else { &[] };
        // A node drops a link that is silent for half of its timeout. On a busy machine the TLS
        // handshakes take longer than half of `NODE_TIMEOUT`, and each new link adds to the load,
        // so the cluster would never form.
        let own = [("tls-cluster", "yes"), ("cluster-node-timeout", "5000")];
        let secure = || {
            let tls = authority.settings_among_others();
            node(&[], &[&own, named, &tls::borrowed(&tls)].concat())
        };
        let cluster = Self::of((0..6).map(|_| secure()).collect(), "rediss-cluster");
        Self { host: authority.has_names().then_some(authority.host), ..cluster }
    }

    /// Does the same as [`start`](Self::start), with the first master at the near end of a cable,
    /// and all other nodes at the far end.
    pub fn apart(cable: &Cable) -> Self {
        let at = |before: &[&str], address: &str| {
            node(before, &[("bind", address), ("protected-mode", "no")])
        };
        let near = at(&cable.at_near(), Cable::near_address());
        let far = (1..6).map(|_| at(&cable.at_far(), Cable::far_address()));
        Self::of([near].into_iter().chain(far).collect(), "redis-cluster")
    }

    fn of(nodes: Vec<Server>, scheme: &'static str) -> Self {
        let cluster = Self { nodes, scheme, host: None };
        // While the nodes meet, a busy machine can make them take a master for dead. Its new
        // replica must not replace it, or the test would look for its slots at the wrong node.
        cluster.configure("cluster-replica-no-failover", "yes");
        cluster.form();
        cluster.configure("cluster-replica-no-failover", "no");
        cluster
    }

    /// Changes a setting of all nodes, until they restart.
    pub fn configure(&self, name: &str, value: &str) {
        for node in &self.nodes {
            node.run::<()>(&["CONFIG", "SET", name, value]);
        }
    }

    /// Gives the new nodes their slots and roles, and waits until the cluster is healthy.
    fn form(&self) {
        for (at, node) in self.nodes.iter().enumerate() {
            let epoch = (at + 1).to_string();
            node.run::<String>(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch]);
            if at < 3 {
                let (first, last) = (SLOTS[at].to_string(), (SLOTS[at + 1] - 1).to_string());
                node.run::<String>(&["CLUSTER", "ADDSLOTSRANGE", &first, &last]);
            }
        }
        let knows = |node: &Server| field(node, "cluster_known_nodes").as_deref() == Some("6");
        let met = || self.nodes.iter().all(knows);
        // On a busy machine a handshake may take longer than the other nodes wait for it.
        let meet = |_| {
            for at in 1..self.nodes.len() {
                self.introduce(at);
            }
            wait_until(LONG / 4, met)
        };
        assert!((0..8).any(meet), "the nodes of the cluster do not find each other");
        for at in 0..3 {
            let id = self.id(at);
            self.nodes[at + 3].run::<String>(&["CLUSTER", "REPLICATE", &id]);
        }
        self.await_health();
    }

    /// Makes the first node know another one.
    pub fn introduce(&self, at: usize) {
        let node = &self.nodes[at];
        let (port, bus) = (node.open_port().to_string(), bus_of(node));
        self.nodes[0].run::<String>(&["CLUSTER", "MEET", node.host(), &port, &bus]);
    }

    /// Waits until every node sees that all slots are served, and all replicas follow their
    /// masters.
    pub fn await_health(&self) {
        let healthy = || {
            self.nodes.iter().all(|node| {
                let replication: String = node.run(&["INFO", "replication"]);
                let follows = replication.contains("role:master")
                    || replication.contains("master_link_status:up");
                let masters = field(node, "cluster_size").as_deref() == Some("3");
                follows && masters && self.sees_all(node) && lists_replicas(node) && is_up(node)
            })
        };
        assert!(wait_until(LONG, healthy), "the cluster does not become healthy");
    }

    /// Tells whether the node knows three replicas and no failed node.
    fn sees_all(&self, node: &Server) -> bool {
        let nodes: String = node.run(&["CLUSTER", "NODES"]);
        let count = |flag| nodes.split([' ', ',']).filter(|word| *word == flag).count();
        count("slave") == 3 && count("fail") + count("fail?") + count("handshake") == 0
    }

    /// Returns the id of a node.
    pub fn id(&self, at: usize) -> String {
        self.nodes[at].run(&["CLUSTER", "MYID"])
    }

    /// Returns the URL with all nodes.
    pub fn url(&self) -> String {
        self.url_of(&[0, 1, 2, 3, 4, 5])
    }

    /// Returns the URL with these nodes.
    pub fn url_of(&self, which: &[usize]) -> String {
        let at = |which: &usize| {
            let node = &self.nodes[*which];
            format!("{}:{}", self.host.unwrap_or(node.host()), node.open_port())
        };
        let places: Vec<_> = which.iter().map(at).collect();
        format!("{}://{}", self.scheme, places.join(","))
    }

    /// Returns the first master of the slot of this name.
    pub fn home_of(&self, name: &str) -> usize {
        let slot = slot_of(&self.nodes[0], name);
        (0..3).find(|at| slot < SLOTS[at + 1]).unwrap()
    }

    /// Returns a name whose slot is at this master at first.
    pub fn name_at(&self, home: usize, stem: &str) -> String {
        let mut names = (0..).map(|number| format!("{stem}{number}"));
        names.find(|name| self.home_of(name) == home).unwrap()
    }

    /// Counts the members of a lock channel at one node.
    pub fn members(&self, at: usize, name: &str) -> u64 {
        self.nodes[at].run::<(String, u64)>(&["PUBSUB", "SHARDNUMSUB", name]).1
    }

    /// Moves a slot with its keys from one master to another, as the usual tools do.
    pub fn move_slot(&self, name: &str, from: usize, to: usize) {
        self.begin_move(name, from, to);
        self.end_move(name, from, to);
    }

    /// Waits until all nodes know that this one has the slot.
    pub fn await_owner(&self, slot: u16, owner: usize) {
        let agreed = || self.nodes.iter().all(|node| has_slot(node, &self.id(owner), slot));
        assert!(wait_until(LONG, agreed), "the nodes do not agree on the owner of slot {slot}");
    }

    /// Does the first half of a move: moves the keys.
    pub fn begin_move(&self, name: &str, from: usize, to: usize) {
        let slot = slot_of(&self.nodes[from], name);
        // If moves follow each other too fast, the nodes may never agree about the owner.
        self.await_owner(slot, from);
        let slot = slot.to_string();
        let set = |at: usize, how: &str, node: &str| {
            self.nodes[at].run::<String>(&["CLUSTER", "SETSLOT", &slot, how, node]);
        };
        set(to, "IMPORTING", &self.id(from));
        set(from, "MIGRATING", &self.id(to));
        let keys: Vec<String> = self.nodes[from].run(&["CLUSTER", "GETKEYSINSLOT", &slot, "100"]);
        let port = self.nodes[to].open_port().to_string();
        for key in keys {
            let host = self.nodes[to].host();
            self.nodes[from].run::<String>(&["MIGRATE", host, &port, &key, "0", "5000"]);
        }
    }

    /// Whether a node lets clients leave the channels of a slot that it is moving. Redis 7.2 to 8.0
    /// answer with `ASK`.
    pub fn lets_leave(&self, at: usize, name: &str) -> bool {
        redis::cmd("SUNSUBSCRIBE").arg(name).exec(&mut self.nodes[at].connection()).is_ok()
    }

    /// Does the second half of a move: tells the nodes the new owner.
    pub fn end_move(&self, name: &str, from: usize, to: usize) {
        let slot = slot_of(&self.nodes[from], name).to_string();
        let owner = self.id(to);
        for at in [to, from] {
            self.nodes[at].run::<String>(&["CLUSTER", "SETSLOT", &slot, "NODE", &owner]);
        }
    }

    /// Tells whether a replica has received everything that its master has written.
    pub fn follows_at_once(&self, master: usize, replica: usize) -> bool {
        let offset = |at: usize, name: &str| -> Option<u64> {
            let info: String = self.nodes[at].run(&["INFO", "replication"]);
            let value = |line: &str| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok();
            info.lines().find_map(value)
        };
        let written = offset(master, "master_repl_offset");
        written.is_some() && offset(replica, "slave_repl_offset") >= written
    }

    /// Waits until a node has become a master, and the nodes `by` know that.
    pub fn await_master(&self, at: usize, by: &[usize]) {
        let id = self.id(at);
        let is_master = |line: &str| line.starts_with(&id) && line.contains("master");
        let agreed = || {
            by.iter().all(|by| {
                let nodes: String = self.nodes[*by].run(&["CLUSTER", "NODES"]);
                nodes.lines().any(is_master) && is_up(&self.nodes[*by])
            })
        };
        assert!(wait_until(LONG, agreed), "the replica does not become a master");
    }
}

fn node(before: &[&str], settings: &[(&str, &str)]) -> Server {
    let bus = free_port().to_string();
    let timeout = NODE_TIMEOUT.as_millis().to_string();
    let own = [
        ("cluster-enabled", "yes"),
        ("cluster-port", bus.as_str()),
        ("cluster-node-timeout", timeout.as_str()),
        ("cluster-replica-validity-factor", "0"),
        ("repl-diskless-sync-delay", "0"),
        ("repl-ping-replica-period", "1"),
    ];
    Server::under(before, &[&own, settings].concat())
}

fn bus_of(node: &Server) -> String {
    node.run::<(String, String)>(&["CONFIG", "GET", "cluster-port"]).1
}

/// Returns the slot of a name, as the node computes it.
pub fn slot_of(node: &Server, name: &str) -> u16 {
    node.run(&["CLUSTER", "KEYSLOT", name])
}

/// Tells whether the node knows the master with this id as the owner of the slot.
fn has_slot(node: &Server, master: &str, slot: u16) -> bool {
    let nodes: String = node.run(&["CLUSTER", "NODES"]);
    let line = nodes.lines().find(|line| line.starts_with(master)).unwrap_or_default();
    let mut ranges = line.split(' ').skip(8).filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse().ok()?..=last.parse().ok()?)
    });
    ranges.any(|range| range.contains(&slot))
}

/// Tells whether the node names a replica for all slots to clients. It leaves a replica out until
/// it has heard that the replica has received data, which can be seconds after the replica has
/// connected.
fn lists_replicas(node: &Server) -> bool {
    let ranges: Vec<Vec<redis::Value>> = node.run(&["CLUSTER", "SLOTS"]);
    // A range begins with its first slot, its last slot and its master.
    ranges.iter().all(|range| range.len() > 3)
}

/// Tells whether the node sees a healthy cluster.
pub fn is_up(node: &Server) -> bool {
    field(node, "cluster_state").as_deref() == Some("ok")
}

fn field(node: &Server, name: &str) -> Option<String> {
    let info: String = node.run(&["CLUSTER", "INFO"]);
    let value = |line: &str| Some(line.strip_prefix(name)?.strip_prefix(':')?.to_owned());
    info.lines().find_map(value)
}
