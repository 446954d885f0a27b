//! The commands for reservations, and their replies. `docs/protocol.md`, section 6, has the rules.

use std::time::{Duration, Instant};

use once_cell::sync::Lazy;
use redis::{Script, ServerError, Value};

use super::answer::{Answer, Expect, text_of};
use super::commands::Commands;
use super::script::{self, lua};
use super::writer::Word;
use super::{refusal, rule};
use crate::base::error::{Error, Status};
use crate::protocol::{Claim, Entry, HolderId, Mode, Name, Names, Verdict};

/// Makes or renews an entry. `src/memory/reservations.rs` does the same in Rust.
///
/// An entry is `<replication id> <expiry> <pong>`. Only the expiry of the whole key ends a reservation; that of an entry
/// serves to remove dead readers. One from the clock of another master is set anew.
pub(crate) const RESERVE: &str = lua!(named_errors, "reserve.lua");

/// The name by which a server knows [`RESERVE`].
pub(crate) static RESERVE_HASH: Lazy<String> =
    Lazy::new(|| Script::new(RESERVE).get_hash().to_owned());

/// How long a connection does not look for reservations after the server has refused the command.
const BLIND_FOR: Duration = Duration::from_secs(60);

/// What a connection has learned about reservations at its server.
#[derive(Debug, Default)]
pub(crate) struct Support {
    script: Sending,
    blind_until: Option<Instant>,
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
    /// Whether a look is worth sending.
    pub(crate) fn may_look(&self, now: Instant) -> bool {
        self.blind_until.is_none_or(|until| until <= now)
    }

    pub(super) fn learn(&mut self, expect: Expect, reply: &Value, now: Instant) {
        let Value::ServerError(error) = reply else { return };
        match expect {
            Expect::Claimed { .. } => self.script = other_sending(error).unwrap_or(self.script),
            Expect::Looked if is_forbidden(error) => {
                let answer = refusal::shown(error);
                log::debug!(answer = answer.as_str(); "this client cannot see reservations");
                // Other locks of the connection may have other rights.
                if !rule::is_about_names(&answer) && error.code() != "MOVED" {
                    self.blind_until = Some(now + BLIND_FOR);
                }
            }
            _ => {}
        }
    }
}

impl Commands {
    /// Sends a claim. `pong` is what observers learn of the holder while it is away.
    pub(crate) fn claim(
        &mut self,
        support: &mut Support,
        names: &Names,
        (entry, claim): (&Entry, Claim),
        pong: &[u8],
    ) {
        let (eval, script) = match support.script {
            Sending::ByHash => ("EVALSHA", RESERVE_HASH.as_str()),
            Sending::First | Sending::ByText => ("EVAL", RESERVE),
        };
        if support.script == Sending::First {
            support.script = Sending::ByHash;
        }
        let (reads, other) = match entry.mode {
            Mode::Shared => ("1", Mode::Exclusive),
            Mode::Exclusive => ("0", Mode::Shared),
        };
        let kind = match claim {
            Claim::Early => "early",
            Claim::New => "new",
            Claim::Renewal => "renewal",
        };
        let (id, life) = (entry.id.hex(), entry.life.as_nanos().div_ceil(1_000_000) as u64);
        let mut words: Vec<Word<'_>> = vec![
            eval.into(),
            script.into(),
            "1".into(),
            names.reservation_key(entry.mode).into(),
            kind.into(),
            id[..].into(),
            life.into(),
            pong.into(),
            names.reservation_key(other).into(),
            reads.into(),
            entry.master_key.as_str().into(),
        ];
        if claim == Claim::Early {
            let count = if names.slot().is_some() { "shardnumsub" } else { "numsub" };
            let channels = [names.channel().into(), names.mode_channel(Mode::Shared), names.line()];
            words.extend(
                [count.into()].into_iter().chain(channels).map(|name: Name| Word::from(name)),
            );
        }
        self.need_master = true;
        self.push(Expect::Claimed { id: entry.id, is_renewal: claim == Claim::Renewal }, &words);
    }

    /// Removes an entry.
    pub(crate) fn unreserve(&mut self, names: &Names, entry: &Entry) {
        let (key, id) = (names.reservation_key(entry.mode), entry.id.hex());
        self.push(Expect::Unreserved(entry.id), &["HDEL".into(), key.into(), id[..].into()]);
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

/// Reads the result of [`RESERVE`].
pub(super) fn verdict(reply: &Value) -> Option<Verdict> {
    let Value::Int(number) = *reply else { return None };
    Some(match number {
        0 => Verdict::Kept,
        -1 => Verdict::Taken,
        -2 => Verdict::Gone,
        -3 => Verdict::Skipped,
        wait => Verdict::TooNew(Duration::from_millis(u64::try_from(wait).ok()?)),
    })
}

/// Reads the pongs in a list of entries.
pub(super) fn pongs(reply: &Value) -> Vec<String> {
    let entries = reply.as_map_iter().into_iter().flatten().filter_map(|(_, entry)| text_of(entry));
    entries.filter_map(|entry| Some(entry.splitn(3, ' ').nth(2)?.to_owned())).collect()
}

/// Reads the error in reply to a claim. Only a holder goes on after it.
pub(super) fn refused_claim(
    (id, is_renewal): (HolderId, bool),
    error: &ServerError,
    in_cluster: bool,
) -> Result<Answer, Error> {
    if other_sending(error).is_some() {
        return Ok(Answer::Claimed(id, Ok(Verdict::Skipped)));
    }
    let why =
        script::failure("the reservation", error, rule::in_topology(rule::HOLD_KEYS, in_cluster));
    if is_renewal { Ok(Answer::Claimed(id, Err(Box::new(why)))) } else { Err(why) }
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
