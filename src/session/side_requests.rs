//! What a connection does beside the protocol of its locks: it counts channels, asks for a semaphore's holders, begins and ends periods, and passes on requests for an eviction.

use std::time::{Duration, Instant};

use super::events::{AttemptId, Eviction};
use super::session::{Counted, HoldersKnown, Session};
use crate::protocol::{Entry, HolderId, Name, Names, ReplyTo, hold};
use crate::resp::{Commands, Holders, Said};
use crate::transport::Transport;

impl<T: Transport> Session<T> {
    /// Asks which of these channels have subscribers. In a cluster they have to be in the slot of `names`.
    pub(crate) fn count(
        &mut self,
        names: &Names,
        channels: &[String],
        then: Counted,
        now: Instant,
    ) {
        let Ok(stream) = &mut self.stream else { return };
        let mut commands = Commands::of(names);
        commands.which(&channels.iter().map(Name::from).collect::<Vec<_>>());
        stream.queue(&mut commands, now, None);
        self.counts.push_back(then);
        self.write(now);
    }

    /// Asks for the holders of the semaphore of which this lock is a part.
    pub(crate) fn ask_holders(
        &mut self,
        names: &Names,
        slots: &[Names],
        then: HoldersKnown,
        now: Instant,
    ) {
        let Ok(stream) = &mut self.stream else { return };
        let (mut questions, count) = Holders::questions(names, slots);
        stream.queue(&mut questions, now, None);
        self.questions.push_back((count, Vec::new(), then));
        self.write(now);
    }

    pub(super) fn take_said(&mut self, said: Said) {
        let Some((count, answers, _)) = self.questions.front_mut() else { return };
        answers.push(said);
        if answers.len() == *count
            && let Some((_, answers, then)) = self.questions.pop_front()
        {
            then(Holders::read(answers));
        }
    }

    /// Sends a period for the hold of this attempt, unless this connection has sent one.
    pub(crate) fn begin_period(
        &mut self,
        names: &Names,
        attempt: AttemptId,
        span: Duration,
        now: Instant,
    ) {
        self.change(names, now, |channel, stream, _| {
            channel.tell_hold(attempt, hold::Input::BeginPeriod(span), now, stream)
        });
        self.write(now);
    }

    /// Removes the period of a writer with this id. Unlike another connection, this one cannot overtake its own period.
    pub(crate) fn remove_period(
        &mut self,
        names: &Names,
        attempt: AttemptId,
        holder: HolderId,
        now: Instant,
    ) {
        self.change(names, now, |channel, stream, _| {
            channel.tell_hold(attempt, hold::Input::PeriodUnused, now, stream)
        });
        let Ok(stream) = &mut self.stream else { return };
        let mut commands = Commands::of(names);
        commands.try_remove_period(names, holder);
        stream.queue(&mut commands, now, None);
        self.write(now);
    }

    /// The reservation of the hold of this attempt.
    pub(crate) fn entry_of(&self, names: &Names, attempt: AttemptId) -> Option<Entry> {
        let mut holders = self.channels.get(names)?.holders();
        holders.find(|request| request.attempt() == attempt)?.entry().cloned()
    }

    /// Tells the holders of a lock that somebody asks for their eviction, on this presence channel.
    pub(super) fn asked_to_evict(&self, names: &Names, channel: &[u8]) {
        let Some(state) = self.channels.get(names) else { return };
        let presence = state.follower().map(|member| member.presence_channel().to_string());
        let Some(presence) = presence.filter(|presence| presence.as_bytes() == channel) else {
            return;
        };
        let holds: Vec<_> =
            state.holders().map(|request| (request.observer.clone(), request.attempt())).collect();
        if let (Some((first, _)), ReplyTo::Token(connection)) =
            (holds.first().cloned(), names.reply_to(&presence))
        {
            first.asked_to_evict(Eviction { connection, holds });
        }
    }
}
