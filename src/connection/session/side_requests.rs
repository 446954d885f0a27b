//! What a connection does beside the protocol of its locks: it sends the inquiries of semaphores, and passes on requests for an
//! eviction.

use std::time::Instant;

use super::events::Eviction;
use super::inquiries::Inquiry;
use super::session::Session;
use crate::base::error::Result;
use crate::protocol::{Names, ReplyTo};
use crate::redis::resp::{Answer, Owner};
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
