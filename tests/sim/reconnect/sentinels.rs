//! Three or five sentinels. A minority of them can be cut off with the old master and some clients,
//! and each can restart.

use std::time::Instant;

use portalock::simulation::Vote;

use crate::agenda::{MS, Moment, span};
use crate::dice::Dice;

/// A master's address, and the epoch in which it was promoted.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Configuration {
    pub epoch: u64,
    pub address: usize,
}

#[derive(Clone, Copy, Default)]
struct Sentinel {
    names: Configuration,
    /// Since when it names this address. `None` for longer than the run.
    since: Option<Moment>,
    /// When it hears of the latest failover, and of the other sentinels.
    hears_at: Moment,
    is_alone: bool,
}

pub struct Sentinels {
    all: Vec<Sentinel>,
    latest: Configuration,
    /// The smaller side of a split network: its sentinels, its hosts, and when the split ends.
    island: Option<(Vec<usize>, Vec<usize>, Moment)>,
}

impl Sentinels {
    pub fn new(count: usize) -> Self {
        Self {
            all: vec![Sentinel::default(); count],
            latest: Configuration::default(),
            island: None,
        }
    }

    /// Lets the sentinels hear what is due. Returns whether one of them announces a new master.
    pub fn advance(&mut self, now: Moment) -> bool {
        self.island.take_if(|(.., until)| *until <= now);
        let mut has_news = false;
        for (at, sentinel) in self.all.iter_mut().enumerate() {
            if sentinel.hears_at <= now
                && self.island.as_ref().is_none_or(|(few, ..)| !few.contains(&at))
            {
                // One that has missed a master in between sees no change of the address.
                if sentinel.names.address != self.latest.address {
                    sentinel.since = Some(now);
                }
                has_news |= sentinel.names != self.latest;
                sentinel.names = self.latest;
                sentinel.is_alone = false;
            }
        }
        has_news
    }

    pub fn fail_over(&mut self, address: usize) {
        self.latest = Configuration { epoch: self.latest.epoch + 1, address };
    }

    /// Delays the news of the failover, and cuts the largest minority off with some of the hosts.
    pub fn lag(&mut self, hosts: usize, dice: &mut Dice, now: Moment) {
        for sentinel in &mut self.all {
            sentinel.hears_at = now + dice.skewed(0, 500 * MS);
        }
        let hosts = (0..hosts).filter(|_| dice.one_in(2)).collect();
        let (count, first) = (self.all.len(), dice.below(self.all.len() as u64) as usize);
        let few = (first..first + count / 2).map(|at| at % count).collect();
        self.island = Some((few, hosts, now + dice.between(0, 12_000 * MS)));
    }

    /// Lets these hosts reach no sentinel until this time.
    pub fn hide_from(&mut self, hosts: &[usize], until: Moment) {
        self.island = Some((Vec::new(), hosts.to_vec(), until));
    }

    /// Cuts the first sentinel off for good, together with this host.
    pub fn isolate_first_with(&mut self, host: usize) {
        self.island = Some((vec![0], vec![host], Moment::MAX));
    }

    /// Restarts the sentinels that are cut off, or any other. They may have lost their lists of the
    /// others.
    pub fn restart(&mut self, dice: &mut Dice, now: Moment) {
        let (any, is_alone) = (vec![dice.below(self.all.len() as u64) as usize], dice.one_in(2));
        for &at in self.island.as_ref().map_or(&any, |(few, ..)| few) {
            self.all[at].since = Some(now);
            self.all[at].is_alone = is_alone;
        }
    }

    /// The answer of a sentinel to a host, if it can be reached.
    pub fn ask(
        &self,
        at: usize,
        host: usize,
        (now, asked): (Moment, Instant),
    ) -> Option<(Configuration, Vote)> {
        if self
            .island
            .as_ref()
            .is_some_and(|(few, hosts, _)| few.contains(&at) != hosts.contains(&host))
        {
            return None;
        }
        let Sentinel { names, since, is_alone, .. } = self.all[at];
        let vote = Vote {
            sentinel: at.to_string(),
            sentinels: Some(if is_alone { self.all.len() / 2 } else { self.all.len() }),
            master: vec![location(names.address)],
            epoch: names.epoch,
            asked,
            down_after: None,
            named_for: (asked, span(since.map_or(3_600_000 * MS, |since| now - since))),
        };
        Some((names, vote))
    }
}

pub fn location(address: usize) -> String {
    format!("127.0.0.1:{}", address + 1)
}
