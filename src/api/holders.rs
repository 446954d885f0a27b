//! The observer: it finds the holders and waiters of a lock, and does not join the lock channel.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use super::period::Period;
use crate::base::error::{Error, Result, Status};
use crate::base::random::unique_id;
use crate::protocol::wire::{Bystander, MemberList};
use crate::protocol::{
    Asker, Audience, Count, ForeignStanding, HolderId, KnownBy, MemberId, Mode, Names, Ping,
    ReplyTo, SharedConnectionId, Standing, State, Suspect, Ticket, announced_in, wire,
};
use crate::resp::{Answer, Commands, Dialogue, Frame, ListedEntry, rule};

/// How long to wait for an answer before the second ping. The time doubles with each ping, because the
/// answers of many members, or over a long distance, take time. A new ping discards the answers to the one
/// before.
const ASK_AGAIN: Duration = Duration::from_millis(250);

/// The longest announced silence for which `reap_silent` waits.
pub(crate) const LONGEST_REAP: Duration = Duration::from_secs(60);

/// How many candidates a message lists.
const MAX_SHOWN: usize = 5;

/// A holder or a waiter, with what it says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The holder id: 32 hex digits, or `legacy-N` for a member that sends no id.
    pub id: String,
    /// The mode in which it holds the lock; `None` while it waits.
    pub mode: Option<Mode>,
    /// The mode that it wants or holds; `None` if it does not say.
    pub wants: Option<Mode>,
    /// The state of the member. For a foreign reader the library cannot tell whether it holds the lock
    /// already.
    pub state: State,
    /// Whether it has won an election among foreign waiters; `None` if it does not say.
    pub elected: Option<bool>,
    /// Whether it is portalocker 3.2.0 or older, which sends no record and always holds exclusively.
    pub legacy: bool,
    /// Whether it is a foreign member, which does not know the queue: portalocker, any version.
    pub foreign: bool,
    /// The name of its host; `None` if it does not say.
    pub host: Option<String>,
    /// Its process id; `None` if it does not say.
    pub pid: Option<u64>,
    /// Its label; `None` if it has none or does not say.
    pub label: Option<String>,
    /// Since when it is in this state, in milliseconds since the Unix epoch by its own clock; `None` if it
    /// does not say.
    pub since_ms: Option<u64>,
}

impl Holder {
    /// Returns how long the member may be silent before a waiter ends its connection: its session timeout plus its
    /// grace. `None` if it announces no time.
    pub fn reap_after(&self) -> Option<Duration> {
        let id = HolderId::parse(&self.id).filter(|_| !self.foreign)?;
        announced_in(id.0)
    }
}

/// A holder or a waiter, and the database that it uses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Who it is.
    pub holder: Holder,
    /// The database of its fencing counter; `None` if it does not say. Members with different databases share the
    /// lock, but their fencing tokens cannot be compared.
    pub database: Option<i64>,
    /// Whether it is a holder with the option `reconnect` that does not answer. Its reservation keeps the lock
    /// until it returns, or until the reservation expires. It is also true if only its [`period`](Self::period) is left.
    pub away: bool,
    /// The slot whose permit it holds, in the result of [`permits`](crate::Client::permits).
    pub slot: Option<u32>,
    /// The period that it has begun as a holder.
    pub period: Option<Period>,
}

impl From<Holder> for Member {
    fn from(holder: Holder) -> Self {
        Self { holder, database: None, away: false, slot: None, period: None }
    }
}

/// The result of [`reap_silent`](crate::Client::reap_silent).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reaped {
    /// How many members answered.
    pub alive: usize,
    /// How many connections were ended.
    pub killed: usize,
}

pub(crate) fn members(dialogue: &mut Dialogue, names: &Names) -> Result<Vec<Member>> {
    let mut probe = Probe::new(names);
    let mut patience = ASK_AGAIN;
    while !probe.hear_out(dialogue, patience)? && !probe.misses_only_away() {
        if dialogue.is_over() {
            return Err(probe.unclear(dialogue));
        }
        patience *= 2;
    }
    if let Some(error) = probe.unlisted.take().filter(|_| probe.pongs.iter().all(waits)) {
        return Err(error);
    }
    let away = probe.away();
    let (mut line, mut members): (Vec<_>, Vec<_>) =
        probe.pongs.into_iter().partition(|pong| pong.in_line);
    // A waiter that went into the line meanwhile has answered twice. Keep its answer from the line.
    members.retain(|member| line.iter().all(|waiter| waiter.record.id != member.record.id));
    members.sort_by_cached_key(|member| (waits(member), member.record.id.to_string()));
    line.sort_by_key(|waiter| waiter.record.ticket);
    let member = |away, pong: wire::Pong| Member {
        database: pong.holder_info.db,
        period: Period::of(&pong.record.id, away, &probe.entries).filter(|_| !waits(&pong)),
        holder: pong.into(),
        away,
        slot: None,
    };
    let present = in_order(members, line).into_iter().map(|pong| member(false, pong));
    Ok(away.into_iter().map(|pong| member(true, pong)).chain(present).collect())
}

/// Reads a pong. A member that still waits for a reservation holds for other members, but not for an observer.
pub(crate) fn read_as_observer(payload: &[u8], number: u32) -> wire::Pong {
    let mut pong = wire::read_pong(payload, number);
    if let Standing::Queue { state, .. } = &mut pong.record.standing
        && wire::is_withheld(payload)
    {
        (*state, pong.holds) = (State::Waiting, None);
    }
    pong
}

/// Picks the entries of holders that have not answered. Readers on a shared connection count once.
pub(crate) fn absent<'a, 'b>(
    entries: &'a [ListedEntry],
    answers: impl Iterator<Item = &'b wire::Pong>,
) -> Vec<(&'a [u8], wire::Pong)> {
    let (mut present, mut awaiting) = (BTreeSet::new(), BTreeSet::new());
    for pong in answers {
        let is_waiting = state_of(&pong.record.standing) == State::Waiting;
        if is_waiting { &mut awaiting } else { &mut present }.insert(&pong.record.id);
    }
    let mut by_id = BTreeMap::new();
    for payload in entries.iter().map(|entry| entry.pong.as_bytes()) {
        let pong = wire::read_pong(payload, 0);
        let id = pong.record.id.clone();
        // A waiter on a shared connection can have the id of the period that it waits for.
        if !present.contains(&id) && (wire::is_period(payload) || !awaiting.contains(&id)) {
            by_id.entry(id).or_insert((payload, pong));
        }
    }
    by_id.into_values().collect()
}

fn waits(pong: &wire::Pong) -> bool {
    state_of(&pong.record.standing) != State::Held
}

/// Puts the waiters in the line between the members of the lock channel. The last waiter with a lower ticket calls
/// them. Then they come before the members with higher ids.
fn in_order(members: Vec<wire::Pong>, line: Vec<wire::Pong>) -> Vec<wire::Pong> {
    // For each member the lowest ticket from there on.
    let mut callers = vec![None; members.len()];
    let mut lowest: Option<Ticket> = None;
    for (member, caller) in members.iter().zip(&mut callers).rev() {
        lowest = [lowest, member.record.ticket].into_iter().flatten().min();
        *caller = lowest;
    }
    let mut line = line.into_iter().peekable();
    let mut ordered = Vec::new();
    for (member, caller) in members.into_iter().zip(callers) {
        let comes_before = |waiter: &wire::Pong| {
            let is_called_later = caller.is_some_and(|caller| Some(caller) < waiter.record.ticket);
            waits(&member) && !is_called_later && waiter.record.id < member.record.id
        };
        while let Some(waiter) = line.next_if(comes_before) {
            ordered.push(waiter);
        }
        ordered.push(member);
    }
    ordered.extend(line);
    ordered
}

/// Subscribers of a lock channel that answer no ping and do not have the name of a member. Each of them
/// counts as a member. So no client can get the lock as long as they are subscribed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnknownSubscribers {
    /// How many there are. Members that answer, and members that [`reap_silent`](crate::Client::reap_silent)
    /// can end, do not count.
    pub count: u64,
    /// Connections that may belong to them. They are subscribed to channels, but the server does not say to
    /// which.
    pub candidates: Vec<Candidate>,
    /// Why there are no candidates, if the server refuses to list connections.
    pub refusal: Option<String>,
}

/// A connection that may be subscribed to a lock channel without being a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// The server's id of the connection, for `CLIENT KILL ID`.
    pub client: u64,
    /// Its address, as the server shows it.
    pub address: String,
    /// Its name; empty if it has none.
    pub name: String,
}

impl fmt::Display for UnknownSubscribers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (who, answer) = match self.count {
            1 => ("1 subscriber".to_owned(), "does not answer and is no known client"),
            count => (format!("{count} subscribers"), "do not answer and are no known clients"),
        };
        write!(f, "{who} of the lock's channel {answer}")?;
        if let Some(refusal) = &self.refusal {
            return write!(f, "; {refusal}");
        }
        let one = |one: &Candidate| match one.name.as_str() {
            "" => format!("{} (id {}, no name)", one.address, one.client),
            name => format!("{} (id {}, name {name:?})", one.address, one.client),
        };
        let shown: Vec<_> = self.candidates.iter().take(MAX_SHOWN).map(one).collect();
        match self.candidates.len() {
            0 => Ok(()),
            all if all > MAX_SHOWN => {
                write!(f, "; it may be one of {all} connections, such as {}", shown.join(", "))
            }
            all if all as u64 <= self.count => write!(f, ": {}", shown.join(", ")),
            _ => write!(f, "; it may be one of these: {}", shown.join(", ")),
        }
    }
}

pub(crate) fn unknown_subscribers(
    dialogue: &mut Dialogue,
    names: &Names,
) -> Result<UnknownSubscribers> {
    let mut commands = Commands::default();
    // With this name the connection of an observer is not taken for an unknown subscriber.
    commands.try_set_name(Names::library_connection_name(SharedConnectionId(unique_id())));
    dialogue.send(commands);
    let mut probe = Probe::new(names);
    if probe.ask_and_listen(dialogue, dialogue.time_left().mul_f32(0.3))? {
        return Ok(UnknownSubscribers::default());
    }
    let first = match probe.list_members(dialogue) {
        Err(error) if error.status() == Status::Denied => {
            let refusal = Some(error.message().to_owned());
            return Ok(UnknownSubscribers {
                count: probe.missing(),
                refusal,
                ..UnknownSubscribers::default()
            });
        }
        // The silent ones have the names of members, so a second list would show nothing.
        Ok(listed)
            if listed.iter().filter(|one| !probe.heard(one)).count() as u64 >= probe.missing() =>
        {
            return Ok(UnknownSubscribers::default());
        }
        outcome => outcome.map(|_| wire::bystanders(&probe.list))?,
    };
    // Ask again, so that members that came or left meanwhile do not count as silent.
    if probe.ask_and_listen(dialogue, dialogue.time_left().mul_f32(0.5))? {
        return Ok(UnknownSubscribers::default());
    }
    let silent = probe.list_members(dialogue)?;
    let reapable = silent.iter().filter(|suspect| !probe.heard(suspect)).count() as u64;
    let count = probe.missing().saturating_sub(reapable);
    let stayed = wire::bystanders(&probe.list).into_iter().filter(|one| first.contains(one));
    let candidates =
        stayed.map(|Bystander { client, address, name }| Candidate { client, address, name });
    match count {
        0 => Ok(UnknownSubscribers::default()),
        _ => Ok(UnknownSubscribers { count, candidates: candidates.collect(), refusal: None }),
    }
}

pub(crate) fn reap_silent(dialogue: &mut Dialogue, names: &Names) -> Result<Reaped> {
    check_right_to_list(dialogue, names)?;
    let mut probe = Probe::new(names);
    let timeout = dialogue.time_left();
    // A list is expensive for the server, and usually all members answer.
    if probe.ask_and_listen(dialogue, timeout / 20)? {
        return Ok(Reaped { alive: probe.pongs.len(), killed: 0 });
    }
    let listed = probe.list_members(dialogue)?;
    probe.watched = listed.iter().copied().filter(Suspect::is_shared).collect();
    let timeout = dialogue.time_left() + timeout / 20;
    let complete = probe.ask_and_listen(dialogue, timeout.mul_f32(0.8))?;
    let listened = probe.delivered.ok_or_else(|| dialogue.silence())?.elapsed();
    let alive = probe.pongs.len();
    if complete {
        return Ok(Reaped { alive, killed: 0 });
    }
    // The server sends this list after all answers that it has received by now. So answers that were late
    // because the server itself was stuck still count.
    let mut silent = probe.still_silent(dialogue, &listed)?;
    if let Some(time) =
        silent.iter().filter_map(Suspect::announced).find(|time| *time > LONGEST_REAP)
    {
        let seconds = time.as_secs();
        let text = format!(
            "a silent client may go on working for {seconds} s; an acquire gets past it after that time"
        );
        return Err(Error::new(Status::Unclear, text));
    }
    let allowed = silent.iter().map(Suspect::allowed_silence).max().unwrap_or_default();
    let rest = allowed.saturating_sub(listened);
    if !rest.is_zero() {
        dialogue.set_deadline(Instant::now() + rest + timeout);
        silent = match probe.listen(dialogue, rest)? {
            true => Vec::new(),
            false => probe.still_silent(dialogue, &silent)?,
        };
    }
    let mut killed = 0;
    for suspect in silent {
        killed += kill(dialogue, names, suspect)?;
    }
    Ok(Reaped { alive: probe.pongs.len(), killed })
}

/// Fails if the user may not list connections, so that an operator learns this before a member falls silent.
fn check_right_to_list(dialogue: &mut Dialogue, names: &Names) -> Result<()> {
    let mut commands = dialogue.commands(names)?;
    commands.list_clients_by_id(&[1]);
    dialogue.send(commands);
    loop {
        match dialogue.next()?.ok_or_else(|| dialogue.silence())? {
            Frame::Answer(Answer::Clients(Err(words))) => {
                return Err(denied("list connections", &words, rule::LIST));
            }
            Frame::Answer(Answer::Clients(Ok(_)) | Answer::NoListById) => return Ok(()),
            _ => {}
        }
    }
}

fn kill(dialogue: &mut Dialogue, names: &Names, suspect: Suspect) -> Result<usize> {
    let mut commands = dialogue.commands(names)?;
    commands.kill(suspect.client);
    dialogue.send(commands);
    while let Some(frame) = dialogue.next()? {
        match frame {
            Frame::Answer(Answer::Killed(Ok(count))) => {
                return Ok(usize::try_from(count).unwrap_or(usize::MAX));
            }
            Frame::Answer(Answer::Killed(Err(words))) => {
                return Err(denied("end connections", &words, rule::KILL));
            }
            _ => {}
        }
    }
    Err(dialogue.silence())
}

fn denied(what: &str, words: &str, rule: &str) -> Error {
    let text = format!("the server does not let this user {what}: {words} (missing rule: {rule})");
    Error::new(Status::Denied, text)
}

/// The pings of an observer, and the answers.
struct Probe<'a> {
    names: &'a Names,
    /// The channels of the answers from the lock channel, and from the line. A waiter that moves between the two
    /// names its new place in the answer, but it was counted at the old one.
    responses: Option<[String; 2]>,
    number: u32,
    exact: bool,
    expected: Option<u64>,
    /// How many waiters are in the line.
    in_line: Option<u64>,
    pongs: Vec<wire::Pong>,
    /// The reservations and periods behind the latest ping, and how many lists of them are still to come.
    entries: Vec<ListedEntry>,
    lists_owed: usize,
    /// Why the server could not list them.
    unlisted: Option<Error>,
    /// The latest list of connections.
    list: String,
    /// A time after the server delivered the latest ping.
    delivered: Option<Instant>,
    /// Shared connections whose presence is counted around each ping, and those of them that have missed one.
    watched: Vec<Suspect>,
    absent: Vec<Suspect>,
}

impl<'a> Probe<'a> {
    fn new(names: &'a Names) -> Self {
        Self {
            names,
            responses: None,
            number: 0,
            exact: false,
            expected: None,
            in_line: None,
            pongs: Vec::new(),
            entries: Vec::new(),
            unlisted: None,
            lists_owed: 0,
            list: String::new(),
            delivered: None,
            watched: Vec::new(),
            absent: Vec::new(),
        }
    }

    /// Pings once, and waits as long as answers come. Returns `true` when all have answered, and `false` if
    /// no answer has come for the time `patience`.
    fn hear_out(&mut self, dialogue: &mut Dialogue, patience: Duration) -> Result<bool> {
        self.ask(dialogue);
        loop {
            let before = self.pongs.len();
            if self.listen(dialogue, patience)? {
                return Ok(true);
            }
            if self.pongs.len() == before {
                return Ok(false);
            }
        }
    }

    /// Pings once. Returns `true` when all have answered, and `false` after the time `patience`.
    fn ask_and_listen(&mut self, dialogue: &mut Dialogue, patience: Duration) -> Result<bool> {
        self.ask(dialogue);
        self.listen(dialogue, patience)
    }

    fn listen(&mut self, dialogue: &mut Dialogue, patience: Duration) -> Result<bool> {
        let until = Instant::now() + patience;
        while !self.is_complete() {
            let Some(frame) = dialogue.next_until(until)? else {
                return Ok(false);
            };
            self.take(dialogue, frame);
        }
        Ok(true)
    }

    fn ask(&mut self, dialogue: &mut Dialogue) {
        let [(response, payload), (line_response, line_payload)] = [(); 2].map(|()| {
            let (reply_to, asker) = (ReplyTo::Token(unique_id()), Asker::Observer);
            let ping = Ping { reply_to, asker, audience: Audience::All };
            let response = self.names.response_channel(&ping.reply_to).to_string();
            (response, wire::write_ping(self.names, &ping))
        });
        self.number += 1;
        (self.expected, self.in_line, self.delivered) = (None, None, None);
        self.pongs.clear();
        let mut commands = Commands::of(self.names);
        let responses = [response, line_response];
        responses.iter().for_each(|response| commands.open_response(response.into()));
        let old = self.responses.replace(responses);
        self.count_watched(&mut commands);
        match self.exact {
            true => commands.exact_ping(self.number, self.names.channel(), &payload),
            false => commands.ping(self.number, self.names.channel(), &payload),
        }
        self.count_watched(&mut commands);
        commands.list_reservations(self.names);
        self.lists_owed += 2;
        (self.entries, self.unlisted) = (Vec::new(), None);
        commands.ask_line(self.number, self.names.line(), &line_payload);
        old.iter().flatten().for_each(|response| commands.drop_response(response.into()));
        dialogue.send(commands);
    }

    fn count_watched(&self, commands: &mut Commands) {
        let ids = self.watched.iter().filter_map(Suspect::id);
        let presence: Vec<_> = ids.map(|id| self.names.token_channel(id)).collect();
        if !presence.is_empty() {
            commands.which(&presence);
        }
    }

    /// Lists the members again, and returns those of `listed` that got the ping and have not answered.
    fn still_silent(
        &mut self,
        dialogue: &mut Dialogue,
        listed: &[Suspect],
    ) -> Result<Vec<Suspect>> {
        let mut still = self.list_members(dialogue)?;
        still.retain(|one| listed.contains(one) && !self.heard(one) && !self.absent.contains(one));
        Ok(still)
    }

    fn take(&mut self, dialogue: &mut Dialogue, frame: Frame) {
        match frame {
            Frame::Message { channel, payload } => {
                let Some([of_members, of_line]) = &self.responses else { return };
                let in_line = channel == of_line.as_bytes();
                if in_line || channel == of_members.as_bytes() {
                    let number = u32::try_from(self.pongs.len()).unwrap_or(u32::MAX);
                    self.pongs.push(wire::Pong { in_line, ..read_as_observer(&payload, number) });
                }
            }
            Frame::Answer(Answer::Entries(entries)) => {
                self.lists_owed -= 1;
                match entries {
                    _ if self.lists_owed >= 2 => {}
                    Ok(entries) => {
                        self.entries.extend(entries.into_iter().filter(|one| !one.is_pause()))
                    }
                    Err(error) => self.unlisted = Some(*error),
                }
            }
            Frame::Answer(Answer::Pinged(number, count)) if number == self.number => {
                self.delivered = Some(Instant::now());
                self.counted(dialogue, count);
            }
            Frame::Answer(Answer::Followed(followed)) => {
                let absent = self.watched.iter().zip(followed).filter(|(_, followed)| !followed);
                self.absent.extend(absent.map(|(suspect, _)| *suspect));
            }
            Frame::Answer(Answer::InLine(number, count)) if number == self.number => {
                self.in_line = Some(count);
            }
            Frame::Answer(Answer::ExactRefused(..) | Answer::NotAtomic(_)) => {
                self.exact = false;
            }
            _ => {}
        }
    }

    fn counted(&mut self, dialogue: &mut Dialogue, count: Count) {
        match count {
            Count::Exact(members) => self.expected = Some(members),
            Count::Unknown => {
                self.exact = false;
                self.ask(dialogue);
            }
            Count::Beside { receivers, members } if receivers == members || self.exact => {
                self.expected = Some(receivers);
            }
            Count::Beside { receivers, .. } => {
                // There is a pattern subscriber, or a member came or left between the two counts. Ask again,
                // with an exact count.
                self.expected = Some(receivers);
                self.exact = true;
                self.ask(dialogue);
            }
        }
    }

    /// The holders that have a reservation or a period, and have not answered.
    fn away(&self) -> Vec<wire::Pong> {
        absent(&self.entries, self.pongs.iter()).into_iter().map(|(_, pong)| pong).collect()
    }

    /// Whether the silent members may all be the old connections of holders that are away.
    fn misses_only_away(&self) -> bool {
        self.in_line.is_some_and(|in_line| self.answered(true) >= in_line)
            && (1..=self.away().len() as u64).contains(&self.missing())
    }

    /// Returns how many subscribers of the lock channel have not answered.
    fn missing(&self) -> u64 {
        self.expected.unwrap_or(0).saturating_sub(self.answered(false))
    }

    fn is_complete(&self) -> bool {
        let (Some(expected), Some(in_line)) = (self.expected, self.in_line) else {
            return false;
        };
        // This runs for each answer, so the cheap comparison comes first.
        self.pongs.len() as u64 >= expected + in_line
            && self.answered(false) >= expected
            && self.answered(true) >= in_line
    }

    /// Returns how many members of the lock channel, or waiters in the line, have answered. Each id counts
    /// once, so that a repeated answer cannot stand for a silent member.
    fn answered(&self, in_line: bool) -> u64 {
        let there = self.pongs.iter().filter(|pong| pong.in_line == in_line);
        let mut ids: Vec<_> = there.map(|pong| &pong.record.id).collect();
        ids.sort();
        ids.dedup();
        ids.len() as u64
    }

    fn unclear(&self, dialogue: &Dialogue) -> Error {
        let Some(expected) = self.expected else {
            return dialogue.silence();
        };
        let (answered, expected) = (self.pongs.len(), expected + self.in_line.unwrap_or(0));
        let text = format!("{answered} of {expected} clients of the lock answer");
        Error::new(Status::Unclear, text)
    }

    /// Lists the members by the names of their connections. Keeps the answers to pings that arrive meanwhile.
    fn list_members(&mut self, dialogue: &mut Dialogue) -> Result<Vec<Suspect>> {
        let mut commands = dialogue.commands(self.names)?;
        commands.list_clients();
        dialogue.send(commands);
        let mut members = None;
        while let Some(frame) = dialogue.next()? {
            match (frame, &mut members) {
                (Frame::Answer(Answer::Clients(Ok(list))), _) => {
                    let listed = MemberList::read(self.names, &list, None);
                    self.list = list;
                    let Some(marks) = listed.marks(self.names) else {
                        return Ok(listed.all());
                    };
                    let mut commands = Commands::of(self.names);
                    commands.which(&marks);
                    dialogue.send(commands);
                    members = Some(listed);
                }
                (Frame::Answer(Answer::Clients(Err(words))), _) => {
                    return Err(denied("list connections", &words, rule::LIST));
                }
                (Frame::Answer(Answer::Followed(followed)), Some(members)) => {
                    return Ok(std::mem::take(members).present(&followed));
                }
                (frame, _) => self.take(dialogue, frame),
            }
        }
        Err(dialogue.silence())
    }

    fn heard(&self, suspect: &Suspect) -> bool {
        self.pongs.iter().any(|pong| match (suspect.known_by, &pong.record.id) {
            (KnownBy::Member(member), MemberId::Hex(id)) => *id == member,
            (KnownBy::Legacy, MemberId::Legacy(_)) => true,
            (KnownBy::SharedConnection(shared_id), _) => pong.record.shared_id == Some(shared_id),
            _ => false,
        })
    }
}

fn state_of(standing: &Standing) -> State {
    match standing {
        Standing::Queue { state, .. } => *state,
        Standing::Foreign(ForeignStanding::Pending { .. }) => State::Waiting,
        Standing::Foreign(_) => State::Held,
    }
}

impl From<wire::Pong> for Holder {
    fn from(pong: wire::Pong) -> Self {
        let wire::Pong { record, holds, elected, holder_info, .. } = pong;
        let state = state_of(&record.standing);
        let wants = match record.standing {
            Standing::Queue { wants, .. } => Some(wants),
            Standing::Foreign(ForeignStanding::Pending { .. }) => Some(Mode::Exclusive),
            Standing::Foreign(_) => holds,
        };
        Self {
            id: record.id.to_string(),
            mode: holds,
            wants,
            state,
            elected,
            legacy: matches!(record.id, MemberId::Legacy(_)),
            foreign: matches!(record.standing, Standing::Foreign(_)),
            host: holder_info.host.as_deref().map(str::to_owned),
            pid: holder_info.pid,
            label: holder_info.label,
            since_ms: holder_info.since_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pong(id: u8, fields: &str) -> wire::Pong {
        let mode = if fields.contains("held") { "exclusive" } else { "pending" };
        let text = format!(
            r#"{{"protocol":1,"holder_id":"{id:032x}","mode":"{mode}","wants":"exclusive","queue":1,{fields}}}"#
        );
        wire::read_pong(text.as_bytes(), 0)
    }

    fn order(members: &[(u8, &str)], line: &[(u8, &str)]) -> Vec<String> {
        let read = |pongs: &[(u8, &str)]| pongs.iter().map(|(id, rest)| pong(*id, rest)).collect();
        let ordered = in_order(read(members), read(line));
        ordered.iter().map(|pong| pong.record.id.to_string()[30..].to_owned()).collect()
    }

    #[test]
    fn a_waiter_in_the_line_comes_before_later_members_without_a_ticket() {
        let holder = (9, r#""state":"held""#);
        let first = (1, r#""state":"waiting","ticket":14"#);
        let newcomer = (4, r#""state":"waiting""#);
        let in_line = |id| (id, r#""state":"waiting","ticket":15,"place":"line""#);
        assert_eq!(order(&[holder, first, newcomer], &[in_line(3)]), ["09", "01", "03", "04"]);
        assert_eq!(order(&[holder, first, newcomer], &[in_line(5)]), ["09", "01", "04", "05"]);
    }

    #[test]
    fn among_waiters_with_tickets_the_tickets_decide() {
        let called = (7, r#""state":"waiting","ticket":14"#);
        let in_line = (2, r#""state":"waiting","ticket":15,"place":"line""#);
        assert_eq!(order(&[called], &[in_line]), ["07", "02"]);
    }
}
