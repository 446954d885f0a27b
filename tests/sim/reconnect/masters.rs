//! The servers: one master after the other. A new one has what its replica had received, or nothing.

use std::collections::VecDeque;

use portalock::simulation::Reservations;

use crate::agenda::{MS, Moment, SECOND};
use crate::clock::Clock;
use crate::keys::Keys;
use crate::node::Node;
use crate::scripts::Engine;

/// The time between two states that a replica may have, and how many of them are kept.
const COPY_EVERY: Moment = 50 * MS;
const COPIES: usize = 100;

/// The time of the servers' clock at the start of a run. The first master has been there since its zero.
const LONG_AGO: Moment = 3_600 * SECOND;

pub struct Server {
    pub node: Node,
    /// By the servers' clock.
    started: Moment,
    /// It accepts connections from this time on.
    pub up_at: Moment,
    pub refuses_until: Moment,
}

pub struct Masters {
    /// The present master is the last one.
    pub all: Vec<Server>,
    clock: Clock,
    copies: VecDeque<(Reservations, Keys)>,
}

impl Masters {
    pub fn new(clock: Clock, engine: Engine) -> Self {
        let mut node = Node::default();
        node.engine = engine;
        node.reservations.texts.insert("portalock-master".into(), format!("{:040x} 0", 0).into());
        let first = Server { node, started: 0, up_at: 0, refuses_until: 0 };
        Self { all: vec![first], clock, copies: VecDeque::new() }
    }

    pub fn latest(&self) -> usize {
        self.all.len() - 1
    }

    pub fn advance(&mut self, now: Moment) {
        for server in &mut self.all {
            server.node.keys.advance(self.clock.elapsed(LONG_AGO + now));
            server.node.uptime = (LONG_AGO + now).saturating_sub(server.started) / SECOND;
            server.node.refuses_claims = now < server.refuses_until;
        }
        if now.is_multiple_of(COPY_EVERY) {
            let node = &self.all[self.latest()].node;
            self.copies.push_front((node.reservations.clone(), node.keys.clone()));
            self.copies.truncate(COPIES);
        }
    }

    /// Adds a master that is up at this time. It has the data of so many copies ago, or none.
    pub fn add(&mut self, up_at: Moment, lag: Option<usize>) {
        let copy = lag.and_then(|lag| self.copies.get(lag).or(self.copies.back()));
        let mut node = Node::default();
        (node.reservations, node.keys) = copy.cloned().unwrap_or_default();
        (node.engine, node.replication_id) = (self.all[0].node.engine, self.all.len() as u64);
        self.copies.clear();
        self.all.push(Server {
            node,
            started: if lag.is_some() { 0 } else { LONG_AGO + up_at },
            up_at,
            refuses_until: 0,
        });
    }
}
