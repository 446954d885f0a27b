//! What a connection learns of its master at the login.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use super::server::{Kind, Server};
use super::uptime::least_uptime;
use crate::protocol::MasterId;
use crate::redis::resp::field;

/// The latest failover that the sentinels report.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// The epoch of the master's configuration. It rises with each failover, and is 0 before the
    /// first.
    pub epoch: u64,
    /// The latest time at which the sentinels can have promoted the master.
    pub by: Instant,
}

/// What a connection knows of the master at its other end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Master {
    pub(crate) id: MasterId,
    /// The latest time at which the server's process can have started.
    pub(crate) started: Option<Instant>,
    /// The latest time at which sentinels can have promoted the server, if they have.
    pub(crate) promoted: Option<Instant>,
}

impl Master {
    pub(super) fn of(server: &Server) -> Self {
        let failover = if let Kind::Master(_, failover) = server.kind { failover } else { None };
        let (address, epoch) = (hash(&server.location.to_string()), failover.map(|its| its.epoch));
        let promoted = failover.filter(|its| its.epoch > 0).map(|its| its.by);
        Self { id: MasterId { run: None, address, epoch }, started: None, promoted }
    }

    /// Reads the reply to `INFO server`, which is empty if the server has refused it.
    pub(super) fn read(&mut self, info: &str, now: Instant) {
        self.id.run = field(info, "run_id").map(hash);
        let time = field(info, "server_time_usec").and_then(|text| text.parse::<u64>().ok());
        let fraction = Duration::from_micros(time.unwrap_or(0) % 1_000_000);
        self.started = least_uptime(info, fraction).and_then(|age| now.checked_sub(age));
    }

    /// Adds what another connection knows of the same master.
    pub(crate) fn learn_from(&mut self, other: &Self) {
        let earlier = |own: Option<Instant>, its| own.into_iter().chain(its).min();
        self.id.run = self.id.run.or(other.id.run);
        self.id.epoch = self.id.epoch.or(other.id.epoch);
        self.started = earlier(self.started, other.started);
        self.promoted = earlier(self.promoted, other.promoted);
    }
}

fn hash(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}
