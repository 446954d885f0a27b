//! Sends an observer's pings and other questions on its connection, and waits for the answers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::answers::Answers;
use super::conversation::Conversation;
use super::gaps::Gap;
use super::ping::{Heard, Pings, Reach};
use crate::api::Client;
use crate::base::error::Result;
use crate::base::random::unique_id;
use crate::connection::Via;
use crate::protocol::{Name, Names};
use crate::redis::resp::{Answer, Commands, Frame, Lacks, Reason, Reply, rule};
use crate::redis::server::BlockingConnection;

/// The most locks whose commands are sent in one batch, before any reply is read. A larger batch
/// would fill the socket buffers of client and server. All locks of one semaphore fit into one
/// batch.
pub(super) const AT_ONCE: usize = 260;
/// How many pings may be unanswered before the next ones wait. Otherwise a client that holds many
/// locks would fall behind with its pongs.
const UNANSWERED: usize = 1_000;

/// Asks a server about locks without joining them. While it waits for any reply, it also records
/// the answers to its open pings.
pub(crate) struct Observer<'a> {
    pub(super) server: &'a mut dyn Conversation,
    pub(super) pings: Pings,
    /// Whether to warn of a [`Gap`].
    is_view: bool,
    /// Whether the server has denied this user the entries of a lock.
    pub(super) lacks_entries: bool,
}

impl Client {
    /// Calls `ask` with an observer at the master of a lock. The connection stays open for the next
    /// call, so `ask` has to close its pings before it returns `Ok`.
    pub(super) fn observe<T>(
        &self,
        names: &Names,
        timeout: Duration,
        ask: impl Fn(&mut Observer) -> Result<T>,
    ) -> Result<T> {
        let talk = |blocking: &mut BlockingConnection| {
            ask(&mut Observer::of(blocking, names, unique_id()))
        };
        let via = |until| Via::Pooled { until, cancellation: &self.cancellation };
        self.converse_via(via, names.slot(), timeout, talk)
    }

    /// Like [`observe`](Self::observe), on a connection that ends with the call. The call cannot be
    /// cancelled.
    pub(super) fn observe_once<T>(
        &self,
        names: &Names,
        timeout: Duration,
        ask: impl Fn(&mut Observer) -> Result<T>,
    ) -> Result<T> {
        let talk = |blocking: &mut BlockingConnection| {
            ask(&mut Observer::of(blocking, names, unique_id()))
        };
        self.converse(names.slot(), timeout, talk)
    }
}

impl<'a> Observer<'a> {
    /// `id` has to be unique, because the names of the response channels are made from it.
    pub(super) fn new(server: &'a mut dyn Conversation, id: u128) -> Self {
        Self { server, pings: Pings::new(id), is_view: false, lacks_entries: false }
    }

    /// Makes an observer for one name. Its questions fail at a server that may not grant that lock,
    /// such as a replica.
    pub(crate) fn of(server: &'a mut dyn Conversation, names: &Names, id: u128) -> Self {
        server.observe(names);
        Self::new(server, id)
    }

    /// Says that a program has asked for the answers, and has to be warned of gaps in them.
    pub(super) fn warn_of_gaps(&mut self) -> &mut Self {
        self.is_view = true;
        self
    }

    pub(super) fn note_gap(&self, gap: Gap) {
        if self.is_view {
            gap.warn();
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.server.now()
    }

    pub(super) fn time_left(&self) -> Duration {
        self.server.deadline().saturating_duration_since(self.now())
    }

    /// Sets the deadline for the server's replies to `time` from now.
    pub(super) fn allow(&mut self, time: Duration) {
        let until = self.now() + time;
        self.server.set_deadline(until);
    }

    /// Sends commands about a lock.
    pub(super) fn send(&mut self, names: &Names, add: impl FnOnce(&mut Commands)) {
        let mut commands = Commands::of(names);
        add(&mut commands);
        self.server.send(commands);
    }

    /// Sends a command. [`reply`](Self::reply) returns the reply.
    pub(super) fn ask(&mut self, words: &[&str]) {
        let mut commands = Commands::default();
        commands.question(words);
        self.server.send(commands);
    }

    /// Waits for the reply to `ask_existing`: how many of the keys exist. `None` if the user may
    /// not run `EXISTS`.
    pub(super) fn existing(&mut self) -> Result<Option<usize>> {
        Ok(if_allowed(self.reply()?)?.and_then(|count| count.text()?.parse().ok()))
    }

    /// Asks which of these channels have subscribers. [`followed`](Self::followed) returns the
    /// reply. In a cluster they have to be in the hash slot of `names`.
    pub(super) fn ask_followed(&mut self, names: &Names, channels: &[Name<'_>]) {
        self.send(names, |commands| commands.which(channels));
    }

    pub(super) fn followed(&mut self) -> Result<Vec<bool>> {
        self.answer(|answer| if let Answer::Followed(all) = answer { Some(all) } else { None })
    }

    /// Publishes to an unused channel, to learn whether this user may use the lock's channels.
    /// [`is_allowed`](Self::is_allowed) returns the reply.
    pub(super) fn ask_if_allowed(&mut self, names: &Names) {
        self.send(names, |commands| commands.publish_as_question(names.token_channel(0), ""));
    }

    pub(super) fn is_allowed(&mut self) -> Result<bool> {
        Ok(self.reply()?.reason() != Some(Reason::Forbidden(Lacks::Name)))
    }

    /// Waits for the reply to `count_as_question`. `None` if the server refuses it.
    pub(super) fn count(&mut self) -> Result<Option<u64>> {
        Ok(count_in(self.any_reply()?))
    }

    /// Tries `CLIENT KILL` with an id that no connection has.
    pub(super) fn check_right_to_kill(&mut self) -> Result<()> {
        self.ask(&["CLIENT", "KILL", "ID", &i64::MAX.to_string()]);
        accepted(self.reply()?, rule::KILL).map(drop)
    }

    /// Waits for the reply to [`ask`](Self::ask). Fails if the server is busy or loads its data, so
    /// that no caller takes that for an empty answer.
    pub(super) fn reply(&mut self) -> Result<Reply> {
        match self.any_reply()? {
            Reply::Refused(refusal) if refusal.reason.is_not_ready() => Err(refusal.error("")),
            reply => Ok(reply),
        }
    }

    fn any_reply(&mut self) -> Result<Reply> {
        self.answer(|answer| if let Answer::Reply(reply) = answer { Some(reply) } else { None })
    }

    /// Waits for the next reply that `pick` takes.
    pub(super) fn answer<T>(&mut self, pick: impl Fn(Answer) -> Option<T>) -> Result<T> {
        loop {
            if let Heard::Other(Frame::Answer(answer)) = self.next()?
                && let Some(reply) = pick(answer)
            {
                return Ok(reply);
            }
        }
    }

    /// Waits for the next frame, and fails if none comes before the deadline.
    pub(super) fn next(&mut self) -> Result<Heard> {
        self.next_until(self.server.deadline())?.ok_or_else(|| self.server.silence())
    }

    /// Waits for the next frame until this time, or until the deadline.
    pub(super) fn next_until(&mut self, until: Instant) -> Result<Option<Heard>> {
        let Some(mut frame) = self.server.next_until(until)? else { return Ok(None) };
        if let Frame::Answer(Answer::EntriesDenied(lacks)) = frame {
            if let Some(names) = self.pings.awaited_lock() {
                self.note_gap(Gap::Entries(names.clone(), lacks));
            }
            self.lacks_entries = true;
            frame = Frame::Answer(Answer::Entries(Ok(Vec::new())));
        }
        if self.server.may_have_other_masters() {
            self.note_gap(Gap::OtherMasters);
        }
        let (now, unix_time) = (self.now(), self.server.unix_time());
        Ok(Some(self.with_pings(|pings| pings.read(frame, now, unix_time))))
    }

    /// Waits for the next frame. While the server owes replies to a ping, this waits until the
    /// deadline, and then fails. If only pongs are missing, it waits until `until`, and returns
    /// `None`.
    pub(super) fn next_of_pings(&mut self, until: Instant) -> Result<Option<Heard>> {
        if self.pings.awaits_server() { self.next().map(Some) } else { self.next_until(until) }
    }

    /// Calls `change` with the pings, and then sends the commands that this has queued.
    pub(super) fn with_pings<T>(&mut self, change: impl FnOnce(&mut Pings) -> T) -> T {
        let result = change(&mut self.pings);
        for commands in self.pings.take_commands() {
            self.server.send(commands);
        }
        result
    }

    pub(super) fn ping(&mut self, names: &Names, reach: Reach) -> u32 {
        self.with_pings(|pings| pings.ping(names, reach, None))
    }

    pub(super) fn close(&mut self, ping: u32) -> Answers {
        self.with_pings(|pings| pings.close(ping))
    }

    /// Pings each lock, and waits until all clients have answered, or until no answer has come for
    /// the time `patience`. For each batch of pings, the server gets as much time as was left at
    /// the call.
    pub(super) fn ping_all(
        &mut self,
        locks: &[(&Names, Reach)],
        patience: Duration,
    ) -> Result<Vec<Answers>> {
        self.ping_by(UNANSWERED, locks, patience)
    }

    /// Like [`ping_all`](Self::ping_all), but sends no further batch while `most` pings are open
    /// and answers keep coming.
    pub(super) fn ping_by(
        &mut self,
        most: usize,
        locks: &[(&Names, Reach)],
        patience: Duration,
    ) -> Result<Vec<Answers>> {
        let mut all: Vec<_> = locks.iter().map(|_| Answers::default()).collect();
        // For each open ping, the index of its lock in `locks` and `all`.
        let mut open = BTreeMap::new();
        let mut unsent = locks.iter().enumerate();
        let limit = self.time_left();
        let mut window = most;
        let mut until = self.now();
        while unsent.len() + open.len() > 0 {
            if unsent.len() > 0 && !self.pings.awaits_server() && open.len() < window {
                self.allow(limit);
                for (at, (names, reach)) in unsent.by_ref().take(AT_ONCE.min(most)) {
                    open.insert(self.ping(names, *reach), at);
                }
            }
            match self.next_of_pings(until)? {
                Some(Heard::Ping(ping)) => {
                    until = self.now() + patience;
                    if self.pings.answers(ping).is_complete()
                        && let Some(at) = open.remove(&ping)
                    {
                        all[at] = self.close(ping);
                        // Answers are coming again, so shrink `window`, the limit on open pings, if
                        // it was enlarged below. Otherwise a member that was only slow would be
                        // flooded with pings.
                        window = window.min(open.len() + most);
                    }
                }
                Some(_) => {}
                None if unsent.len() == 0 => break,
                // No answer has come in time. Pings to stalled members stay open, so the remaining
                // locks would never be pinged. Raise the limit on open pings.
                None => window *= 2,
            }
        }
        for (closed, (ping, at)) in (1..).zip(open) {
            all[at] = self.close(ping);
            if closed % UNANSWERED == 0 {
                self.allow(limit);
                self.send(locks[at].0, Commands::alive);
                self.answer(|answer| (answer == Answer::Alive).then_some(()))?;
            }
        }
        Ok(all)
    }
}

/// The number in a reply to `count_as_question`.
pub(super) fn count_in(reply: Reply) -> Option<u64> {
    reply.pairs().into_iter().find_map(|(_, count)| count.text()?.parse().ok())
}

/// Fails if the reply is a refusal. `rule` is the ACL rule that allows the command.
pub(super) fn accepted(reply: Reply, rule: &str) -> Result<Reply> {
    let Reply::Refused(refusal) = reply else { return Ok(reply) };
    Err(refusal.with_remedy(refusal.error(""), rule))
}

/// `None` if the user may not send the command. Fails for any other refusal.
pub(super) fn if_allowed(reply: Reply) -> Result<Option<Reply>> {
    if reply.reason().is_some_and(Reason::is_final) {
        return Ok(None);
    }
    accepted(reply, "").map(Some)
}
