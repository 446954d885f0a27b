//! The servers: one master after the other. A new one has what its replica had received, or nothing.

use std::collections::VecDeque;

use portalock::simulation::{Master, Reservations};

use super::plan::Slip;
use crate::agenda::{MS, Moment, SECOND};
use crate::clock::Clock;
use crate::keys::Keys;
use crate::node::Node;

/// The time between two states that a replica may have, and how many of them are kept.
const COPY_EVERY: Moment = 50 * MS;
const COPIES: usize = 100;

/// The first master has been there for long.
const LONG_AGO: Moment = 3_600 * SECOND;

pub struct Server {
    pub node: Node,
    since: Moment,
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
    pub fn new(clock: Clock) -> Self {
        let first = Server { node: Node::default(), since: 0, up_at: 0, refuses_until: 0 };
        Self { all: vec![first], clock, copies: VecDeque::new() }
    }

    pub fn latest(&self) -> usize {
        self.all.len() - 1
    }

    pub fn advance(&mut self, now: Moment, slip: Option<Slip>) {
        let millis = |at| self.clock.elapsed(at).as_millis() as u64;
        for (epoch, server) in self.all.iter_mut().enumerate() {
            let is_old =
                epoch == 0 || slip == Some(Slip::NewMasterGrants) && now > server.since + 300 * MS;
            server.node.master = Master {
                now: millis(now),
                epoch: if slip == Some(Slip::StaleEntriesCount) { 0 } else { epoch as u64 },
                age: millis(if is_old { LONG_AGO } else { now.saturating_sub(server.since) }),
            };
            server.node.keys.advance(self.clock.elapsed(now));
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
        self.copies.clear();
        self.all.push(Server { node, since: up_at, up_at, refuses_until: 0 });
    }
}
