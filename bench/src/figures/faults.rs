//! The table of faults: portalock beside a key that expires, and beside etcd.
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use super::{Bench, OURS, side_by_side, time};
use crate::faults::etcd::ETCD;
use crate::faults::failover::Topology;
use crate::faults::member::KEY;
use crate::faults::{Fault, Outcome, SHORT};
use crate::work::RECONNECT;

/// This is longer than the time between two renewals or health checks of each lock.
const PHASES: Duration = Duration::from_secs(2);
/// The time between two renewals of a reservation under sentinels with default settings.
const LONGEST_RENEWAL: Duration = Duration::from_secs(11);
const FAULTS: [Fault; 11] = [
    Fault::Crash,
    Fault::Pause(SHORT),
    Fault::Blip(SHORT),
    Fault::Stall(SHORT),
    Fault::Partition,
    Fault::LateWaiter,
    // Longer than the time after which each lock passes a silent holder.
    Fault::Pause(Duration::from_millis(6500)),
    Fault::Reset,
    Fault::HalfClose,
    Fault::Restart,
    Fault::Replace,
];
/// The faults and locks whose times are in the README, each with the name of its place there.
const HEADLINES: [(Fault, &str, &str); 6] = [
    (Fault::Crash, OURS, "crash"),
    (Fault::Crash, RECONNECT, "crash-reconnect"),
    (Fault::Crash, KEY, "crash-key"),
    (Fault::Crash, ETCD, "crash-etcd"),
    (Fault::Partition, OURS, "dead-host"),
    (Fault::Partition, KEY, "dead-host-key"),
];

impl Bench {
    pub fn faults(&mut self) {
        let (runs, gap) =
            self.pick((10, Duration::from_millis(200)), (1, Duration::from_millis(50)));
        let columns = |fault| [OURS, RECONNECT, KEY, ETCD].map(|who| (fault, who));
        let mut cases: Vec<_> = FAULTS.into_iter().flat_map(columns).collect();
        // An etcd takes much processor time to start.
        cases.retain(|(fault, who)| !self.quick || *who != ETCD || *fault == Fault::Crash);
        let outcomes = side_by_side(0..cases.len() as u32 * runs, |number| {
            let (fault, who) = cases[(number / runs) as usize];
            // Processes that start together would delay each other.
            sleep(gap * number);
            // The runs meet all phases of the renewals and health checks.
            fault.trial(who, Duration::from_secs(1) + PHASES * (number % runs) / runs)
        });
        self.report.table("fault");
        self.report.details(&[&Fault::LateWaiter.words()]);
        // The short pauses share a row.
        let mut cells = BTreeMap::<_, Vec<Outcome>>::new();
        for ((fault, who), outcomes) in cases.into_iter().zip(outcomes.chunks(runs as usize)) {
            let cell = cells.entry((fault.words(), who)).or_default();
            cell.extend(outcomes);
            self.report.cell(&fault.words(), who, summary(cell, fault == Fault::Crash));
            if [OURS, RECONNECT].contains(&who) {
                for outcome in outcomes {
                    self.judge(who, fault, *outcome);
                }
            }
        }
        for (fault, who, place) in HEADLINES {
            self.report.headlines.push((place, longest_wait(&cells[&(fault.words(), who)])));
        }
        // With default settings a failover takes minutes, however few the runs are.
        if !self.quick {
            self.failovers(runs);
        }
    }

    fn failovers(&mut self, runs: u32) {
        let columns = |topology| [OURS, RECONNECT].map(|who| (topology, who));
        let cases = [Topology::Sentinel, Topology::Cluster].map(columns).concat();
        let outcomes = side_by_side(0..cases.len() as u32 * runs, |number| {
            let (topology, who) = cases[(number / runs) as usize];
            sleep(Duration::from_secs(1) * number);
            topology.trial(who, Duration::from_secs(1) + LONGEST_RENEWAL * (number % runs) / runs)
        });
        for ((topology, who), outcomes) in cases.into_iter().zip(outcomes.chunks(runs as usize)) {
            self.report.cell(topology.words(), who, summary(outcomes, false));
            for other in [KEY, ETCD] {
                self.report.cell(topology.words(), other, "not measured".to_owned());
            }
            if who == RECONNECT {
                let target = "with `reconnect`, a failover with default settings loses nothing";
                self.report.target(target, outcomes.iter().all(|one| *one == Outcome::Kept));
            }
        }
    }

    fn judge(&mut self, who: &str, fault: Fault, outcome: Outcome) {
        match fault {
            Fault::Pause(SHORT) | Fault::Blip(SHORT) | Fault::Stall(SHORT) => {
                self.report.target("a pause of 2.5 s loses nothing", outcome == Outcome::Kept);
            }
            Fault::Partition | Fault::LateWaiter => {
                let met = matches!(
                    outcome,
                    Outcome::HandedOver { margin: 500_000_000.., next: ..=6_000_000_000 }
                );
                let target = "a cut-off holder is told `grace` ahead, and followed within 6 s";
                self.report.target(target, met);
            }
            Fault::Reset | Fault::HalfClose | Fault::Restart | Fault::Replace
                if who == RECONNECT =>
            {
                let target = "with `reconnect`, a closed connection and a restart lose nothing";
                self.report.target(target, outcome == Outcome::Kept);
            }
            _ => {}
        }
    }
}

/// Returns the worst time until the next grant, or the summary if a run did not end in a hand-over.
fn longest_wait(outcomes: &[Outcome]) -> String {
    let waits = outcomes.iter().map(|outcome| match *outcome {
        Outcome::HandedOver { next, .. } => Some(next),
        _ => None,
    });
    match waits.collect::<Option<Vec<_>>>().and_then(|waits| waits.into_iter().max()) {
        Some(worst) => time(worst as f64),
        None => summary(outcomes, true),
    }
}

/// Names each kind of outcome with its worst times, and with its count if the runs differ.
fn summary(outcomes: &[Outcome], is_crash: bool) -> String {
    let (mut overlaps, mut nexts, mut margins) = (Vec::new(), Vec::new(), Vec::new());
    for outcome in outcomes {
        match *outcome {
            Outcome::TwoHolders { span } => overlaps.push(span),
            Outcome::HandedOver { next, margin } => {
                nexts.push(next);
                margins.push(margin);
            }
            _ => {}
        }
    }
    let [overlap, next, margin] = [overlaps.iter().max(), nexts.iter().max(), margins.iter().min()]
        .map(|worst| time(*worst.unwrap_or(&0) as f64));
    let handed_over = if is_crash {
        format!("next holder within {next}")
    } else {
        format!("next holder within {next}, notice {margin}")
    };
    let count = |kind| outcomes.iter().filter(|outcome| **outcome == kind).count();
    let kinds = [
        (count(Outcome::NeverTold), "**two holders until the end of the run**".to_owned()),
        (overlaps.len(), format!("**two holders for up to {overlap}**")),
        (count(Outcome::Lost), "lost, no next holder".to_owned()),
        (nexts.len(), handed_over),
        (count(Outcome::Kept), "kept".to_owned()),
    ];
    let words = kinds.into_iter().filter_map(|(count, words)| match count {
        0 => None,
        _ if count == outcomes.len() => Some(words),
        _ => Some(format!("{words} ({count} of {})", outcomes.len())),
    });
    words.collect::<Vec<_>>().join("; ")
}
