//! The work of the server.
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use super::{Bench, OURS, all_locks};
use crate::process::Worker;

type Counts = BTreeMap<String, u64>;

/// Returns the commands between two counts, divided by `share`. Commands with a result below 0.02
/// do not belong to the measured work, and are left out.
fn between(before: &Counts, after: &Counts, share: f64) -> Vec<(String, f64)> {
    let rise = |(name, calls): (&String, &u64)| {
        let each = calls.saturating_sub(*before.get(name).unwrap_or(&0)) as f64 / share;
        (each >= 0.02).then(|| (name.to_uppercase(), each))
    };
    after.iter().filter_map(rise).collect()
}

fn in_words(parts: &[(String, f64)]) -> String {
    let one = |(name, each): &(String, f64)| format!("{each:.0} {name}");
    parts.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn total(parts: &[(String, f64)]) -> f64 {
    parts.iter().map(|(_, each)| each).sum()
}

impl Bench {
    /// Measures the commands per pair. It compares a short run with a long one, so the commands
    /// that a process sends once are left out. Commands inside scripts count, too.
    pub fn commands_of_pairs(&mut self) {
        self.report.table_of_details("lock");
        let counts_for = |who: &str, count: usize| {
            let before = self.server.command_counts();
            let mut worker = Worker::start(who, "pair", &self.server.url, "commands", count, 0);
            worker.json::<Vec<Vec<u64>>>();
            drop(worker);
            // The last commands may still be on their way.
            sleep(Duration::from_millis(100));
            let mut after = self.server.command_counts();
            for (name, calls) in &mut after {
                *calls -= before.get(name).unwrap_or(&0);
            }
            // The PINGs are only there for the round trip times. No lock sends any.
            after.remove("ping");
            after
        };
        for who in all_locks() {
            let more = if who == "portalocker" { 10 } else { 50 };
            let (few, many) = (counts_for(who, 5), counts_for(who, 5 + more));
            let parts = between(&few, &many, more as f64);
            self.report.cell(who, "commands a pair", format!("{:.1}", total(&parts)));
            self.report.cell(who, "which", in_words(&parts));
            if who == OURS {
                self.report.target("at most 6 commands a pair", total(&parts) <= 6.0);
            }
        }
    }
}
