//! Pings many locks at once, as an observer.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::api::Holder;
use crate::api::holders::read_as_observer;
use crate::base::error::Result;
use crate::protocol::{Asker, Audience, Count, Names, Ping, ReplyTo, State, wire};
use crate::resp::{Answer, Commands, Dialogue, Frame};

/// How many pings are sent before their replies are read. More would fill the server's buffers for the members.
const AT_ONCE: usize = 250;

/// The answers of the members on one lock channel. Waiters in the line are not asked.
#[derive(Default)]
pub(super) struct Answers {
    /// The pongs as they came.
    pongs: Vec<Vec<u8>>,
    /// The pongs in the reservations.
    reserved: Vec<Vec<u8>>,
    /// How many members got the ping. `None` until the server has said it.
    members: Option<u64>,
}

/// A pong as it came, and what it says.
pub(super) type Seen<'a> = (&'a [u8], wire::Pong, Holder);

impl Answers {
    /// How many members have not answered.
    pub(super) fn silent(&self) -> u64 {
        self.members.map_or(1, |members| members.saturating_sub(self.pongs.len() as u64))
    }

    /// The members that have answered.
    pub(super) fn members(&self) -> impl Iterator<Item = Seen<'_>> {
        read(&self.pongs)
    }

    /// The holders that have answered.
    pub(super) fn holders(&self) -> impl Iterator<Item = Seen<'_>> {
        self.members().filter(|(.., member)| member.state == State::Held)
    }

    /// The holders that have a reservation, and have not answered. Readers on a shared connection count once.
    pub(super) fn away(&self) -> impl Iterator<Item = Seen<'_>> {
        let mut known: BTreeSet<_> = self.members().map(|(_, pong, _)| pong.record.id).collect();
        read(&self.reserved).filter(move |(_, pong, _)| known.insert(pong.record.id.clone()))
    }
}

fn read(pongs: &[Vec<u8>]) -> impl Iterator<Item = Seen<'_>> {
    (0..).zip(pongs).map(|(number, payload)| {
        let pong = read_as_observer(payload, number);
        (&payload[..], pong.clone(), pong.into())
    })
}

/// Pings each lock, and waits until all members have answered, or until none has for the time `patience`. Passes other
/// frames to `other`.
pub(super) fn survey(
    dialogue: &mut Dialogue,
    locks: &[&Names],
    patience: Duration,
    mut other: impl FnMut(Frame),
) -> Result<Vec<Answers>> {
    let reply_to = ReplyTo::Token(Uuid::now_v7().as_u128());
    let ping = Ping { reply_to, asker: Asker::Observer, audience: Audience::All };
    let mut answers: Vec<_> = locks.iter().map(|_| Answers::default()).collect();
    let mut places = HashMap::new();
    // Each lock has two lists of reservations. They come behind its count.
    let (mut sent, mut lists, mut complete) = (0, 0, 0);
    let mut until = Instant::now();
    while complete < locks.len() || lists < 2 * sent {
        if lists == 2 * sent {
            for names in locks[sent..].iter().take(AT_ONCE) {
                let response = names.response_channel(&ping.reply_to);
                let mut commands = Commands::of(names);
                commands.open_response(response);
                commands.ping(sent as u32, names.channel(), &wire::write_ping(names, &ping));
                commands.list_reservations(names);
                dialogue.send(commands);
                places.insert(response.to_string().into_bytes(), sent);
                sent += 1;
            }
        }
        let frame = match lists < 2 * locks.len() {
            true => Some(dialogue.next()?.ok_or_else(|| dialogue.silence())?),
            false => dialogue.next_until(until)?,
        };
        let (at, pong, members) = match frame {
            None => break,
            Some(Frame::Message { channel, payload }) if places.contains_key(&channel) => {
                (places[&channel], Some(payload), None)
            }
            // The receivers include pattern subscribers, and the members those that have come since.
            Some(Frame::Answer(Answer::Pinged(at, Count::Beside { receivers, members }))) => {
                (at as usize, None, Some(receivers.min(members)))
            }
            Some(Frame::Answer(Answer::Entries(pongs))) => {
                let at = lists / 2;
                answers[at].reserved.extend(pongs.into_iter().map(String::into_bytes));
                lists += 1;
                (at, None, None)
            }
            Some(frame) => {
                other(frame);
                continue;
            }
        };
        let one = &mut answers[at];
        let was_complete = one.silent() == 0;
        one.pongs.extend(pong);
        one.members = members.or(one.members);
        complete += usize::from(!was_complete && one.silent() == 0);
        until = Instant::now() + patience;
    }
    for names in locks {
        let mut commands = Commands::of(names);
        commands.drop_response(names.response_channel(&ping.reply_to));
        dialogue.send(commands);
    }
    Ok(answers)
}
