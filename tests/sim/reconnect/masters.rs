//! The servers: one master after the other. A new one has what its replica had received, or
//! nothing.

use std::collections::VecDeque;

use portalock::protocol::{Mode, Names};
use portalock::simulation::Reservations;

use super::periods::Kept;
use super::plan::TIMEOUT;
use super::programs::LOCK;
use crate::agenda::{MS, Moment, SECOND};
use crate::clock::Clock;
use crate::keys::Keys;
use crate::network::Servers;
use crate::node::{Node, Shift};
use crate::scripts::Engine;

/// The time between two states that a replica may have, and how many of them are kept.
const COPY_EVERY: Moment = 50 * MS;
const COPIES: usize = 100;

/// The time of the servers' clock at the start of a run. The first master has been there since its
/// zero.
const LONG_AGO: Moment = 3_600 * SECOND;

pub struct Server {
    pub node: Node,
    /// A server that restarts keeps its address.
    pub address: usize,
    /// By the servers' clock.
    started: Moment,
    /// It accepts connections from this time on.
    pub up_at: Moment,
    pub refuses_until: Moment,
    pub loads_until: Moment,
    /// The number of its data. It is that of the server before it if it has loaded them.
    pub data: usize,
    /// Before this time it pauses, and nobody holds at it. Zero once a holder has returned.
    pub unheld_until: Moment,
}

impl Server {
    /// A holder is back on the lock channel before it knows the new term, and so before an entry
    /// shows it.
    pub fn note_holders_packet(&mut self, bytes: &[u8], now: Moment) {
        if now < self.unheld_until && String::from_utf8_lossy(bytes).contains(r#""returned":true"#)
        {
            self.unheld_until = 0;
        }
    }

    fn has_own_entry(&self) -> bool {
        let mut entries =
            self.node.reservations.hashes.values().flat_map(|hash| hash.fields.values());
        entries
            .any(|entry| entry.starts_with(format!("{:040x}", self.node.replication_id).as_bytes()))
    }

    pub fn kept(&mut self) -> Kept {
        let (names, now) = (Names::new(LOCK).unwrap(), self.node.keys.now());
        let mut entries = String::new();
        for mode in [Mode::Exclusive, Mode::Shared] {
            let hash = self
                .node
                .reservations
                .hash(names.reservation_key(mode).to_string().as_bytes(), now);
            entries.extend(
                hash.and_then(|hash| str::from_utf8(hash.fields.get(&b"period"[..])?).ok()),
            );
        }
        Kept { data: self.data, entries }
    }
}

pub struct Masters {
    pub all: Vec<Server>,
    /// The address of the present master, and that of the one before it.
    address: usize,
    former: Option<usize>,
    clock: Clock,
    copies: VecDeque<(Reservations, Keys)>,
}

impl Servers for Masters {
    fn node(&mut self, server: usize) -> &mut Node {
        &mut self.all[server].node
    }

    fn is_listening(&self, server: usize, now: Moment) -> bool {
        self.all[server].up_at <= now
    }
}

impl Masters {
    pub fn new(clock: Clock, engine: Engine, is_cluster: bool) -> Self {
        let mut node = Node::default();
        node.engine = engine;
        node.has_stood = is_cluster.then_some(false);
        node.reservations.texts.insert("portalock-master".into(), format!("{:040x} 0", 0).into());
        let first = Server {
            node,
            address: 0,
            started: 0,
            up_at: 0,
            refuses_until: 0,
            loads_until: 0,
            data: 0,
            unheld_until: 0,
        };
        Self { all: vec![first], address: 0, former: None, clock, copies: VecDeque::new() }
    }

    /// The present master.
    pub fn latest(&self) -> usize {
        self.at(self.address)
    }

    pub fn at(&self, address: usize) -> usize {
        self.all
            .iter()
            .rposition(|server| server.address == address)
            .expect("a server has the address")
    }

    pub fn advance(&mut self, now: Moment) {
        for server in &mut self.all {
            server.node.keys.advance(self.clock.elapsed(LONG_AGO + now));
            server.node.uptime = (LONG_AGO + now).saturating_sub(server.started) / SECOND;
            server.node.is_loading = now < server.loads_until;
            server.node.refuses_claims = now < server.refuses_until;
            if now < server.unheld_until && server.has_own_entry() {
                server.unheld_until = 0;
            }
        }
        if now.is_multiple_of(COPY_EVERY) {
            let node = &self.all[self.latest()].node;
            self.copies.push_front((node.reservations.clone(), node.keys.clone()));
            self.copies.truncate(COPIES);
        }
    }

    /// Puts an empty server at the master's address, from this time on. An old one has run for long
    /// by then.
    pub fn replace(&mut self, up_at: Moment, is_old: bool) {
        self.add(Node::default(), if is_old { 0 } else { LONG_AGO + up_at }, up_at);
    }

    /// Lets the present master load the data of the server before it, until this time.
    pub fn load(&mut self, from: usize, until: Moment) {
        let (latest, old) = (self.latest(), &self.all[from]);
        let (reservations, keys) = (old.node.reservations.clone(), old.node.keys.clone());
        let data = old.data;
        let new = &mut self.all[latest];
        new.node.reservations = reservations;
        new.node.keys = keys;
        new.data = data;
        new.loads_until = until;
    }

    /// Promotes a replica that has the data of so many copies ago. Returns its address.
    pub fn promote(&mut self, lag: usize, now: Moment) -> usize {
        let mut node = Node::default();
        let (reservations, keys) =
            self.copies.get(lag).or(self.copies.back()).cloned().unwrap_or_default();
        node.reservations = reservations;
        node.keys = keys;
        self.former = Some(std::mem::replace(&mut self.address, self.all.len()));
        self.add(node, 0, now);
        let node = &mut self.all[self.address].node;
        if node.has_stood.is_none() {
            node.shift = Some(Shift::Promoted);
        }
        self.address
    }

    /// Goes back to the master before this one, which has never learned that it was replaced.
    /// Returns its address.
    pub fn go_back(&mut self) -> Option<usize> {
        std::mem::swap(self.former.as_mut()?, &mut self.address);
        self.copies.clear();
        Some(self.address)
    }

    fn add(&mut self, mut node: Node, started: Moment, up_at: Moment) {
        node.engine = self.all[0].node.engine;
        node.replication_id = self.all.len() as u64;
        // Only a server that has just started is a master without an election.
        node.has_stood = self.all[0].node.has_stood.map(|_| started == 0);
        node.shift = (started > 0).then_some(Shift::LoadedFile);
        node.hides_replication_id = self.all[0].node.hides_replication_id;
        node.refuses_info = self.all[0].node.refuses_info;
        self.copies.clear();
        let (address, data) = (self.address, self.all.len());
        self.all.push(Server {
            node,
            address,
            started,
            up_at,
            refuses_until: 0,
            loads_until: 0,
            data,
            unheld_until: up_at + TIMEOUT,
        });
    }
}
