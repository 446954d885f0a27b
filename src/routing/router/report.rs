//! What one sentinel says about the master.

use std::time::{Duration, Instant};

use crate::redis::reservations::Vote;
use crate::redis::transport::{Address, Location};

/// The answer of a sentinel about the master.
#[derive(Clone, Debug)]
pub struct MasterReport {
    /// The id of the sentinel, which is the same at all its addresses. Empty if its votes are not
    /// counted.
    pub sentinel: String,
    /// Where the master is.
    pub master: Location,
    /// The id of the master's process. `None` if the sentinel does not tell.
    pub run_id: Option<String>,
    /// The epoch of the master's configuration. It rises with each failover. 0 if the sentinel does
    /// not tell.
    pub epoch: u64,
    /// After how much silence the sentinel considers the master down. `None` if it does not tell.
    pub down_after: Option<Duration>,
    /// How many sentinels watch this master, including this one. `None` if the sentinel does not
    /// tell.
    pub sentinels: Option<u64>,
    /// The time of the answer, and a lower bound for how long the sentinel had regarded this server
    /// as the master by then.
    pub named_for: (Instant, Duration),
    /// When the sentinel was asked.
    pub asked: Instant,
    /// Whether the sentinel sees a majority of all sentinels. Without one, a partition may have cut
    /// it off together with an old master.
    pub backed: bool,
}

impl MasterReport {
    /// Whether both reports name the same host and port, with no failover in between.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        self.master == other.master && self.epoch == other.epoch
    }

    /// Whether both reports describe the same Redis process, with no failover in between.
    pub(super) fn is_of_same_process(&self, other: &Self) -> bool {
        self.run_id.is_some() && self.run_id == other.run_id && self.epoch == other.epoch
    }

    /// All texts by which a sentinel may name this master: each of its IP `addresses`, and the
    /// location in this report. Votes for any of them are votes for one master.
    pub(super) fn spellings(&self, addresses: &[Address]) -> Vec<String> {
        addresses.iter().filter_map(Address::numeric).chain([self.master.to_string()]).collect()
    }

    /// The answer as a vote for a master with these addresses.
    pub(super) fn vote(&self, addresses: &[Address]) -> Vote {
        Vote {
            sentinel: self.sentinel.clone(),
            sentinels: self.sentinels.map(|number| number as usize),
            master: self.spellings(addresses),
            epoch: self.epoch,
            asked: self.asked,
            named_for: self.named_for,
            down_after: self.down_after,
        }
    }
}
