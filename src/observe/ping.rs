//! The pings of an observer. Frames and the time go in, and commands and answers come out. There is
//! no I/O here.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::answers::{Answers, Statement};
use crate::protocol::{Asker, Audience, Count, MemberId, Names, Ping, ReplyTo, wire};
use crate::redis::resp::{Answer, Commands, Frame};

/// What an observer publishes on its own response channel, to learn that messages reach it.
const ECHO: &[u8] = b"echo";

/// Who is asked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// Only the server, for the number of members and the entries. That takes half as many
    /// commands, and is enough for a lock without members.
    Server,
    /// The members of the lock channel.
    Channel,
    /// The members of the lock channel, and the waiters in the line.
    Line,
}

/// What a frame from the server was about.
pub(super) enum Heard {
    /// A pong or a server's reply for the open ping with this number.
    Ping(u32),
    /// A server's reply for a ping that is already closed.
    Late,
    Other(Frame),
}

/// How to count the members that got a ping. Neither simple count is reliable alone: the reply to
/// `PUBLISH` includes pattern subscribers, and a later `PUBSUB NUMSUB` misses members that have
/// just left.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counting {
    /// By the reply to `PUBLISH` and a separate `PUBSUB NUMSUB`. If the first counts more than the
    /// second, `Exact` is used instead.
    Beside,
    /// By a script that pings and counts in one step.
    Exact,
    /// By both `PUBLISH` and `PUBSUB NUMSUB`, even if their counts differ. This is the last resort
    /// if the server refuses the script that pings and counts in one step.
    WithoutScript,
}

/// The open pings of one connection, by rising numbers. A ping takes answers until it is closed,
/// however late they come.
pub(super) struct Pings {
    open: BTreeMap<u32, OpenPing>,
    /// For each response channel, the number of its ping.
    numbers: HashMap<Vec<u8>, u32>,
    /// With each ping, the observer also asks for two lists of entries (reservations and periods).
    /// This queue has the ping's number once for each list that has not come yet. The server
    /// replies in order, and those lists are its last replies to a ping. So the next reply always
    /// belongs to the ping at the front.
    owed_lists: VecDeque<u32>,
    sent: u32,
    /// The number in the name of the latest response channel. Each new response channel gets the
    /// next number.
    token: u128,
    counting: Counting,
    outbox: Vec<Commands>,
}

struct OpenPing {
    names: Names,
    reach: Reach,
    /// The ids of connections whose presence channels are counted before and after the ping, to
    /// learn whether they got it.
    watched: Vec<u128>,
    needs_echo: bool,
    /// The channels for the pongs: one for the members of the lock channel, and then one for the
    /// waiters in the line. The channel on which a pong arrives shows in which group the server has
    /// counted its sender. The pong's text is no guide, because the sender may have moved to the
    /// other group since the ping.
    responses: Vec<String>,
    /// Who has answered, and whether from the line. If a repeated pong counted twice, it would hide
    /// a silent member.
    heard: BTreeSet<(MemberId, bool)>,
    /// Whether the number of members is known. Otherwise the ping is repeated.
    is_counted: bool,
    /// By how much `PUBLISH` counted more receivers than `PUBSUB NUMSUB` counted members, when this
    /// ping was last sent. Without the script for exact counts, the same surplus twice in a row is
    /// taken for pattern subscribers, which owe no answer.
    surplus: u64,
    answers: Answers,
}

impl Pings {
    /// Begins with no pings. The channels on which pongs arrive get the numbers `token + 1`,
    /// `token + 2` and so on in their names. `token` has to be unique, or two observers would
    /// receive each other's pongs.
    pub(super) fn new(token: u128) -> Self {
        let (open, numbers, owed_lists, outbox) = Default::default();
        Self { open, numbers, owed_lists, sent: 0, token, counting: Counting::Beside, outbox }
    }

    /// Pings a lock, and returns the number of the ping. A ping that can lead to a reap has
    /// `watched`. Its answers say which of those connections were absent, and whether its echo
    /// came.
    pub(super) fn ping(&mut self, names: &Names, reach: Reach, watched: Option<Vec<u128>>) -> u32 {
        let number = self.sent;
        self.sent = number.wrapping_add(1);
        let (names, (responses, heard, answers)) = (names.clone(), Default::default());
        let ping = OpenPing {
            names,
            reach,
            needs_echo: watched.is_some(),
            watched: watched.unwrap_or_default(),
            responses,
            heard,
            is_counted: false,
            surplus: 0,
            answers,
        };
        self.send(number, ping);
        number
    }

    fn send(&mut self, number: u32, mut ping: OpenPing) {
        let mut commands = Commands::of(&ping.names);
        if ping.reach == Reach::Server {
            commands.count_at_master(ping.names.channel());
        } else {
            let to_members = self.open_response(number, &mut ping, &mut commands);
            let to_line = (ping.reach == Reach::Line)
                .then(|| self.open_response(number, &mut ping, &mut commands));
            ping.count_watched(&mut commands);
            if self.counting == Counting::Exact {
                commands.exact_ping(number, ping.names.channel(), &to_members);
            } else {
                commands.ping(number, ping.names.channel(), &to_members);
            }
            ping.count_watched(&mut commands);
            if let Some(payload) = to_line {
                commands.ask_line(number, ping.names.line(), &payload);
            }
            if ping.needs_echo {
                commands.ask_members(&ping.responses[0], ECHO);
            }
        }
        commands.list_reservations(&ping.names);
        self.outbox.push(commands);
        self.owed_lists.extend([number; 2]);
        self.open.insert(number, ping);
    }

    /// Subscribes to a new response channel, and returns the message that asks for answers there.
    fn open_response(
        &mut self,
        number: u32,
        ping: &mut OpenPing,
        commands: &mut Commands,
    ) -> Vec<u8> {
        self.token += 1;
        let reply_to = ReplyTo::Token(self.token);
        let response = ping.names.response_channel(&reply_to).to_string();
        commands.open_response((&response).into());
        self.numbers.insert(response.clone().into_bytes(), number);
        ping.responses.push(response);
        let message = Ping::new(reply_to, Asker::Observer, Audience::All);
        wire::write_ping(&ping.names, &message)
    }

    /// Returns the commands that have to be sent.
    pub(super) fn take_commands(&mut self) -> Vec<Commands> {
        std::mem::take(&mut self.outbox)
    }

    /// Handles a frame from the server. `now` and `unix_time` say when it arrived.
    pub(super) fn read(&mut self, frame: Frame, now: Instant, unix_time: Duration) -> Heard {
        match (frame, self.owed_lists.front().copied()) {
            (Frame::Message { channel, payload }, _) if self.numbers.contains_key(&channel) => {
                let number = self.numbers[&channel];
                self.open.entry(number).and_modify(|ping| ping.add_pong(&channel, payload));
                Heard::Ping(number)
            }
            (Frame::Answer(Answer::Entries(list)), Some(number)) => {
                self.owed_lists.pop_front();
                let Some(ping) = self.open.get_mut(&number) else { return Heard::Late };
                ping.answers.add_entries(list, unix_time);
                let is_last = self.owed_lists.front() != Some(&number);
                if is_last && ping.is_counted {
                    ping.answers.delivered_at = Some(now);
                } else if is_last && let Some(ping) = self.remove(number) {
                    let (heard, answers) = Default::default();
                    self.send(number, OpenPing { heard, answers, ..ping });
                }
                Heard::Ping(number)
            }
            (Frame::Answer(answer), Some(number)) => self.read_count(number, answer),
            (frame, _) => Heard::Other(frame),
        }
    }

    fn read_count(&mut self, number: u32, answer: Answer) -> Heard {
        let Some(ping) = self.open.get_mut(&number) else {
            return Heard::Other(Frame::Answer(answer));
        };
        match answer {
            Answer::Counted(members) | Answer::Pinged(_, Count::Exact(members)) => {
                ping.count(members)
            }
            Answer::Pinged(_, Count::Beside { receivers, members }) => {
                let surplus = receivers.saturating_sub(members);
                // `PUBLISH` may have counted more receivers than there are members. They are
                // pattern subscribers, or members that were just leaving. If the server refuses the
                // script that counts exactly, compare two attempts: leaving members are gone at the
                // second, so an unchanged surplus is taken for pattern subscribers.
                let is_lasting =
                    self.counting == Counting::WithoutScript && surplus == ping.surplus;
                ping.surplus = surplus;
                if surplus == 0 || is_lasting {
                    ping.count(receivers - surplus);
                } else if self.counting == Counting::Beside {
                    self.counting = Counting::Exact;
                }
            }
            Answer::Pinged(_, Count::Unknown) => self.counting = Counting::Beside,
            Answer::ExactRefused(..) | Answer::NotAtomic(_) => {
                self.counting = Counting::WithoutScript
            }
            Answer::InLine(_, waiters) => ping.answers.line.asked = waiters,
            Answer::Followed(present) if !ping.watched.is_empty() => {
                let absent = ping.watched.iter().zip(present).filter(|(_, is_there)| !is_there);
                ping.answers.absent.extend(absent.map(|(id, _)| *id));
            }
            answer => return Heard::Other(Frame::Answer(answer)),
        }
        Heard::Ping(number)
    }

    /// The lock of the open ping to which the server's next reply belongs.
    pub(super) fn awaited_lock(&self) -> Option<&Names> {
        Some(&self.open.get(self.owed_lists.front()?)?.names)
    }

    /// Whether the server owes replies to a ping.
    pub(super) fn awaits_server(&self) -> bool {
        !self.owed_lists.is_empty()
    }

    /// The numbers of the open pings, the oldest first.
    pub(super) fn open(&self) -> impl DoubleEndedIterator<Item = u32> + ExactSizeIterator {
        self.open.keys().copied()
    }

    /// The answers to a ping, which has to be open.
    pub(super) fn answers(&self, number: u32) -> &Answers {
        &self.open[&number].answers
    }

    /// Keeps only the entries that `is_left` selects among the answers to ping `number`
    /// ([`Answers::retain_entries`]). Call this after removing the other entries from the server.
    /// Does nothing if the ping is closed.
    pub(super) fn retain_entries(&mut self, number: u32, is_left: impl Fn(&Statement) -> bool) {
        self.open.entry(number).and_modify(|ping| ping.answers.retain_entries(is_left));
    }

    /// Stops listening to the answers of a ping, and returns them.
    pub(super) fn close(&mut self, number: u32) -> Answers {
        let mut answers = self.remove(number).map(|ping| ping.answers).unwrap_or_default();
        // Free unused memory, because a list of all locks keeps the answers of very many pings.
        answers.pongs.shrink_to_fit();
        answers
    }

    fn remove(&mut self, number: u32) -> Option<OpenPing> {
        let mut ping = self.open.remove(&number)?;
        let mut commands = Commands::of(&ping.names);
        for response in ping.responses.drain(..) {
            self.numbers.remove(response.as_bytes());
            commands.drop_response((&response).into());
        }
        self.outbox.push(commands);
        Some(ping)
    }
}

impl OpenPing {
    fn count(&mut self, members: u64) {
        self.answers.channel.asked = members;
        self.is_counted = true;
    }

    fn count_watched(&self, commands: &mut Commands) {
        let presence: Vec<_> =
            self.watched.iter().map(|id| self.names.token_channel(*id)).collect();
        if !presence.is_empty() {
            commands.which(&presence);
        }
    }

    fn add_pong(&mut self, channel: &[u8], payload: Vec<u8>) {
        if self.needs_echo && payload == ECHO {
            self.answers.is_echoed = true;
            return;
        }
        let Answers { pongs, channel: members, line, .. } = &mut self.answers;
        let mut answer = Statement::read(payload, u32::try_from(pongs.len()).unwrap_or(u32::MAX));
        answer.pong.in_line = self.responses[0].as_bytes() != channel;
        if self.heard.insert((answer.pong.record.id.clone(), answer.pong.in_line)) {
            let turnout = if answer.pong.in_line { line } else { members };
            turnout.answered += 1;
            pongs.push(answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::answers::tests::answers;

    fn feed(pings: &mut Pings, frame: Frame) {
        pings.read(frame, Instant::now(), Duration::ZERO);
    }

    fn reply(pings: &mut Pings, count: Answer) {
        for answer in [count, Answer::Entries(Ok(Vec::new())), Answer::Entries(Ok(Vec::new()))] {
            feed(pings, Frame::Answer(answer));
        }
    }

    fn pong(pings: &mut Pings, id: u8) {
        let channel = pings.numbers.keys().next().unwrap().clone();
        let payload = answers(&[(id, r#""state":"waiting""#)]).pongs.remove(0).payload;
        feed(pings, Frame::Message { channel, payload });
    }

    fn beside(receivers: u64, members: u64) -> Answer {
        Answer::Pinged(0, Count::Beside { receivers, members })
    }

    fn pinged() -> Pings {
        let mut pings = Pings::new(1 << 100);
        pings.ping(&Names::new("a").unwrap(), Reach::Channel, None);
        pings
    }

    #[test]
    fn a_repeated_answer_does_not_stand_for_a_silent_member() {
        let mut pings = pinged();
        reply(&mut pings, beside(2, 2));
        pong(&mut pings, 1);
        pong(&mut pings, 1);
        assert!(pings.answers(0).hides_holder());
        pong(&mut pings, 2);
        assert!(pings.answers(0).is_complete());
    }

    #[test]
    fn the_answer_of_a_member_that_has_left_does_not_stand_for_a_silent_one() {
        let mut pings = pinged();
        pong(&mut pings, 1);
        reply(&mut pings, beside(2, 1));
        assert!(!pings.answers(0).is_delivered());
        reply(&mut pings, Answer::Pinged(0, Count::Exact(1)));
        assert!(pings.answers(0).is_delivered() && pings.answers(0).hides_holder());
    }

    #[test]
    fn without_scripts_a_surplus_that_stays_counts_as_pattern_subscribers() {
        let mut pings = pinged();
        for count in
            [beside(3, 1), Answer::ExactRefused(0, String::new()), beside(2, 1), beside(2, 1)]
        {
            assert!(!pings.answers(0).is_delivered());
            reply(&mut pings, count);
        }
        pong(&mut pings, 1);
        assert!(pings.answers(0).is_complete());
    }
}
