//! The ways in which each topology gets a new master.

use std::thread::sleep;
use std::time::Duration;

use super::LONG;
use crate::support::cluster::Cluster;
use crate::support::dice::Dice;
use crate::support::reconnect::lag::stop_replication;
use crate::support::sentinel::{Estate, MASTER, Sentinel};
use crate::support::{Server, wait_until};
use crate::worker::NAME;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    EmptyRestart,
    StaleRestart,
    Manual,
    Kill,
    KillWithLag,
    Stop,
}

const FAILOVERS: [Fault; 4] = [Fault::Manual, Fault::Kill, Fault::KillWithLag, Fault::Stop];

/// A replica in a cluster gives up a manual failover after five seconds.
const MANUAL_FAILOVER: Duration = Duration::from_secs(6);

impl Fault {
    pub fn words(self) -> &'static str {
        match self {
            Self::EmptyRestart => "restart, empty",
            Self::StaleRestart => "restart with old data",
            Self::Manual => "manual failover",
            Self::Kill => "master killed",
            Self::KillWithLag => "master killed, replica lags",
            Self::Stop => "master stopped until replaced",
        }
    }
}

pub trait Servers {
    fn url(&self) -> String;
    /// Waits until the servers are healthy, and chooses the next fault. From then on the next
    /// master may miss writes.
    fn prepare(&mut self, dice: &mut Dice) -> Fault;
    /// Returns when there is a new master.
    fn inject(&mut self, fault: Fault, dice: &mut Dice);
}

impl Servers for Server {
    fn url(&self) -> String {
        self.tcp_url()
    }

    fn prepare(&mut self, dice: &mut Dice) -> Fault {
        let _ = std::fs::remove_file(self.dir().join("dump.rdb"));
        let fault = dice.pick(&[Fault::EmptyRestart, Fault::StaleRestart]);
        if fault == Fault::StaleRestart {
            self.run::<()>(&["SAVE"]);
        }
        fault
    }

    fn inject(&mut self, _: Fault, dice: &mut Dice) {
        self.kill();
        // The length of the outage.
        sleep(Duration::from_millis(dice.below(1_500)));
        self.restart();
    }
}

impl Servers for Estate {
    fn url(&self) -> String {
        self.url()
    }

    fn prepare(&mut self, dice: &mut Dice) -> Fault {
        self.await_replicas();
        choose_failover(&self.servers, [0, 1], dice)
    }

    fn inject(&mut self, fault: Fault, _: &mut Dice) {
        let [old, new] = master_first(&self.servers, [0, 1]);
        fail(&mut self.servers[old], fault);
        if fault == Fault::Manual {
            // A sentinel refuses while it still ends the last failover.
            let begins = || self.sentinels[2].ask::<()>(&["SENTINEL", "FAILOVER", MASTER]).is_ok();
            assert!(wait_until(LONG, begins), "the sentinel begins no failover");
        }
        // Only the logs tell why the sentinels have failed, and they are deleted with the estate.
        let logs = || Vec::from_iter(self.sentinels.iter().map(Sentinel::log)).join("\n");
        let is_promoted = await_promotion(&self.servers[new]);
        assert!(is_promoted, "the replica is not promoted ({}):\n{}", fault.words(), logs());
        self.await_master(&self.servers[new]);
        revive(&mut self.servers[old], fault);
    }
}

/// Sentinels whose URL has `max_pause=8`.
pub struct WithMaxPause(pub Estate);

impl Servers for WithMaxPause {
    fn url(&self) -> String {
        format!("{}?max_pause=8", self.0.url())
    }

    fn prepare(&mut self, dice: &mut Dice) -> Fault {
        self.0.prepare(dice)
    }

    fn inject(&mut self, fault: Fault, dice: &mut Dice) {
        self.0.inject(fault, dice);
    }
}

impl Servers for Cluster {
    fn url(&self) -> String {
        self.url()
    }

    fn prepare(&mut self, dice: &mut Dice) -> Fault {
        self.await_health();
        choose_failover(&self.nodes, shard(self), dice)
    }

    fn inject(&mut self, fault: Fault, _: &mut Dice) {
        let [old, new] = master_first(&self.nodes, shard(self));
        fail(&mut self.nodes[old], fault);
        if fault == Fault::Manual {
            // The replica gives up if the masters have voted too recently.
            let begins = |_| {
                self.nodes[new].run::<()>(&["CLUSTER", "FAILOVER"]);
                wait_until(MANUAL_FAILOVER, || is_master(&self.nodes[new]))
            };
            assert!((0..15).any(begins), "the replica does not take over");
        }
        assert!(await_promotion(&self.nodes[new]), "the replica is not promoted");
        self.await_master(new, &Vec::from_iter((0..6).filter(|at| *at != old)));
        revive(&mut self.nodes[old], fault);
    }
}

/// Returns the two nodes with the slot of the lock.
fn shard(cluster: &Cluster) -> [usize; 2] {
    let home = cluster.home_of(NAME);
    [home, home + 3]
}

/// A sentinel ends all connections of a server whose role it changes, so the question may need
/// another try.
fn replication(server: &Server) -> String {
    let client = redis::Client::open(server.url()).unwrap();
    let ask =
        |_| redis::cmd("INFO").arg("replication").query(&mut client.get_connection().ok()?).ok();
    (0..3).find_map(ask).expect("the server does not answer")
}

fn is_master(server: &Server) -> bool {
    replication(server).contains("role:master")
}

fn await_promotion(replica: &Server) -> bool {
    wait_until(LONG, || is_master(replica))
}

fn master_first(servers: &[Server], [one, other]: [usize; 2]) -> [usize; 2] {
    if is_master(&servers[one]) { [one, other] } else { [other, one] }
}

fn choose_failover(servers: &[Server], pair: [usize; 2], dice: &mut Dice) -> Fault {
    let follows = |at: &usize| replication(&servers[*at]).contains("master_link_status:up");
    assert!(wait_until(LONG, || pair.iter().any(follows)), "no replica follows");
    let fault = dice.pick(&FAILOVERS);
    if fault == Fault::KillWithLag {
        stop_replication(&servers[master_first(servers, pair)[0]]);
    }
    fault
}

fn fail(master: &mut Server, fault: Fault) {
    match fault {
        Fault::Kill | Fault::KillWithLag => master.kill(),
        Fault::Stop => master.stop(),
        _ => {}
    }
}

/// The old master comes back in the belief that it is still the master.
fn revive(old: &mut Server, fault: Fault) {
    match fault {
        Fault::Kill | Fault::KillWithLag => old.restart(),
        Fault::Stop => old.cont(),
        _ => {}
    }
}
