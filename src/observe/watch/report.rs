//! What one watcher tells the others about the leader.

use serde_json::Value;

use crate::observe::member::{Holder, Member};
use crate::observe::period::Period;
use crate::protocol::{HolderId, MemberId, wire};

const NOBODY: &str = "nobody";
const SILENCE: &str = "silence";
/// The fields that a report adds to the leader's pong.
const RESERVATION: &str = "reservation";
const PERIOD_ENDS: &str = "period_ends_ms";
const PERIOD_ONLY: &str = "period_only";
const AWAY: &str = "away";
const MAY_ANSWER: &str = "may_answer";

pub(super) enum Report {
    /// This member holds the lock, or has its reservation.
    Leader(Box<Leader>),
    /// All members have answered, none holds, and there is no reservation.
    Nobody,
    /// No holder has answered so far, but some member has not answered either.
    Silence,
}

pub(super) struct Leader {
    pub(super) member: Member,
    /// Whether the leader has not answered yet, but may only be slow. Such a report is not shown to
    /// the program.
    pub(super) may_answer: bool,
    /// The id in the name of the leader's connection, by which a watcher checks that it is still on
    /// the lock channel. `None` for a foreign member, which has no presence channel.
    pub(super) connection: Option<u128>,
    /// The id of the leader's reservation. Unlike the holder id, this stays the same when the
    /// leader returns.
    reservation: Option<String>,
}

impl Report {
    pub(super) fn nobody() -> String {
        NOBODY.to_owned()
    }

    pub(super) fn silence() -> String {
        SILENCE.to_owned()
    }

    /// The text of a report: the leader's pong, with added fields for its reservation, its period
    /// and its absence.
    pub(super) fn of(
        pong: &[u8],
        reservation: Option<HolderId>,
        leader: &Member,
        may_answer: bool,
    ) -> String {
        if (reservation.is_some() || leader.period.is_some() || leader.away)
            && let Ok(Value::Object(mut fields)) = serde_json::from_slice(pong)
        {
            if let Some(id) = reservation {
                fields.insert(RESERVATION.to_owned(), id.to_string().into());
            }
            if let Some(Period { ends_ms, is_alone }) = leader.period {
                fields.insert(PERIOD_ENDS.to_owned(), ends_ms.into());
                fields.insert(PERIOD_ONLY.to_owned(), is_alone.into());
            }
            if leader.away {
                fields.insert(AWAY.to_owned(), true.into());
                fields.insert(MAY_ANSWER.to_owned(), may_answer.into());
            }
            return Value::Object(fields).to_string();
        }
        String::from_utf8_lossy(pong).into_owned()
    }

    pub(super) fn read(text: &str) -> Self {
        match text {
            NOBODY => Self::Nobody,
            SILENCE => Self::Silence,
            // A watcher of version 0.4.0 or older reports the first waiter of a semaphore as a
            // leader. That waiter holds only the gate, so nobody leads.
            pong if serde_json::from_str::<Value>(pong)
                .is_ok_and(|fields| fields["gate"] == true) =>
            {
                Self::Nobody
            }
            pong => Self::Leader(Box::new(Leader::read(pong))),
        }
    }
}

impl Leader {
    fn read(text: &str) -> Self {
        let pong = wire::read_pong(text.as_bytes(), 0);
        let connection = match (pong.record.shared_id, &pong.record.id) {
            (Some(shared), _) => Some(shared.0),
            (None, MemberId::Hex(id)) => Some(id.0),
            _ => None,
        };
        let fields = serde_json::from_str::<Value>(text).unwrap_or_default();
        let reservation = fields[RESERVATION].as_str().map(str::to_owned);
        let is_alone = fields[PERIOD_ONLY] == true;
        let period = fields[PERIOD_ENDS].as_u64().map(|ends_ms| Period { ends_ms, is_alone });
        let holder = Holder::from(pong);
        let connection = if holder.foreign { None } else { connection };
        let member = Member { period, away: is_alone || fields[AWAY] == true, ..holder.into() };
        Self { member, may_answer: fields[MAY_ANSWER] == true, connection, reservation }
    }

    /// Whether both reports show the same hold of the same leader. An equal holder id is not
    /// enough, because a later hold on a shared connection can reuse the id. So the start of the
    /// hold, or the reservation, has to be equal too.
    pub(super) fn is_same_term(&self, other: &Self) -> bool {
        let (one, two) = (&self.member.holder, &other.member.holder);
        let is_reserved = self.reservation.is_some() || other.reservation.is_some();
        let grant =
            |one: &Self| one.reservation.clone().unwrap_or_else(|| one.member.holder.id.clone());
        one.may_be(two)
            && ((&one.id, one.since_ms) == (&two.id, two.since_ms)
                || is_reserved && grant(self) == grant(other))
    }
}
