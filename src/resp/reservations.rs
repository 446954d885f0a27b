//! The commands for reservations, and their replies. `docs/internals/protocol.md`, section 6, has the rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use redis::{ServerError, Value};

use super::answer::{Answer, ClaimPart, Expect, field, text_of};
use super::commands::{Commands, words};
use super::fencing::DRAW_BY_CLOCK;
use super::fixed_server::{FixedServer, has_replicas, never_followed, was_replica};
use super::look::Looking;
use super::memory_policy::MemoryPolicy;
use super::node_timeout::NodeTimeout;
use super::server::{Kind, Server};
use super::writer::Word;
use super::{refusal, rule, script};
use crate::base::error::{Error, Result, Status};
use crate::protocol::hold::EntryTerm;
use crate::protocol::{
    Claim, Entry, HolderId, Mode, Mutant, Mutation, Name, Names, Verdict, announced_by,
};
use crate::reservations::{
    ANCHOR, AgeSource, AssumedTerm, MasterTerm, Outcome, PAUSE_FIELD, REMOVE_FIELD, RESERVE,
    RESERVE_HASH, Replication, Unusable, VOUCHES_FOR, clock_key,
};

/// How often a connection with claims asks for `cluster-node-timeout`, at most.
const SETTING_EVERY: Duration = Duration::from_secs(1);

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
    /// `None` unless the URL has that parameter.
    fixed_server: Option<Arc<FixedServer>>,
    /// See [`Server::way`].
    way: Option<Box<str>>,
    node_timeout: Arc<NodeTimeout>,
    asked_setting: Option<Instant>,
    needs_run_id: Arc<AtomicBool>,
    /// The reply to [`ClaimPart::RunId`], until the end of its claim.
    run_id: Option<Box<str>>,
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
            Kind::Named if server.access.is_fixed => AgeSource::Uptime,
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
            fixed_server: server.access.is_fixed.then(|| server.access.fixed_server.clone()),
            way: server.way().map(Box::from),
            node_timeout: server.access.node_timeout.clone(),
            asked_setting: None,
            needs_run_id: server.access.needs_run_id.clone(),
            run_id: None,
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
                let info = info();
                let seconds = field(&info, "uptime_in_seconds").and_then(|n| n.parse::<u32>().ok());
                // The server subtracts whole seconds.
                let mut seconds = seconds.unwrap_or(0).saturating_sub(1);
                if let Some(fixed) = &self.fixed_server
                    && was_replica(&info)
                    && !self.term.mutation.is(Mutant::PromotionIgnored)
                {
                    fixed.warn_of_promotion();
                    // Its uptime does not say since when it is the master.
                    seconds = 0;
                }
                let replies = self.term.age_replies();
                replies.uptime = Duration::from_secs(seconds.into());
                replies.never_followed = never_followed(&info);
            }
            (ClaimPart::NodeTimeout, _) => self.node_timeout.read(reply),
            (ClaimPart::RunId, _) => {
                self.run_id = Some(hex_field(&info(), "run_id").unwrap_or_default().into());
            }
            (ClaimPart::Elections, _) => {
                self.term.age_replies().never_stood =
                    text_of(reply).is_some_and(|info| !info.contains("auth-req_sent"));
            }
            (ClaimPart::Anchor, _) => {
                self.term.age_replies().anchors.extend(reply.as_sequence().and_then(term_and_age));
            }
            (ClaimPart::Term, _) => {
                if let Some(verdict) = self.conclude(reply, now)? {
                    return Ok(Answer::Claimed(id, Ok(verdict)));
                }
            }
        }
        Ok(Answer::Nothing)
    }

    /// Takes the reply to `INFO replication`.
    fn conclude(&mut self, reply: &Value, now: Instant) -> Result<Option<Verdict>> {
        let (info, run_id) = (text_of(reply), self.run_id.take());
        if let Some(fixed) = &self.fixed_server
            && info.as_deref().is_some_and(has_replicas)
        {
            fixed.warn_of_replicas();
        }
        let id = match (&info, &run_id) {
            (None, _) => None,
            (Some(info), _) if hex_field(info, "master_replid").is_some() => {
                hex_field(info, "master_replid")
            }
            _ if self.term.mutation.is(Mutant::RunIdIgnored) => Some("1"),
            (_, Some(run_id)) => Some(&**run_id).filter(|id| !id.is_empty()),
            (_, None) => {
                self.needs_run_id.store(true, Ordering::Relaxed);
                return Ok(self.term.discard());
            }
        };
        let offset = info.as_ref().and_then(|info| field(info, "second_repl_offset"));
        let replication = id.map(|id| Replication { id, was_promoted: offset != Some("-1") });
        self.term.conclude(replication, now).map_err(|why| describe(why, reply))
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
        let common = &run.entry.master_key;
        let clock = support.way.as_ref().map(|way| clock_key(way, common, support.term.mutation));
        let keys = (clock.as_deref().unwrap_or(common), support.declares_all);
        self.reserve(expect(ClaimPart::Script), script, run, &assumed, keys);
        let in_cluster = matches!(support.term.source(), AgeSource::Node(_));
        if assumed.asks_age {
            let question: &[Word<'_>] = match support.term.source() {
                AgeSource::Node(_) => &["INFO", "server", "stats", "commandstats"].map(Word::from),
                // Before Redis 7, the command takes only one section.
                AgeSource::Uptime => &["INFO", "all"].map(Word::from),
                _ => &["INFO", "server"].map(Word::from),
            };
            self.push(expect(ClaimPart::Uptime), question);
            if let AgeSource::Node(anchors) = support.term.source() {
                self.push(expect(ClaimPart::Elections), &["CLUSTER".into(), "INFO".into()]);
                for key in anchors.iter().map(|slot| Names::master_key(Some(*slot))) {
                    let eval = ["EVAL", ANCHOR, "1", &key, &assumed.term].map(Word::from);
                    self.push(expect(ClaimPart::Anchor), &eval);
                }
            }
        }
        if in_cluster
            && support.asked_setting.is_none_or(|at| at + SETTING_EVERY <= now)
            && support.node_timeout.is_told()
        {
            support.asked_setting = Some(now);
            self.push(expect(ClaimPart::NodeTimeout), &NodeTimeout::QUESTION.map(Word::from));
        }
        if support.needs_run_id.load(Ordering::Relaxed) {
            self.push(expect(ClaimPart::RunId), &["INFO".into(), "server".into()]);
        }
        self.push(expect(ClaimPart::Term), &["INFO".into(), "replication".into()]);
    }

    fn reserve(
        &mut self,
        expect: Expect,
        [eval, script]: [&str; 2],
        run: &ClaimArguments<'_>,
        assumed: &AssumedTerm,
        (clock, declares_all): (&str, bool),
    ) {
        let ClaimArguments { names, entry, .. } = *run;
        let (mode, other) = match entry.mode {
            Mode::Shared if names.is_size() => ("size", Mode::Exclusive),
            Mode::Shared => ("shared", Mode::Exclusive),
            Mode::Exclusive => ("exclusive", Mode::Shared),
        };
        let claim = match run.claim {
            Claim::Early => "early",
            Claim::New => "new",
            Claim::Renewal => "renewal",
        };
        let id = entry.id.hex();
        let mut words: Vec<Word<'_>> = vec![
            eval.into(),
            script.into(),
            if declares_all { "5" } else { "1" }.into(),
            names.reservation_key(entry.mode).into(),
            names.reservation_key(other).into(),
            clock.into(),
            entry.master_key.as_str().into(),
            names.pause_key().into(),
            claim.into(),
            id[..].into(),
            run.pong.into(),
            mode.into(),
            in_millis(entry.life).into(),
            in_millis(run.pause).into(),
            assumed.term.as_str().into(),
            if assumed.is_sure { "sure" } else { "unsure" }.into(),
            assumed.proven_age.map_or("".into(), |age| (age.as_millis() as u64).into()),
            (assumed.vouched_age.as_millis() as u64).into(),
            in_millis(assumed.votes_last).into(),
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
        let (expect, term) =
            (Expect::Unreserved(entry.id), entry.removable_in(Mutation::default()));
        self.remove_field(expect, names, entry.mode, &entry.id.hex()[..], term);
    }

    /// Lets the lock have no pause in this term. The record has to outlast the pauses that have begun, which take `span`, and
    /// the votes from within them.
    pub(crate) fn end_pause(&mut self, names: &Names, term: &str, span: Duration) {
        let (key, record) = (names.pause_key(), format!("{term} returned"));
        self.push(
            Expect::BestEffort,
            words!["SET", key, &*record, "PX", in_millis(span + VOUCHES_FOR)],
        );
        self.remove_field(Expect::BestEffort, names, Mode::Exclusive, PAUSE_FIELD, None);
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

    /// Removes a reservation or a period. With `holder`, only one that names this id or term. The key then lives only as long as the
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
    /// Returns the number of questions. The last two are for the run id and the replication id.
    pub(crate) fn try_scripts(&mut self, names: &Names, declares_all: bool) -> usize {
        let master_key = Names::master_key(names.slot()).replace("portalock", "doctor:portalock");
        // The script would write this key without an expiry, and the connection may end before the removal below.
        self.push(Expect::BestEffort, words!["SET", master_key.as_str(), "1 0", "PX", "3600000"]);
        let (before, second) = (self.asked.len(), Duration::from_secs(1));
        let assumed = AssumedTerm {
            term: "1".to_owned(),
            is_sure: true,
            proven_age: Some(second),
            asks_age: false,
            vouched_age: Duration::ZERO,
            votes_last: Duration::ZERO,
        };
        let readers = [1, 2].map(|id| Entry {
            id: HolderId(id),
            mode: Mode::Shared,
            life: second,
            needed: second,
            master_key: master_key.clone(),
            term: EntryTerm::None,
        });
        for entry in &readers {
            let (claim, pause) = (Claim::Early, Duration::ZERO);
            let run = ClaimArguments { names, entry, claim, pong: b"", pause };
            self.reserve(
                Expect::Question,
                ["EVAL", RESERVE],
                &run,
                &assumed,
                (&master_key, declares_all),
            );
        }
        readers.iter().for_each(|entry| self.remove_entry(Expect::Question, names, entry));
        let counter = names.fence_key().to_string();
        self.question(&["EVAL", DRAW_BY_CLOCK, "1", &counter, "1"]);
        self.question(&["PEXPIRE", &counter, "0"]);
        self.question(&["PEXPIRE", &master_key, "0"]);
        self.question(&["INFO", "server"]);
        self.question(&["INFO", "replication"]);
        self.asked.len() - before
    }
}

/// Reads the reply of [`RESERVE`]. The time is the longest that the holders announce whose entries it has visited.
fn outcome(reply: &Value) -> Option<(Outcome, Option<Duration>)> {
    let [result, master @ .., wait, Value::Int(announcement)] = reply.as_sequence()? else {
        return None;
    };
    let result = text_of(result)?;
    let verdict = match result.as_str() {
        "kept" => Verdict::Kept,
        "taken" => Verdict::Taken,
        "gone" => Verdict::Gone,
        "crowded" => Verdict::Skipped,
        "too-new" | "unvouched" => Verdict::TooNew(millis(wait)?),
        "no-term" | "unproven" => Verdict::Void,
        _ => return None,
    };
    let (term, age) = term_and_age(master)?;
    let announced = u128::try_from(*announcement).ok().and_then(announced_by);
    Some((Outcome { verdict, term, age, is_unvouched: result == "unvouched" }, announced))
}

fn term_and_age(values: &[Value]) -> Option<(String, Duration)> {
    let [term, age] = values else { return None };
    Some((text_of(term)?, millis(age)?))
}

fn millis(value: &Value) -> Option<Duration> {
    let Value::Int(number) = *value else { return None };
    u64::try_from(number).ok().map(Duration::from_millis)
}

fn in_millis(span: Duration) -> u64 {
    span.as_nanos().div_ceil(1_000_000) as u64
}

fn hex_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    field(info, name).filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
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
        _ => (Status::Unsupported, "INFO has neither master_replid nor run_id".to_owned()),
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
        _ => (is_of_hash && refusal::is_forbidden(error)).then_some(Sending::ByText),
    }
}
