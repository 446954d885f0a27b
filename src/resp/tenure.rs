//! What one connection knows of its master's term, and of the age of that term.
//!
//! The term is the replication id, and with sentinels also their epoch. A script may not ask for it. So a claim goes by the
//! term that was right last time, and counts only if the `INFO` behind it shows the same. Its age runs from the first claim,
//! unless the topology proves more.

use std::time::{Duration, Instant};

use super::ballot::Mandate;
use crate::protocol::{Mutant, Mutation, Verdict};

/// For how long after an `INFO` a claim may replace the term in the master's key. An idle connection must not start the
/// pause again with a term that is long over.
const SURE_FOR: Duration = Duration::from_secs(1);

const MOST_CHANGES: u8 = 4;

/// What can prove that a term is older than its first claim.
#[derive(Debug)]
pub(super) enum Witness {
    /// At a plain address, the server may have run for long before the address led to it.
    Nobody,
    /// The sentinels say since when they name the master at this location. Its uptime shows a restart since then.
    Sentinels(String),
    /// A node that was never promoted has been a master since its start. For any other, the master's keys in these slots
    /// keep the time, also while other slots come and go.
    Node(Vec<u16>),
}

/// What a claim tells the script.
pub(super) struct Belief {
    /// Empty if it is not known.
    pub(super) term: String,
    pub(super) is_sure: bool,
    pub(super) proven: Duration,
    /// Whether the questions for the [`Witness`] have to follow the claim.
    pub(super) asks: bool,
    /// The epoch that the claim goes by.
    pub(super) epoch: u64,
}

/// What a script has returned.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) verdict: Verdict,
    pub(super) term: String,
    pub(super) age: Duration,
    /// The longest time that the holders announce whose entries it has visited.
    pub(super) announced: Option<Duration>,
}

/// The answers to the questions for the [`Witness`].
#[derive(Debug, Default)]
pub(super) struct Testimony {
    pub(super) uptime: Duration,
    /// Whether the node is known never to have stood for election.
    pub(super) never_stood: bool,
    pub(super) anchors: Vec<(String, Duration)>,
}

/// The questions for the [`Witness`]. One claim takes them along, however many locks share the connection.
#[derive(Debug, PartialEq, Eq)]
enum Inquiry {
    None,
    Due,
    Sent,
}

#[derive(Debug)]
struct Known {
    replication_id: String,
    at: Instant,
    /// The age that the testimony has shown, and when.
    proof: Option<(Duration, Instant)>,
}

#[derive(Debug)]
pub(super) struct Tenure {
    pub(super) witness: Witness,
    known: Option<Known>,
    inquiry: Inquiry,
    /// How many replies in a row have had a new replication id.
    changes: u8,
    pub(super) testimony: Option<Testimony>,
    pub(super) mutation: Mutation,
}

impl Tenure {
    pub(super) fn new(witness: Witness) -> Self {
        let mutation = Mutation::default();
        Self { witness, known: None, inquiry: Inquiry::None, changes: 0, testimony: None, mutation }
    }

    pub(super) fn belief(&mut self, mandate: Option<Mandate>, now: Instant) -> Belief {
        let epoch = self.epoch(mandate);
        // Without a mandate the epoch is not known.
        let has_epoch = mandate.is_some() || !matches!(self.witness, Witness::Sentinels(_));
        let known = self.known.as_ref().filter(|_| has_epoch);
        let is_sure = known.is_some_and(|known| now < known.at + SURE_FOR);
        let asks = is_sure && self.inquiry == Inquiry::Due;
        if asks {
            self.inquiry = Inquiry::Sent;
        }
        Belief {
            term: known.map(|known| term(&known.replication_id, epoch)).unwrap_or_default(),
            is_sure,
            proven: self.proven(mandate, now).unwrap_or_default(),
            asks,
            epoch,
        }
    }

    fn epoch(&self, mandate: Option<Mandate>) -> u64 {
        mandate.filter(|_| !self.mutation.is(Mutant::TermWithoutEpoch)).map_or(0, |its| its.epoch)
    }

    /// The age that the witness proves. `None` if it has not been asked.
    fn proven(&self, mandate: Option<Mandate>, now: Instant) -> Option<Duration> {
        if matches!(self.witness, Witness::Nobody) && !self.mutation.is(Mutant::UptimeIsAge) {
            return Some(Duration::ZERO);
        }
        let (age, at) = self.known.as_ref()?.proof?;
        let age = age + now.saturating_duration_since(at);
        Some(mandate.map_or(age, |mandate| match self.mutation.is(Mutant::RestartKeepsAge) {
            false => age.min(mandate.age),
            true => mandate.age,
        }))
    }

    /// Reads the reply to `INFO replication`, which ends the testimony. Returns `false` if it has no replication id.
    pub(super) fn observe(&mut self, info: &str, now: Instant) -> bool {
        let testimony = self.testimony.take();
        if testimony.is_some() {
            self.inquiry = Inquiry::None;
        }
        let Some(id) = field(info, "master_replid").filter(|id| is_hex(id)) else { return false };
        let earlier = self.known.take().filter(|known| known.replication_id == id);
        self.changes = if earlier.is_some() { 0 } else { self.changes.saturating_add(1) };
        let shown = testimony.map(|testimony| match self.witness {
            Witness::Node(_) => {
                // Redis forgets a promotion if the replica had never synchronised. The election stays on record.
                let never_stood =
                    testimony.never_stood || self.mutation.is(Mutant::ElectionForgotten);
                let is_first = never_stood && field(info, "second_repl_offset") == Some("-1");
                let anchors = testimony.anchors.iter().filter(|(term, _)| term == id);
                let ages = anchors.map(|(_, age)| *age).chain(is_first.then_some(testimony.uptime));
                ages.max().unwrap_or_default()
            }
            _ => testimony.uptime,
        });
        let proof = shown.map(|age| (age, now)).or(earlier.and_then(|known| known.proof));
        self.known = Some(Known { replication_id: id.to_owned(), at: now, proof });
        true
    }

    /// Whether the replies come from changing servers, so that no claim can go by the right term.
    pub(super) fn is_unsteady(&self) -> bool {
        self.changes > MOST_CHANGES
    }

    /// What the result of a script is worth, after the [`observe`](Self::observe) behind it.
    pub(super) fn judge(
        &mut self,
        outcome: &Outcome,
        mandate: Option<Mandate>,
        now: Instant,
    ) -> Verdict {
        let present =
            self.known.as_ref().map(|known| term(&known.replication_id, self.epoch(mandate)));
        let is_unchecked = self.mutation.is(Mutant::TermUnchecked) && !outcome.term.is_empty();
        let proven = self.proven(mandate, now);
        let verdict = match (outcome.verdict, proven) {
            _ if present.as_ref() != Some(&outcome.term) && !is_unchecked => Verdict::Void,
            (Verdict::TooNew(wait), Some(proven)) => {
                match wait.checked_sub(proven.saturating_sub(outcome.age)) {
                    Some(wait) => Verdict::TooNew(wait),
                    None => Verdict::Void,
                }
            }
            (Verdict::TooNew(_), None) => Verdict::Void,
            (verdict, _) => verdict,
        };
        if verdict == Verdict::Void && proven.is_none() && self.inquiry == Inquiry::None {
            self.inquiry = Inquiry::Due;
        }
        verdict
    }
}

/// Before the first failover it is the replication id alone, as for a client without sentinels.
fn term(replication_id: &str, epoch: u64) -> String {
    if epoch == 0 { replication_id.to_owned() } else { format!("{replication_id}{epoch:016x}") }
}

fn is_hex(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The value of a field in the reply to `INFO`.
pub(super) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}
