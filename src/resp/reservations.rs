//! The commands for reservations, and their replies. `docs/internals/protocol.md`, section 6, has the rules.

use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::{ServerError, Value};

use super::answer::{Answer, ClaimPart, Expect, field, text_of};
use super::commands::{Commands, words};
use super::fencing::DRAW_BY_CLOCK;
use super::look::Looking;
use super::memory_policy::MemoryPolicy;
use super::server::{Kind, Server};
use super::writer::Word;
use super::{refusal, rule, script};
use crate::base::error::{Error, Result, Status};
use crate::protocol::{Claim, Entry, HolderId, Mode, Name, Names, Verdict, announced_by};
use crate::reservations::{
    ANCHOR, AgeSource, AssumedTerm, MasterTerm, Outcome, REMOVE_FIELD, RESERVE, RESERVE_HASH,
    Replication, Unusable,
};

/// What a connection has learned about reservations at its server.
#[derive(Debug)]
pub(crate) struct Support {
    script: Sending,
    /// A cluster refuses a command with several keys if they are in different slots, as with a URL for one node, or while
    /// their slot is being moved. It lets a script use them nevertheless.
    declares_all: bool,
    pub(crate) looking: Looking,
    pub(crate) term: Box<MasterTerm>,
    memory_policy: Arc<MemoryPolicy>,
    has_asked_policy: bool,
}

/// How the next claim names [`RESERVE`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Sending {
    /// By its text, which the server then keeps.
    #[default]
    First,
    ByHash,
    /// By its text, because the user may not run `EVALSHA`.
    ByText,
}

impl Support {
    pub(super) fn new(server: &Server) -> Self {
        let source = match &server.kind {
            Kind::Named => AgeSource::Nothing,
            Kind::Master(_) => AgeSource::Sentinels(None),
            Kind::Node(_, anchors) => AgeSource::Node(anchors.clone()),
        };
        Self {
            script: Sending::default(),
            declares_all: true,
            looking: Looking::default(),
            term: Box::new(MasterTerm::new(source)),
            memory_policy: server.access.memory_policy.clone(),
            has_asked_policy: false,
        }
    }

    /// Learns from any reply. Returns the answer if it is to a part of a claim. Only a holder goes on after a refusal.
    pub(super) fn read(
        &mut self,
        expect: Expect,
        reply: &Value,
        now: Instant,
    ) -> Option<Result<Answer>> {
        match (expect, reply) {
            (Expect::Claimed { id, is_renewal, part }, _) => {
                Some(match self.claimed(id, part, reply, now) {
                    Err(why) if is_renewal => Ok(Answer::Claimed(id, Err(Box::new(why)))),
                    answer => answer,
                })
            }
            (Expect::MemoryPolicy, _) => {
                self.memory_policy.read(&text_of(reply).unwrap_or_default());
                None
            }
            _ => None,
        }
    }

    fn claimed(
        &mut self,
        id: HolderId,
        part: ClaimPart,
        reply: &Value,
        now: Instant,
    ) -> Result<Answer> {
        let info = || text_of(reply).unwrap_or_default();
        match (part, reply) {
            (ClaimPart::Script, Value::ServerError(error)) => {
                return Ok(Answer::Claimed(id, Ok(self.refused(error)?)));
            }
            (ClaimPart::Script, _) => {
                let strange = || {
                    Error::new(Status::Unsupported, "the server has changed the reply of a script")
                };
                let (outcome, announced) = outcome(reply).ok_or_else(strange)?;
                self.term.script_returned(outcome);
                return Ok(announced.map_or(Answer::Nothing, Answer::Met));
            }
            (ClaimPart::Uptime, _) => {
                let seconds =
                    field(&info(), "uptime_in_seconds").and_then(|n| n.parse::<u32>().ok());
                // The server subtracts whole seconds.
                let seconds = seconds.unwrap_or(0).saturating_sub(1);
                self.term.age_replies().uptime = Duration::from_secs(seconds.into());
            }
            (ClaimPart::Elections, _) => {
                self.term.age_replies().never_stood =
                    text_of(reply).is_some_and(|info| !info.contains("auth-req_sent"));
            }
            (ClaimPart::Anchor, _) => {
                self.term.age_replies().anchors.extend(reply.as_sequence().and_then(term_and_age));
            }
            (ClaimPart::Term, _) => {
                let verdict = self.term.conclude(replication(&info()), now);
                if let Some(verdict) = verdict.map_err(|why| describe(why, reply))? {
                    return Ok(Answer::Claimed(id, Ok(verdict)));
                }
            }
        }
        Ok(Answer::Nothing)
    }

    fn refused(&mut self, error: &ServerError) -> Result<Verdict> {
        if let Some(sending) = other_sending(error) {
            self.script = sending;
            return Ok(Verdict::Void);
        }
        if matches!(error.code(), "CROSSSLOT" | "TRYAGAIN")
            && !refusal::details(error).contains(" @")
        {
            self.declares_all = false;
            return Ok(Verdict::Void);
        }
        let in_cluster = matches!(self.term.source(), AgeSource::Node(_));
        let keys = rule::in_topology(rule::HOLD_KEYS, in_cluster);
        Err(script::failure("the reservation", error, keys, in_cluster))
    }
}

/// One claim.
pub(crate) struct ClaimArguments<'a> {
    pub(crate) names: &'a Names,
    pub(crate) entry: &'a Entry,
    pub(crate) claim: Claim,
    /// What observers learn of the holder while it is away.
    pub(crate) pong: &'a [u8],
    /// For how long a new master must not make the entry.
    pub(crate) pause: Duration,
}

impl Commands {
    /// Asks whether the server evicts keys, unless the client knows that. It goes before the first entry.
    pub(crate) fn ask_memory_policy(&mut self, support: &mut Support) {
        if !std::mem::replace(&mut support.has_asked_policy, true)
            && !support.memory_policy.is_known()
        {
            self.push(Expect::MemoryPolicy, &["INFO".into(), "memory".into()]);
        }
    }

    /// Sends a claim.
    pub(crate) fn claim(&mut self, support: &mut Support, run: &ClaimArguments<'_>, now: Instant) {
        let script = match support.script {
            Sending::ByHash => ["EVALSHA", RESERVE_HASH.as_str()],
            Sending::First | Sending::ByText => ["EVAL", RESERVE],
        };
        if support.script == Sending::First {
            support.script = Sending::ByHash;
        }
        let (id, is_renewal) = (run.entry.id, run.claim == Claim::Renewal);
        let expect = |part| Expect::Claimed { id, is_renewal, part };
        let assumed = support.term.assume(now);
        self.need_master = true;
        self.reserve(expect(ClaimPart::Script), script, run, &assumed, support.declares_all);
        if assumed.asks_age {
            self.push(expect(ClaimPart::Uptime), &["INFO".into(), "server".into()]);
            if let AgeSource::Node(anchors) = support.term.source() {
                self.push(expect(ClaimPart::Elections), &["CLUSTER".into(), "INFO".into()]);
                for key in anchors.iter().map(|slot| Names::master_key(Some(*slot))) {
                    let eval = ["EVAL", ANCHOR, "1", &key, &assumed.term].map(Word::from);
                    self.push(expect(ClaimPart::Anchor), &eval);
                }
            }
        }
        self.push(expect(ClaimPart::Term), &["INFO".into(), "replication".into()]);
    }

    fn reserve(
        &mut self,
        expect: Expect,
        [eval, script]: [&str; 2],
        run: &ClaimArguments<'_>,
        assumed: &AssumedTerm,
        declares_all: bool,
    ) {
        let ClaimArguments { names, entry, .. } = *run;
        let (mode, other) = match entry.mode {
            Mode::Shared => ("shared", Mode::Exclusive),
            Mode::Exclusive => ("exclusive", Mode::Shared),
        };
        let claim = match run.claim {
            Claim::Early => "early",
            Claim::New => "new",
            Claim::Renewal => "renewal",
        };
        // Clients that do not know of epochs would start the pause again and again in a common key.
        let epoch_key = (assumed.epoch > 0).then(|| format!("sentinel:{}", entry.master_key));
        let (id, millis) =
            (entry.id.hex(), |span: Duration| span.as_nanos().div_ceil(1_000_000) as u64);
        let mut words: Vec<Word<'_>> = vec![
            eval.into(),
            script.into(),
            if declares_all { "3" } else { "1" }.into(),
            names.reservation_key(entry.mode).into(),
            names.reservation_key(other).into(),
            epoch_key.as_deref().unwrap_or(&entry.master_key).into(),
            claim.into(),
            id[..].into(),
            run.pong.into(),
            mode.into(),
            millis(entry.life).into(),
            millis(run.pause).into(),
            assumed.term.as_str().into(),
            if assumed.is_sure { "sure" } else { "unsure" }.into(),
            (assumed.proven_age.as_millis() as u64).into(),
        ];
        if run.claim == Claim::Early {
            let count = if names.slot().is_some() { "shardnumsub" } else { "numsub" };
            let channels = [names.channel().into(), names.mode_channel(Mode::Shared), names.line()];
            words.extend(
                [count.into()].into_iter().chain(channels).map(|name: Name| Word::from(name)),
            );
        }
        self.push(expect, &words);
    }

    /// Removes an entry.
    pub(crate) fn unreserve(&mut self, names: &Names, entry: &Entry) {
        self.remove_entry(Expect::Unreserved(entry.id), names, entry);
    }

    /// Does the same if nobody knows whether a period is beside the entry, whose key its renewals have prolonged.
    pub(crate) fn unreserve_orphan(&mut self, names: &Names, entry: &Entry) {
        self.remove_field(
            Expect::Unreserved(entry.id),
            names,
            entry.mode,
            &entry.id.hex()[..],
            None,
        );
    }

    fn remove_entry(&mut self, expect: Expect, names: &Names, entry: &Entry) {
        let (mode, id) = (entry.mode, entry.id.hex());
        match mode {
            Mode::Exclusive => {
                self.push(expect, words!["HDEL", names.reservation_key(mode), &id[..]]);
            }
            Mode::Shared => self.remove_field(expect, names, mode, &id[..], None),
        }
    }

    /// Removes a reservation or a period. With `holder`, only one that names this id. The key then lives only as long as the
    /// other entries.
    pub(super) fn remove_field<'a>(
        &mut self,
        expect: Expect,
        names: &'a Names,
        mode: Mode,
        field: impl Into<Word<'a>>,
        holder: Option<&'a str>,
    ) {
        let (key, field) = (names.reservation_key(mode), field.into());
        match holder {
            Some(holder) => {
                self.push(expect, words!["EVAL", REMOVE_FIELD, "1", key, field, holder])
            }
            None => self.push(expect, words!["EVAL", REMOVE_FIELD, "1", key, field]),
        }
    }

    /// Runs the scripts of `reconnect` and `fencing_clock` as questions, for a lock that nobody uses. They leave no key.
    /// Returns the number of questions. The last one is for the replication id.
    pub(crate) fn try_scripts(&mut self, names: &Names, declares_all: bool) -> usize {
        let (before, second) = (self.asked.len(), Duration::from_secs(1));
        let master_key = Names::master_key(names.slot()).replace("portalock", "doctor:portalock");
        let assumed = AssumedTerm {
            term: "1".to_owned(),
            is_sure: true,
            proven_age: second,
            asks_age: false,
            epoch: 0,
        };
        let readers = [1, 2].map(|id| Entry {
            id: HolderId(id),
            mode: Mode::Shared,
            life: second,
            needed: second,
            master_key: master_key.clone(),
        });
        for entry in &readers {
            let (claim, pause) = (Claim::Early, Duration::ZERO);
            let run = ClaimArguments { names, entry, claim, pong: b"", pause };
            self.reserve(Expect::Question, ["EVAL", RESERVE], &run, &assumed, declares_all);
        }
        readers.iter().for_each(|entry| self.remove_entry(Expect::Question, names, entry));
        let counter = names.fence_key().to_string();
        self.question(&["EVAL", DRAW_BY_CLOCK, "1", &counter, "1"]);
        self.question(&["PEXPIRE", &counter, "0"]);
        self.question(&["PEXPIRE", &master_key, "0"]);
        self.question(&["INFO", "replication"]);
        self.asked.len() - before
    }
}

/// Reads the reply of [`RESERVE`]. The time is the longest that the holders announce whose entries it has visited.
fn outcome(reply: &Value) -> Option<(Outcome, Option<Duration>)> {
    let [result, master @ .., wait, Value::Int(announcement)] = reply.as_sequence()? else {
        return None;
    };
    let verdict = match text_of(result)?.as_str() {
        "kept" => Verdict::Kept,
        "taken" => Verdict::Taken,
        "gone" => Verdict::Gone,
        "crowded" => Verdict::Skipped,
        "too-new" => Verdict::TooNew(millis(wait)?),
        "no-term" => Verdict::Void,
        _ => return None,
    };
    let (term, age) = term_and_age(master)?;
    let announced = u128::try_from(*announcement).ok().and_then(announced_by);
    Some((Outcome { verdict, term, age }, announced))
}

fn term_and_age(values: &[Value]) -> Option<(String, Duration)> {
    let [term, age] = values else { return None };
    Some((text_of(term)?, millis(age)?))
}

fn millis(value: &Value) -> Option<Duration> {
    let Value::Int(number) = *value else { return None };
    u64::try_from(number).ok().map(Duration::from_millis)
}

fn replication(info: &str) -> Option<Replication<'_>> {
    let is_hex = |id: &&str| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = field(info, "master_replid").filter(is_hex)?;
    Some(Replication { id, was_promoted: field(info, "second_repl_offset") != Some("-1") })
}

/// `info` is the reply to `INFO replication`.
fn describe(why: Unusable, info: &Value) -> Error {
    match why {
        Unusable::NoReplicationId => without_replication_id(info),
        Unusable::Unsteady => Error::new(
            Status::Unsupported,
            "each reply has another replication id, and reconnect needs one server behind a connection",
        ),
        Unusable::NoQuorum => Error::new(
            Status::Unreachable,
            "too few sentinels have named this master in the last seconds",
        ),
    }
}

fn without_replication_id(info: &Value) -> Error {
    let (status, why) = match info {
        Value::ServerError(error) => {
            let status = refusal::status_of(error.code(), refusal::details(error));
            let rule = if status == Status::Denied { " (missing rule: +info)" } else { "" };
            (status, format!("{}{rule}", refusal::shown(error)))
        }
        _ => (Status::Unsupported, "INFO replication has no master_replid".to_owned()),
    };
    Error::new(
        status,
        format!("the server does not tell its replication id, which reconnect needs: {why}"),
    )
}

/// How to send the script from now on, if the server refuses its hash.
fn other_sending(error: &ServerError) -> Option<Sending> {
    let is_of_hash = refusal::details(error).to_ascii_lowercase().contains("'evalsha'");
    match error.code() {
        "NOSCRIPT" => Some(Sending::First),
        _ => (is_of_hash && is_forbidden(error)).then_some(Sending::ByText),
    }
}

/// Whether the server will never answer this command to this user.
pub(super) fn is_forbidden(error: &ServerError) -> bool {
    let status = refusal::status_of(error.code(), refusal::details(error));
    matches!(status, Status::Denied | Status::Unsupported)
}
