//! What a connection does beside the protocol of its locks: it sends the inquiries of semaphores, begins and ends periods,
//! and passes on requests for an eviction.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::events::{AttemptId, Eviction};
use super::inquiries::Inquiry;
use super::session::Session;
use crate::base::error::Result;
use crate::protocol::{Entry, HolderId, Names, ReplyTo, hold};
use crate::redis::resp::{Answer, Commands, Owner};
use crate::redis::server::{Lane, Priority};
use crate::redis::transport::Transport;

impl<T: Transport> Session<T> {
    /// Sends the question of a semaphore, as soon as there is room for it.
    pub(crate) fn inquire(&mut self, inquiry: Inquiry, now: Instant) {
        let Ok(stream) = &mut self.stream else { return };
        self.inquiries.get_or_insert_default().add(inquiry, stream, now);
        self.write(now);
    }

    pub(super) fn inquiry_answered(&mut self, owner: &Owner, answer: Result<Answer>) {
        if let Some(inquiries) = &mut self.inquiries {
            inquiries.answered(owner, answer);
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
        self.change(names, now, |channel, cx, _| {
            channel.tell_hold(attempt, hold::Input::BeginPeriod(span), cx)
        });
        self.write(now);
    }

    /// Removes the period of the writer with this id. On this connection the removal cannot overtake the command that stored the
    /// period, as it could on another one.
    pub(crate) fn remove_period(
        &mut self,
        names: &Names,
        attempt: AttemptId,
        holder: HolderId,
        now: Instant,
    ) {
        self.change(names, now, |channel, cx, _| {
            channel.tell_hold(attempt, hold::Input::PeriodUnused, cx)
        });
        let Ok(stream) = &mut self.stream else { return };
        let mut commands = Commands::of(names);
        commands.try_remove_period(names, holder);
        stream.queue_in(
            Lane::of(&Arc::new(names.clone())),
            Priority::Vital,
            &mut commands,
            now,
            None,
        );
        self.write(now);
    }

    pub(crate) fn entry_of(&self, names: &Names, attempt: AttemptId) -> Option<Entry> {
        let mut holders = self.channels.get(names)?.holders();
        holders.find(|request| request.attempt() == attempt)?.entry().cloned()
    }

    /// Tells the holders of a lock that somebody asks for their eviction, on this presence channel.
    pub(super) fn asked_to_evict(&self, names: &Names, channel: &[u8]) {
        let Some(state) = self.channels.get(names) else { return };
        let presence = state.on_lock_channel().map(|member| member.presence_channel().to_string());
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
