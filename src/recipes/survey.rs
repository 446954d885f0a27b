//! Pings of an observer, many at a time, and their answers.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use crate::api::holders::{absent, read_as_observer};
use crate::api::{Holder, Member, Period};
use crate::base::error::{Error, Result};
use crate::base::random::unique_id;
use crate::protocol::{Asker, Audience, Count, Names, Ping, ReplyTo, State, wire};
use crate::resp::{Answer, Commands, Dialogue, Frame, ListedEntry};

/// For how many locks commands are sent before their replies are read. More would fill the buffers at both ends.
pub(super) const AT_ONCE: usize = 250;
/// How many pings may lack answers before the next ones wait. A member with many locks must not fall behind.
const UNANSWERED: usize = 1_000;

/// The answers to one ping on a lock channel. Waiters in the line are not asked.
#[derive(Default)]
pub(super) struct Answers {
    /// The pongs as they came.
    pongs: Vec<Vec<u8>>,
    /// The reservations and periods.
    entries: Vec<ListedEntry>,
    /// Why the server could not list them.
    unlisted: Option<Error>,
    /// How many of the two lists of reservations have come. They come behind the count.
    lists: u8,
    /// How many members got the ping. `None` until the server has said it.
    members: Option<u64>,
}

/// A pong as it came, and what it says.
pub(super) type Seen<'a> = (&'a [u8], wire::Pong, Holder);

impl Answers {
    fn add_entries(&mut self, entries: &std::result::Result<Vec<ListedEntry>, Box<Error>>) {
        match entries {
            Ok(entries) => {
                self.entries.extend(entries.iter().filter(|one| !one.is_pause()).cloned())
            }
            Err(error) => self.unlisted = Some(Error::clone(error)),
        }
        self.lists += 1;
    }

    /// Whether the server has said who got the ping, and who has a reservation.
    pub(super) fn is_delivered(&self) -> bool {
        self.lists == 2
    }

    /// Whether the server and all members have answered.
    pub(super) fn is_complete(&self) -> bool {
        self.is_delivered() && self.silent() == 0
    }

    /// Fails if the server could not list the reservations and periods.
    pub(super) fn check_entries(&self) -> Result<()> {
        self.unlisted.clone().map_or(Ok(()), Err)
    }

    /// Fails if no holder has answered, and the server could not say whether one is away.
    pub(super) fn check_holders(&self) -> Result<()> {
        self.check_entries().or_else(|error| self.holders().next().map(drop).ok_or(error))
    }

    /// How many members have not answered.
    pub(super) fn silent(&self) -> u64 {
        self.members.map_or(1, |members| members.saturating_sub(self.pongs.len() as u64))
    }

    /// How many members are silent and unknown. The old connection of a holder that is away may still be there.
    pub(super) fn unknown(&self) -> u64 {
        self.silent().saturating_sub(self.away().count() as u64)
    }

    /// The members that have answered.
    pub(super) fn members(&self) -> impl Iterator<Item = Seen<'_>> {
        read(self.pongs.iter().map(Vec::as_slice))
    }

    /// The holders that have answered.
    pub(super) fn holders(&self) -> impl Iterator<Item = Seen<'_>> {
        self.members().filter(|(.., member)| member.state == State::Held)
    }

    /// The holders that have a reservation.
    pub(super) fn reserved(&self) -> impl Iterator<Item = Seen<'_>> {
        read(self.entries.iter().map(|entry| entry.pong.as_bytes()))
    }

    /// The holders that have a reservation, and have not answered. Readers on a shared connection count once.
    pub(super) fn away(&self) -> impl Iterator<Item = Seen<'_>> {
        let rivals = if self.entries.is_empty() { 0 } else { self.pongs.len() };
        let rivals: Vec<_> = self.members().take(rivals).map(|(_, pong, _)| pong).collect();
        let away = absent(&self.entries, rivals.iter()).into_iter();
        away.map(|(payload, pong)| (payload, pong.clone(), pong.into()))
    }

    /// All that is known of a holder.
    pub(super) fn describe(&self, (_, pong, holder): Seen<'_>, away: bool) -> Member {
        let period = Period::of(&pong.record.id, away, &self.entries);
        Member { database: pong.holder_info.db, away, period, ..holder.into() }
    }
}

fn read<'a>(pongs: impl Iterator<Item = &'a [u8]>) -> impl Iterator<Item = Seen<'a>> {
    (0..).zip(pongs).map(|(number, payload)| {
        let pong = read_as_observer(payload, number);
        (payload, pong.clone(), pong.into())
    })
}

/// The open pings of one dialogue, by rising numbers. A ping takes answers until it is closed, however late they come.
#[derive(Default)]
pub(super) struct Survey<'a> {
    open: BTreeMap<u32, OpenPing<'a>>,
    /// The numbers by response channel.
    numbers: HashMap<Vec<u8>, u32>,
    /// The ping of each list of reservations that the server still owes.
    owed_lists: VecDeque<u32>,
    sent: u32,
}

struct OpenPing<'a> {
    names: &'a Names,
    response: String,
    answers: Answers,
}

impl<'a> Survey<'a> {
    /// Forgets the reservations in the answers to a ping that have been removed since.
    pub(super) fn retain_reserved(&mut self, ping: u32, is_left: impl Fn(Seen<'_>) -> bool) {
        let Some(OpenPing { answers, .. }) = self.open.get_mut(&ping) else { return };
        answers.entries.retain(|entry| read(std::iter::once(entry.pong.as_bytes())).all(&is_left));
    }

    /// Pings a lock, and returns the number of the ping.
    pub(super) fn ping(&mut self, dialogue: &mut Dialogue, names: &'a Names) -> u32 {
        let reply_to = ReplyTo::Token(unique_id());
        let response = names.response_channel(&reply_to).to_string();
        let ping = Ping { reply_to, asker: Asker::Observer, audience: Audience::All };
        let number = self.sent;
        self.sent = number.wrapping_add(1);
        let mut commands = Commands::of(names);
        commands.open_response((&response).into());
        commands.ping(number, names.channel(), &wire::write_ping(names, &ping));
        commands.list_reservations(names);
        dialogue.send(commands);
        self.owed_lists.extend([number; 2]);
        self.numbers.insert(response.clone().into_bytes(), number);
        self.open.insert(number, OpenPing { names, response, answers: Answers::default() });
        number
    }

    /// Reads a frame. Returns the number of the open ping that it answers, if there is one.
    pub(super) fn read(&mut self, frame: &Frame) -> Option<u32> {
        let number = match frame {
            Frame::Message { channel, .. } => *self.numbers.get(channel)?,
            Frame::Answer(Answer::Pinged(number, _)) => *number,
            Frame::Answer(Answer::Entries(_)) => self.owed_lists.pop_front()?,
            _ => return None,
        };
        let answers = &mut self.open.get_mut(&number)?.answers;
        match frame {
            Frame::Message { payload, .. } => answers.pongs.push(payload.clone()),
            // The receivers include pattern subscribers, and the members those that have come since.
            Frame::Answer(Answer::Pinged(_, Count::Beside { receivers, members })) => {
                answers.members = Some(*receivers.min(members));
            }
            Frame::Answer(Answer::Entries(entries)) => answers.add_entries(entries),
            _ => {}
        }
        Some(number)
    }

    /// The answers to an open ping.
    pub(super) fn answers(&self, number: u32) -> &Answers {
        static NONE: Answers = Answers {
            pongs: Vec::new(),
            entries: Vec::new(),
            unlisted: None,
            lists: 0,
            members: None,
        };
        self.open.get(&number).map_or(&NONE, |ping| &ping.answers)
    }

    /// The numbers of the open pings, the oldest first.
    pub(super) fn open(&self) -> impl DoubleEndedIterator<Item = u32> + ExactSizeIterator {
        self.open.keys().copied()
    }

    /// Stops listening to the answers of a ping, and returns them.
    pub(super) fn close(&mut self, dialogue: &mut Dialogue, number: u32) -> Answers {
        let Some(ping) = self.open.remove(&number) else { return Answers::default() };
        self.numbers.remove(ping.response.as_bytes());
        let mut commands = Commands::of(ping.names);
        commands.drop_response((&ping.response).into());
        dialogue.send(commands);
        ping.answers
    }

    /// Waits for the next frame: for the server until the dialogue's deadline, for members until `until`.
    pub(super) fn next_frame(
        &self,
        dialogue: &mut Dialogue,
        until: Instant,
    ) -> Result<Option<Frame>> {
        if self.owed_lists.is_empty() {
            return dialogue.next_until(until);
        }
        dialogue.next()?.ok_or_else(|| dialogue.silence()).map(Some)
    }
}

/// Counts the members of each lock, and lists its entries. That takes half the commands of a ping, and is all there is to
/// know of a lock without members.
pub(super) fn count_all(dialogue: &mut Dialogue, locks: &[Names]) -> Result<Vec<Answers>> {
    for names in locks {
        let mut commands = Commands::of(names);
        commands.count_at_master(names.channel());
        commands.list_reservations(names);
        dialogue.send(commands);
    }
    let mut all: Vec<_> = locks.iter().map(|_| Answers::default()).collect();
    for answers in &mut all {
        while !answers.is_delivered() {
            match dialogue.next()?.ok_or_else(|| dialogue.silence())? {
                Frame::Answer(Answer::Counted(members)) => answers.members = Some(members),
                Frame::Answer(Answer::Entries(entries)) => answers.add_entries(&entries),
                _ => {}
            }
        }
    }
    Ok(all)
}

/// Pings each lock, and waits until all members have answered, or until none has for the time `patience`. The server
/// has the time that is left of the dialogue for each batch of pings.
pub(super) fn ping_all(
    dialogue: &mut Dialogue,
    locks: &[&Names],
    patience: Duration,
) -> Result<Vec<Answers>> {
    let mut all: Vec<_> = locks.iter().map(|_| Answers::default()).collect();
    let (mut survey, mut batches) = (Survey::default(), locks.chunks(AT_ONCE).peekable());
    let (limit, mut window, mut until) = (dialogue.time_left(), UNANSWERED, Instant::now());
    while batches.peek().is_some() || !survey.open.is_empty() {
        let has_room = survey.owed_lists.is_empty() && survey.open.len() < window;
        if let Some(batch) = batches.next_if(|_| has_room) {
            dialogue.set_deadline(Instant::now() + limit);
            for names in batch {
                survey.ping(dialogue, names);
            }
        }
        match survey.next_frame(dialogue, until)? {
            Some(frame) => {
                let Some(number) = survey.read(&frame) else { continue };
                until = Instant::now() + patience;
                if survey.answers(number).is_complete() {
                    all[number as usize] = survey.close(dialogue, number);
                    // A member that was only slow sets the pace again.
                    window = window.min(survey.open.len() + UNANSWERED);
                }
            }
            None if batches.peek().is_none() => break,
            // Members that stand still do not make room.
            None => window *= 2,
        }
    }
    for (closed, number) in (1..).zip(survey.open().collect::<Vec<_>>()) {
        all[number as usize] = survey.close(dialogue, number);
        if closed % UNANSWERED == 0 {
            dialogue.set_deadline(Instant::now() + limit);
            dialogue.round_trip()?;
        }
    }
    Ok(all)
}
