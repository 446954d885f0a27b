//! The same pair through the C interface, the Go package, the gem and the command.
use super::pairs::C_WITHOUT_PINGS;
use super::{Bench, time};
use crate::process::{GO_FUNCTION, RUBY_BLOCK, installed};
use crate::work::now;

const ADDED: &str = "added to a pair";
const RATE: &str = "locks a second";

/// Returns how many pairs with these times in nanoseconds fit into a second, to two digits. It uses
/// their mean, because the slow pairs count too.
fn rate(pairs: &[u64]) -> String {
    let rate = 1e9 * pairs.len() as f64 / pairs.iter().sum::<u64>() as f64;
    let step = 10_f64.powi(rate.log10() as i32 - 1);
    format!("{:.0}", (rate / step).round() * step)
}

impl Bench {
    /// All run on the processor of the server. Then the time that they need does not depend on how
    /// fast another processor wakes.
    pub fn languages(&mut self) {
        let all = ["C", "Go", GO_FUNCTION, "Ruby", RUBY_BLOCK];
        let mut samples = self.pairs_on_one_core(&[&all[..], &[C_WITHOUT_PINGS]].concat());
        self.report.table("language");
        // The page has the time of a pair in the section `pairs`, where two processors share the
        // work.
        self.report.details(&["C", "pair", "p99"]);
        for who in [C_WITHOUT_PINGS, "Go", GO_FUNCTION, "Ruby", RUBY_BLOCK] {
            self.report.cell(who, RATE, rate(&samples[who].pairs));
        }
        let [c, go, function, ruby, block] =
            all.map(|who| self.times(who, "pair", &mut samples.get_mut(who).unwrap().pairs)[0]);
        for (who, pair) in
            [("Go", go), (GO_FUNCTION, function), ("Ruby", ruby), (RUBY_BLOCK, block)]
        {
            self.report.cell(who, ADDED, time((pair - c).max(0.0)));
        }
        self.report.target("Go takes at most 1.15 times as long as C", go <= 1.15 * c);
        self.report.target("Ruby takes at most 1.5 times as long as C", ruby <= 1.5 * c);
    }

    pub fn runs(&mut self) {
        let mut command = installed("portalock");
        command.args(["--url", &self.server.url, "run", "run", "--", "true"]);
        let run = |_| {
            let begin = now();
            assert!(command.status().unwrap().success(), "{command:?}");
            now() - begin
        };
        let mut spans: Vec<_> = (0..self.pick(100, 3)).map(run).collect();
        let row = "shell: all of `portalock run NAME -- true`";
        let [median, _] = self.times(row, "pair", &mut spans);
        self.report.cell(row, RATE, rate(&spans));
        self.report.cell(row, ADDED, time(median));
    }
}
