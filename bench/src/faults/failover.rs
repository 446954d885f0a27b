//! Kills the master of a held lock, under sentinels and in a cluster with their default settings.
use std::path::Path;
use std::process::Child;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{Event, Outcome, START, time_of};
use crate::ports::free_port;
use crate::process::{Server, Worker};
use crate::work::now;

/// How long a trial goes on after the kill, in nanoseconds. It is longer than a failover and the
/// pause of the new master.
const WATCH: u64 = 150_000_000_000;
const SLOTS: usize = 16_384;

#[derive(Clone, Copy)]
pub enum Topology {
    /// A master, a replica and three sentinels.
    Sentinel,
    /// Three masters, of which the one with the lock has a replica.
    Cluster,
}

impl Topology {
    pub fn words(self) -> &'static str {
        match self {
            Self::Sentinel => "the master dies, under Sentinel with default settings",
            Self::Cluster => "the master dies, in a cluster with default settings",
        }
    }

    /// Kills the master when the lock `who` has been held for `calm`.
    pub fn trial(self, who: &str, calm: Duration) -> Outcome {
        let (servers, url) = match self {
            Self::Sentinel => with_sentinels(),
            Self::Cluster => cluster(),
        };
        let mut holder = Worker::own(&["member", who, &url]);
        time_of(Event::Granted, &mut holder, now() + START).expect("a free lock was not granted");
        let mut waiter = Worker::own(&["member", who, &url]);
        sleep(calm);
        let begun = now();
        servers[0].signal(libc::SIGKILL);
        let granted = time_of(Event::Granted, &mut waiter, begun + WATCH);
        let told = time_of(Event::Told, &mut holder, begun + WATCH);
        Outcome::of(begun, told, granted)
    }
}

/// Runs a command. Returns its reply or its error, as a text.
fn ask(server: &Server, command: &str) -> String {
    let mut words = command.split(' ');
    let mut command = redis::cmd(words.next().unwrap());
    command.arg(Vec::from_iter(words));
    format!("{:?}", command.query::<redis::Value>(&mut server.connection()))
}

fn await_reply(server: &Server, command: &str, part: &str) {
    let begun = Instant::now();
    loop {
        let reply = ask(server, command);
        if reply.contains(part) {
            return;
        }
        assert!(begun.elapsed() < Duration::from_nanos(START), "{command}: {reply}");
        sleep(Duration::from_millis(250));
    }
}

fn places(servers: &[Server]) -> String {
    Vec::from_iter(servers.iter().map(|server| format!("127.0.0.1:{}", server.port))).join(",")
}

fn launch_sentinel(port: u16, dir: &Path) -> Option<Child> {
    std::fs::write(dir.join("sentinel.conf"), "").unwrap();
    Server::launch_with(&["sentinel.conf", "--sentinel"], "Sentinel ID is", port, dir)
}

/// Returns the servers, the master first, and their URL.
fn with_sentinels() -> (Vec<Server>, String) {
    let (master, replica) = (Server::start(), Server::start());
    ask(&replica, &format!("REPLICAOF 127.0.0.1 {}", master.port));
    await_reply(&replica, "INFO replication", "master_link_status:up");
    let sentinels = [(); 3].map(|()| Server::of(launch_sentinel));
    for sentinel in &sentinels {
        ask(sentinel, &format!("SENTINEL MONITOR locks 127.0.0.1 {} 2", master.port));
    }
    for sentinel in &sentinels {
        await_reply(sentinel, "SENTINEL CKQUORUM locks", "OK 3 usable");
        await_reply(sentinel, "SENTINEL REPLICAS locks", &replica.port.to_string());
    }
    let url = format!("redis-sentinel://{}/locks", places(&sentinels));
    ([master, replica].into_iter().chain(sentinels).collect(), url)
}

fn launch_node(port: u16, dir: &Path) -> Option<Child> {
    let bus = free_port().to_string();
    let settings = ["--cluster-enabled", "yes", "--cluster-port", &bus];
    Server::launch_with(&settings, "Ready to accept connections", port, dir)
}

/// Returns the nodes, the master of the lock first, and their URL.
fn cluster() -> (Vec<Server>, String) {
    let nodes = Vec::from_iter((0..4).map(|_| Server::of(launch_node)));
    // The other two masters only have to vote, and one slot is enough for that.
    for (at, (first, last)) in [(2, SLOTS - 1), (0, 0), (1, 1)].into_iter().enumerate() {
        ask(&nodes[at], &format!("CLUSTER SET-CONFIG-EPOCH {}", at + 1));
        ask(&nodes[at], &format!("CLUSTER ADDSLOTSRANGE {first} {last}"));
    }
    for node in &nodes[1..] {
        let setting =
            redis::cmd("CONFIG").arg(("GET", "cluster-port")).query(&mut node.connection());
        let (_, bus): (String, u16) = setting.unwrap();
        ask(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {} {bus}", node.port));
    }
    let id: String = redis::cmd("CLUSTER").arg("MYID").query(&mut nodes[0].connection()).unwrap();
    await_reply(&nodes[3], &format!("CLUSTER REPLICATE {id}"), "Ok(");
    await_reply(&nodes[3], "INFO replication", "master_link_status:up");
    for node in &nodes {
        await_reply(node, "CLUSTER INFO", "cluster_state:ok");
        await_reply(node, "CLUSTER NODES", &format!("slave {id}"));
    }
    let url = format!("redis-cluster://{}", places(&nodes));
    (nodes, url)
}
