//! Three sentinels. One of them can be cut off with the old master and some clients, and each can restart.

use std::time::Instant;

use portalock::simulation::Vote;

use crate::agenda::{MS, Moment, span};
use crate::dice::Dice;

pub const SENTINELS: usize = 3;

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

#[derive(Default)]
pub struct Sentinels {
    all: [Sentinel; SENTINELS],
    latest: Configuration,
    /// The smaller side of a split network: its sentinel, its hosts, and when the split ends.
    island: Option<(usize, Vec<usize>, Moment)>,
}

impl Sentinels {
    /// Lets the sentinels hear what is due. Returns whether one of them announces a new master.
    pub fn advance(&mut self, now: Moment) -> bool {
        self.island.take_if(|(.., until)| *until <= now);
        let mut has_news = false;
        for (at, sentinel) in self.all.iter_mut().enumerate() {
            if sentinel.hears_at <= now && self.island.as_ref().is_none_or(|(lone, ..)| *lone != at)
            {
                // One that has missed a master in between sees no change of the address.
                if sentinel.names.address != self.latest.address {
                    sentinel.since = Some(now);
                }
                has_news |= sentinel.names != self.latest;
                (sentinel.names, sentinel.is_alone) = (self.latest, false);
            }
        }
        has_news
    }

    pub fn fail_over(&mut self, address: usize) {
        self.latest = Configuration { epoch: self.latest.epoch + 1, address };
    }

    /// Delays the news of the failover, and cuts one sentinel off with some of the hosts.
    pub fn lag(&mut self, hosts: usize, dice: &mut Dice, now: Moment) {
        self.all.iter_mut().for_each(|sentinel| sentinel.hears_at = now + dice.skewed(0, 500 * MS));
        let hosts = (0..hosts).filter(|_| dice.one_in(2)).collect();
        self.island = Some((
            dice.below(SENTINELS as u64) as usize,
            hosts,
            now + dice.between(0, 12_000 * MS),
        ));
    }

    /// Restarts the sentinel that is cut off, or any other. It may have lost its list of the others.
    pub fn restart(&mut self, dice: &mut Dice, now: Moment) {
        let any = dice.below(SENTINELS as u64) as usize;
        let sentinel = &mut self.all[self.island.as_ref().map_or(any, |(lone, ..)| *lone)];
        (sentinel.since, sentinel.is_alone) = (Some(now), dice.one_in(2));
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
            .is_some_and(|(lone, hosts, _)| (*lone == at) != hosts.contains(&host))
        {
            return None;
        }
        let Sentinel { names, since, is_alone, .. } = self.all[at];
        let vote = Vote {
            sentinel: at.to_string(),
            sentinels: Some(if is_alone { 1 } else { SENTINELS }),
            master: vec![location(names.address)],
            epoch: names.epoch,
            asked,
            named_for: (asked, span(since.map_or(3_600_000 * MS, |since| now - since))),
        };
        Some((names, vote))
    }
}

pub fn location(address: usize) -> String {
    format!("127.0.0.1:{}", address + 1)
}
