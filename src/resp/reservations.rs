//! The commands for reservations, and their replies. `docs/internals/protocol.md`, section 6, has the rules.

use std::sync::Arc;
use std::time::{Duration, Instant};

use once_cell::sync::Lazy;
use redis::{Script, ServerError, Value};

use super::answer::{Answer, ClaimPart, Expect, text_of};
use super::ballot::Mandate;
use super::commands::{Commands, words};
use super::fencing::DRAW_BY_CLOCK;
use super::office::Office;
use super::script::{self, lua};
use super::server::{Kind, Server};
use super::tenure::{Belief, Outcome, Tenure, Witness, field};
use super::writer::Word;
use super::{refusal, rule};
use crate::base::error::{Error, Result, Status};
use crate::protocol::{Claim, Entry, HolderId, Mode, Mutation, Name, Names, Verdict, announced_by};

pub(crate) const RESERVE: &str = lua!(named_errors, "term.lua", "reserve.lua");
pub(crate) const REMOVE_FIELD: &str = lua!("remove_field.lua");
pub(super) const ANCHOR: &str = lua!(named_errors, "term.lua", "anchor.lua");

/// The name by which a server knows [`RESERVE`].
pub(crate) static RESERVE_HASH: Lazy<String> =
    Lazy::new(|| Script::new(RESERVE).get_hash().to_owned());

/// How long a connection does not look for reservations after the server has refused the command.
const BLIND_FOR: Duration = Duration::from_secs(60);

/// What a connection has learned about reservations at its server.
#[derive(Debug)]
pub(crate) struct Support {
    script: Sending,
    /// A cluster refuses a command with several keys if they are in different slots, as with a URL for one node, or while
    /// their slot is being moved. It lets a script use them nevertheless.
    declares_all: bool,
    blind_until: Option<Instant>,
    pub(crate) office: Arc<Office>,
    tenure: Box<Tenure>,
    /// The result of a script, until the last part of its claim is answered.
    outcome: Option<Box<Outcome>>,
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
        let witness = match &server.kind {
            Kind::Named => Witness::Nobody,
            Kind::Master(_) => Witness::Sentinels(server.location.to_string()),
            Kind::Node(_, anchors) => Witness::Node(anchors.clone()),
        };
        Self {
            script: Sending::default(),
            declares_all: true,
            blind_until: None,
            office: server.access.office.clone(),
            tenure: Box::new(Tenure::new(witness)),
            outcome: None,
        }
    }

    pub(crate) fn mutate(&mut self, mutation: Mutation) {
        self.tenure.mutation = mutation;
    }

    /// Whether a look is worth sending.
    pub(crate) fn may_look(&self, now: Instant) -> bool {
        self.blind_until.is_none_or(|until| until <= now)
    }

    fn mandate(&self, now: Instant) -> Option<Mandate> {
        let Witness::Sentinels(master) = &self.tenure.witness else { return None };
        self.office.ballot().mandate(master, now)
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
                Some(match self.claimed(part, reply, now) {
                    Ok(None) => {
                        let met = self.outcome.as_mut().and_then(|its| its.announced.take());
                        Ok(met.map_or(Answer::Nothing, Answer::Met))
                    }
                    Ok(Some(verdict)) => Ok(Answer::Claimed(id, Ok(verdict))),
                    Err(why) if is_renewal => Ok(Answer::Claimed(id, Err(Box::new(why)))),
                    Err(why) => Err(why),
                })
            }
            (Expect::Looked, Value::ServerError(error)) if is_forbidden(error) => {
                let answer = refusal::shown(error);
                log::debug!(answer = answer.as_str(); "this client cannot see reservations");
                // Other locks of the connection may have other rights.
                if !rule::is_about_names(&answer) && error.code() != "MOVED" {
                    self.blind_until = Some(now + BLIND_FOR);
                }
                None
            }
            _ => None,
        }
    }

    fn claimed(&mut self, part: ClaimPart, reply: &Value, now: Instant) -> Result<Option<Verdict>> {
        let testimony = &mut self.tenure.testimony;
        match (part, reply) {
            (ClaimPart::Script, Value::ServerError(error)) => return self.refused(error).map(Some),
            (ClaimPart::Script, _) => {
                let strange = || {
                    Error::new(Status::Unsupported, "the server has changed the reply of a script")
                };
                self.outcome = Some(Box::new(outcome(reply).ok_or_else(strange)?));
            }
            (ClaimPart::Uptime, _) => {
                let seconds = text_of(reply)
                    .and_then(|info| field(&info, "uptime_in_seconds")?.parse::<u32>().ok());
                // The server subtracts whole seconds.
                let seconds = seconds.unwrap_or(0).saturating_sub(1);
                testimony.get_or_insert_default().uptime = Duration::from_secs(seconds.into());
            }
            (ClaimPart::Elections, _) => {
                testimony.get_or_insert_default().never_stood =
                    text_of(reply).is_some_and(|info| !info.contains("auth-req_sent"));
            }
            (ClaimPart::Anchor, _) => {
                testimony
                    .get_or_insert_default()
                    .anchors
                    .extend(reply.as_sequence().and_then(term_and_age));
            }
            (ClaimPart::Term, _) => return self.conclude(reply, now),
        }
        Ok(None)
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
        let in_cluster = matches!(self.tenure.witness, Witness::Node(_));
        let keys = rule::in_topology(rule::HOLD_KEYS, in_cluster);
        Err(script::failure("the reservation", error, keys, in_cluster))
    }

    /// Reads the last reply to a claim.
    fn conclude(&mut self, info: &Value, now: Instant) -> Result<Option<Verdict>> {
        let has_id = self.tenure.observe(&text_of(info).unwrap_or_default(), now);
        let Some(outcome) = self.outcome.take() else { return Ok(None) };
        if !has_id {
            return Err(without_replication_id(info));
        }
        if self.tenure.is_unsteady() {
            let text = "each reply has another replication id, and reconnect needs one server behind a connection";
            return Err(Error::new(Status::Unsupported, text));
        }
        let mandate = self.mandate(now);
        if mandate.is_none() && matches!(self.tenure.witness, Witness::Sentinels(_)) {
            let text = "too few sentinels have named this master in the last seconds";
            return Err(Error::new(Status::Unreachable, text));
        }
        Ok(Some(self.tenure.judge(&outcome, mandate, now)))
    }
}

/// One run of [`RESERVE`].
struct Run<'a> {
    names: &'a Names,
    entry: &'a Entry,
    claim: Claim,
    pong: &'a [u8],
    pause: Duration,
    belief: &'a Belief,
    declares_all: bool,
}

impl Commands {
    /// Sends a claim. `pong` is what observers learn of the holder while it is away.
    pub(crate) fn claim(
        &mut self,
        support: &mut Support,
        names: &Names,
        (entry, claim): (&Entry, Claim),
        (pong, now): (&[u8], Instant),
    ) {
        let script = match support.script {
            Sending::ByHash => ["EVALSHA", RESERVE_HASH.as_str()],
            Sending::First | Sending::ByText => ["EVAL", RESERVE],
        };
        if support.script == Sending::First {
            support.script = Sending::ByHash;
        }
        let expect =
            |part| Expect::Claimed { id: entry.id, is_renewal: claim == Claim::Renewal, part };
        let mandate = support.mandate(now);
        let belief = &support.tenure.belief(mandate, now);
        let (pause, declares_all) = (support.office.pause(names, entry), support.declares_all);
        self.need_master = true;
        let run = Run { names, entry, claim, pong, pause, belief, declares_all };
        self.reserve(expect(ClaimPart::Script), script, &run);
        if belief.asks {
            self.push(expect(ClaimPart::Uptime), &["INFO".into(), "server".into()]);
            if let Witness::Node(anchors) = &support.tenure.witness {
                self.push(expect(ClaimPart::Elections), &["CLUSTER".into(), "INFO".into()]);
                for key in anchors.iter().map(|slot| Names::master_key(Some(*slot))) {
                    let eval = ["EVAL", ANCHOR, "1", &key, &belief.term].map(Word::from);
                    self.push(expect(ClaimPart::Anchor), &eval);
                }
            }
        }
        self.push(expect(ClaimPart::Term), &["INFO".into(), "replication".into()]);
    }

    fn reserve(&mut self, expect: Expect, [eval, script]: [&str; 2], run: &Run<'_>) {
        let Run { names, entry, belief, .. } = *run;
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
        let epoch_key = (belief.epoch > 0).then(|| format!("sentinel:{}", entry.master_key));
        let (id, millis) =
            (entry.id.hex(), |span: Duration| span.as_nanos().div_ceil(1_000_000) as u64);
        let mut words: Vec<Word<'_>> = vec![
            eval.into(),
            script.into(),
            if run.declares_all { "3" } else { "1" }.into(),
            names.reservation_key(entry.mode).into(),
            names.reservation_key(other).into(),
            epoch_key.as_deref().unwrap_or(&entry.master_key).into(),
            claim.into(),
            id[..].into(),
            run.pong.into(),
            mode.into(),
            millis(entry.life).into(),
            millis(run.pause).into(),
            belief.term.as_str().into(),
            if belief.is_sure { "sure" } else { "unsure" }.into(),
            (belief.proven.as_millis() as u64).into(),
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
        let belief =
            &Belief { term: "1".to_owned(), is_sure: true, proven: second, asks: false, epoch: 0 };
        let readers = [1, 2].map(|id| Entry {
            id: HolderId(id),
            mode: Mode::Shared,
            life: second,
            needed: second,
            master_key: master_key.clone(),
        });
        for entry in &readers {
            let (claim, pause) = (Claim::Early, Duration::ZERO);
            let run = Run { names, entry, claim, pong: b"", pause, belief, declares_all };
            self.reserve(Expect::Question, ["EVAL", RESERVE], &run);
        }
        readers.iter().for_each(|entry| self.remove_entry(Expect::Question, names, entry));
        let counter = names.fence_key().to_string();
        self.question(&["EVAL", DRAW_BY_CLOCK, "1", &counter, "1"]);
        self.question(&["PEXPIRE", &counter, "0"]);
        self.question(&["PEXPIRE", &master_key, "0"]);
        self.question(&["INFO", "replication"]);
        self.asked.len() - before
    }

    /// Asks whether a reservation excludes a member that wants this mode.
    pub(crate) fn look(&mut self, names: &Names, wants: Mode) {
        let [writer, readers] = [Mode::Exclusive, Mode::Shared].map(|of| names.reservation_key(of));
        let words = ["EXISTS".into(), writer.into(), readers.into()];
        self.push(Expect::Looked, if wants == Mode::Shared { &words[..2] } else { &words });
        self.usual.unreserved();
    }

    /// Lists the holders that have a reservation, with one answer for each mode.
    pub(crate) fn list_reservations(&mut self, names: &Names) {
        for mode in [Mode::Exclusive, Mode::Shared] {
            self.push(Expect::Entries, &["HGETALL".into(), names.reservation_key(mode).into()]);
        }
    }
}

/// Reads the reply of [`RESERVE`].
fn outcome(reply: &Value) -> Option<Outcome> {
    let [result, office @ .., wait, Value::Int(announcement)] = reply.as_sequence()? else {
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
    let (term, age) = term_and_age(office)?;
    let announced = u128::try_from(*announcement).ok().and_then(announced_by);
    Some(Outcome { verdict, term, age, announced })
}

fn term_and_age(values: &[Value]) -> Option<(String, Duration)> {
    let [term, age] = values else { return None };
    Some((text_of(term)?, millis(age)?))
}

fn millis(value: &Value) -> Option<Duration> {
    let Value::Int(number) = *value else { return None };
    u64::try_from(number).ok().map(Duration::from_millis)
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

/// Reads the pongs in a list of entries.
pub(super) fn pongs(reply: &Value) -> Vec<String> {
    let entries = reply.as_map_iter().into_iter().flatten().filter_map(|(_, entry)| text_of(entry));
    entries.filter_map(|entry| Some(entry.splitn(3, ' ').nth(2)?.to_owned())).collect()
}

/// How to send the script from now on, if the server refuses its hash.
fn other_sending(error: &ServerError) -> Option<Sending> {
    let is_of_hash = refusal::details(error).to_ascii_lowercase().contains("'evalsha'");
    match error.code() {
        "NOSCRIPT" => Some(Sending::First),
        _ => (is_of_hash && is_forbidden(error)).then_some(Sending::ByText),
    }
}

/// Whether the server does not show reservations to this user, is moving the slot and has none, or is loading its data.
/// Locks without the option need no keys, and have to go on working.
pub(super) fn hides_keys(error: &ServerError) -> bool {
    matches!(error.code(), "ASK" | "LOADING") || is_forbidden(error)
}

/// Whether the server will never answer this command to this user.
fn is_forbidden(error: &ServerError) -> bool {
    let status = refusal::status_of(error.code(), refusal::details(error));
    matches!(status, Status::Denied | Status::Unsupported)
}
