//! What one ping shows of one ordinary lock: who has answered, who has only an entry on the server,
//! and how many are silent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::member::{Holder, Member, state_of};
use super::period::Period;
use crate::base::error::{Error, Result};
use crate::protocol::{KnownBy, MemberId, Standing, State, Suspect, Ticket, wire};
use crate::redis::resp::ListedEntry;

/// What a client says of itself, in an answer or in an entry.
#[derive(Clone)]
pub(super) struct Statement {
    /// The pong as it was received, for the fields that the parsed `pong` leaves out.
    pub(super) payload: Vec<u8>,
    pub(super) pong: wire::Pong,
}

impl Statement {
    /// Reads a pong. `number` tells apart the pongs of old portalocker clients, which have no id. A
    /// member can answer "held" while its program still waits, as the first waiter of a semaphore
    /// does, which holds only the gate. Such a member counts as waiting.
    pub(super) fn read(payload: Vec<u8>, number: u32) -> Self {
        let mut pong = wire::read_pong(&payload, number);
        if let Standing::Queue { state: state @ State::Held, .. } = &mut pong.record.standing
            && wire::is_still_waiting(&payload)
        {
            *state = State::Waiting;
            pong.holds = None;
        }
        Self { payload, pong }
    }

    pub(super) fn state(&self) -> State {
        state_of(&self.pong.record.standing)
    }

    pub(super) fn is_period(&self) -> bool {
        wire::is_period(&self.payload)
    }

    pub(super) fn holder(&self) -> Holder {
        self.pong.clone().into()
    }

    fn id(&self) -> &MemberId {
        &self.pong.record.id
    }

    fn waits(&self) -> bool {
        self.state() != State::Held
    }
}

/// A reservation or a period.
struct Entry {
    statement: Statement,
    expiry_ms: u64,
    /// Whether the entry's time is over. An expired reservation is still listed while a period
    /// keeps their common key alive.
    has_expired: bool,
}

/// How many clients have got a ping, and how many of them have answered.
#[derive(Clone, Copy, Default)]
pub(super) struct Turnout {
    pub(super) asked: u64,
    pub(super) answered: u64,
}

impl Turnout {
    pub(super) fn missing(self) -> u64 {
        self.asked.saturating_sub(self.answered)
    }
}

/// The answers to one ping. The default is that of a lock which nobody uses.
#[derive(Default)]
pub(super) struct Answers {
    pub(super) pongs: Vec<Statement>,
    pub(super) channel: Turnout,
    pub(super) line: Turnout,
    /// When the server's last reply to this ping arrived. By then the server had certainly
    /// delivered the ping to the members.
    pub(super) delivered_at: Option<Instant>,
    /// The ids of those connections that the caller asked about and that were not on the lock
    /// channel at the ping.
    pub(super) absent: Vec<u128>,
    /// Whether a message of the observer itself has come back, if it has sent one with the ping.
    pub(super) is_echoed: bool,
    entries: Vec<Entry>,
    /// Why the server could not list the entries.
    unlisted: Option<Box<Error>>,
}

impl Answers {
    /// Adds the reservations and periods that the server has listed. `unix_time` is when the list
    /// arrived.
    pub(super) fn add_entries(
        &mut self,
        list: std::result::Result<Vec<ListedEntry>, Box<Error>>,
        unix_time: Duration,
    ) {
        let read = |ListedEntry { pong, expiry_ms }| Entry {
            statement: Statement::read(pong.into_bytes(), 0),
            expiry_ms,
            has_expired: Duration::from_millis(expiry_ms) <= unix_time,
        };
        match list {
            Ok(list) => {
                self.entries.extend(list.into_iter().filter(|one| !one.is_pause()).map(read))
            }
            Err(error) => self.unlisted = Some(error),
        }
    }

    /// Keeps only the entries that `is_left` selects, after the caller has removed the others from
    /// the server.
    pub(super) fn retain_entries(&mut self, is_left: impl Fn(&Statement) -> bool) {
        self.entries.retain(|entry| is_left(&entry.statement));
    }

    /// Whether the server's own replies for this ping are complete: the count of its receivers, and
    /// the list of the lock's entries. Pongs may still be missing.
    pub(super) fn is_delivered(&self) -> bool {
        self.delivered_at.is_some()
    }

    /// Whether the server and all clients have answered.
    pub(super) fn is_complete(&self) -> bool {
        self.is_delivered() && self.silent() == 0
    }

    /// How many clients have not answered.
    pub(super) fn silent(&self) -> u64 {
        self.channel.missing() + self.line.missing()
    }

    /// How many clients are silent for an unknown reason. One is subtracted for each holder that is
    /// away, because the server may still count that holder's old connection.
    pub(super) fn unknown(&self) -> u64 {
        self.channel.missing().saturating_sub(self.away().len() as u64) + self.line.missing()
    }

    /// Whether no holder has answered, and a silent client may be the holder.
    pub(super) fn hides_holder(&self) -> bool {
        self.holders().next().is_none() && self.unknown() > 0
    }

    /// Fails if the server could not list the reservations and periods.
    pub(super) fn check_entries(&self) -> Result<()> {
        self.unlisted.clone().map_or(Ok(()), |error| Err(*error))
    }

    /// Fails if no holder has answered, and the server could not say whether one is away.
    pub(super) fn check_holders(&self) -> Result<()> {
        if self.holders().next().is_some() { Ok(()) } else { self.check_entries() }
    }

    /// Whether this connection is silent: as far as is known it has got the ping, and it has not
    /// answered.
    pub(super) fn misses(&self, suspect: &Suspect) -> bool {
        let is_its = |Statement { pong, .. }: &Statement| match (suspect.known_by, &pong.record.id)
        {
            (KnownBy::Member(member), MemberId::Hex(id)) => *id == member,
            (KnownBy::Legacy, MemberId::Legacy(_)) => true,
            (KnownBy::SharedConnection(id), _) => pong.record.shared_id == Some(id),
            _ => false,
        };
        self.silent() > 0
            && !self.pongs.iter().any(is_its)
            && !suspect.id().is_some_and(|id| self.absent.contains(&id))
    }

    /// The holders that have answered.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Statement> {
        self.pongs.iter().filter(|pong| !pong.waits())
    }

    /// The reservations and periods.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Statement> {
        self.entries.iter().map(|entry| &entry.statement)
    }

    /// The holders that have begun the periods.
    pub(super) fn period_holders(&self) -> impl Iterator<Item = Holder> {
        self.entries().filter(|entry| entry.is_period()).map(Statement::holder)
    }

    /// The holders that have an entry, and have not answered. Readers on a shared connection count
    /// once.
    pub(super) fn away(&self) -> Vec<&Statement> {
        if self.entries.is_empty() {
            return Vec::new();
        }
        let states: BTreeMap<_, _> = self.pongs.iter().map(|one| (one.id(), one.state())).collect();
        let is_away = |entry: &&Statement| match states.get(entry.id()) {
            // A member with the entry's id has answered, so normally the entry's holder is not
            // away. The exception is a period whose id answers as a waiter. On a shared connection,
            // the next lock object with this name can reuse the id, so that answer does not show
            // that the period's holder is still there.
            Some(state) => *state == State::Waiting && entry.is_period(),
            None => true,
        };
        let mut away: Vec<_> = self.entries().filter(is_away).collect();
        away.sort_by_key(|entry| entry.id());
        away.dedup_by_key(|entry| entry.id());
        away
    }

    /// A holder that has answered, or else one that is away.
    pub(super) fn first_holder(&self) -> Option<(&Statement, Member)> {
        let present = self.holders().next().map(|one| (one, self.describe(one, false)));
        present.or_else(|| self.away().first().map(|one| (*one, self.describe(one, true))))
    }

    /// The holders, and then the waiters in their order.
    pub(super) fn members(&self) -> Vec<Member> {
        let (mut line, mut channel): (Vec<_>, Vec<_>) =
            self.pongs.iter().partition(|one| one.pong.in_line);
        // A waiter that went into the line meanwhile has answered twice. Keep its answer from the
        // line.
        let in_line: BTreeSet<_> = line.iter().map(|waiter| waiter.id()).collect();
        channel.retain(|member| !member.waits() || !in_line.contains(member.id()));
        channel.sort_by_cached_key(|member| (member.waits(), member.id().to_string()));
        line.sort_by_key(|waiter| waiter.pong.record.ticket);
        let away = self.away().into_iter().map(|one| self.describe(one, true));
        away.chain(in_order(channel, line).into_iter().map(|one| self.describe(one, false)))
            .collect()
    }

    fn describe(&self, statement: &Statement, away: bool) -> Member {
        let own = || self.entries.iter().filter(|entry| entry.statement.id() == statement.id());
        let may_return = own().any(|entry| !entry.statement.is_period() && !entry.has_expired);
        let periods = own().filter(|entry| entry.statement.is_period() && !statement.waits());
        let ends_ms = periods.map(|period| period.expiry_ms).max();
        Member {
            database: statement.pong.holder_info.db,
            away,
            period: ends_ms.map(|ends_ms| Period { ends_ms, is_alone: away && !may_return }),
            ..statement.holder().into()
        }
    }
}

/// Merges the waiters in the line with the members of the lock channel, in the order in which they
/// will get the lock. Members get it in the order of their ids. A waiter from the line comes after
/// all members with a lower ticket, because only the last of those calls it to a seat. Among the
/// members after that one, it comes before the first waiter with a higher id.
fn in_order<'a>(members: Vec<&'a Statement>, line: Vec<&'a Statement>) -> Vec<&'a Statement> {
    // For each member, the lowest ticket among it and the members after it.
    let mut callers = vec![None; members.len()];
    let mut lowest: Option<Ticket> = None;
    for (member, caller) in members.iter().zip(&mut callers).rev() {
        lowest = [lowest, member.pong.record.ticket].into_iter().flatten().min();
        *caller = lowest;
    }
    let mut line = line.into_iter().peekable();
    let mut ordered = Vec::new();
    for (member, caller) in members.into_iter().zip(callers) {
        let comes_before = |waiter: &&Statement| {
            let is_called_later = caller.is_some() && caller < waiter.pong.record.ticket;
            member.waits() && !is_called_later && waiter.id() < member.id()
        };
        while let Some(waiter) = line.next_if(comes_before) {
            ordered.push(waiter);
        }
        ordered.push(member);
    }
    ordered.extend(line);
    ordered
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The answers of members with these ids and fields.
    pub(in crate::observe) fn answers(pongs: &[(u8, &str)]) -> Answers {
        let pong = |(id, fields): &(u8, &str)| {
            let mode = if fields.contains("held") { "exclusive" } else { "pending" };
            let text = format!(
                r#"{{"protocol":1,"holder_id":"{id:032x}","mode":"{mode}","wants":"exclusive","queue":1,{fields}}}"#
            );
            Statement::read(text.into_bytes(), 0)
        };
        Answers { pongs: pongs.iter().map(pong).collect(), ..Answers::default() }
    }

    fn order(pongs: &[(u8, &str)]) -> Vec<String> {
        answers(pongs).members().iter().map(|member| member.holder.id[30..].to_owned()).collect()
    }

    #[test]
    fn a_waiter_in_the_line_comes_before_later_members_without_a_ticket() {
        let holder = (9, r#""state":"held""#);
        let first = (1, r#""state":"waiting","ticket":14"#);
        let newcomer = (4, r#""state":"waiting""#);
        let in_line = |id| (id, r#""state":"waiting","ticket":15,"place":"line""#);
        assert_eq!(order(&[holder, first, newcomer, in_line(3)]), ["09", "01", "03", "04"]);
        assert_eq!(order(&[holder, first, newcomer, in_line(5)]), ["09", "01", "04", "05"]);
    }

    #[test]
    fn among_waiters_with_tickets_the_tickets_decide() {
        let called = (7, r#""state":"waiting","ticket":14"#);
        let in_line = (2, r#""state":"waiting","ticket":15,"place":"line""#);
        assert_eq!(order(&[called, in_line]), ["07", "02"]);
    }
}
