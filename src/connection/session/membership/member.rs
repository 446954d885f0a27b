//! What the parts of a membership may read of it: who the member is, and which channels are its own.

use std::time::{Duration, Instant};

use super::scout::Scout;
use crate::connection::session::events::{RequestEvent, WaitChange};
use crate::connection::session::request::Request;
use crate::protocol::{Contender, Mutant, Name, Names, announced_in, reserved_in};
use crate::redis::resp::rule;

#[derive(Clone, Copy)]
pub(super) struct Member<'a> {
    pub(super) names: &'a Names,
    pub(super) contender: &'a Contender,
    pub(super) request: &'a Request,
    pub(super) scout: Option<&'a Scout>,
    /// The instant from which the contender's times are counted.
    pub(super) epoch: Instant,
}

impl<'a> Member<'a> {
    /// The channel for the answers to ping `number`.
    pub(super) fn response(self, number: u32) -> Name<'a> {
        self.names.token_channel(self.contender.reply_to(number))
    }

    /// The channels on which the pongs to these pings arrive. One that is also the presence channel
    /// is left out: on an unshared connection, that channel serves ping 0 too.
    pub(super) fn responses(
        self,
        numbers: impl IntoIterator<Item = u32>,
    ) -> impl Iterator<Item = Name<'a>> {
        let is_other = move |number: &u32| self.contender.reply_to(*number) != self.connection_id();
        numbers.into_iter().filter(is_other).map(move |number| self.response(number))
    }

    /// The id in the name of the member's connection. A scout uses another one, or it would be
    /// reaped as a silent member.
    pub(super) fn connection_id(self) -> u128 {
        match self.contender.shared_id() {
            Some(shared_id) if self.scout.is_none() => shared_id.0,
            _ => self.contender.id().0,
        }
    }

    pub(super) fn connection_name(self) -> String {
        match self.contender.shared_id() {
            Some(id) => Names::library_connection_name(id).to_string(),
            None => self.names.client_name(self.contender.id()).to_string(),
        }
    }

    /// The channel that shows that the member's connection is on the lock channel. On an unshared
    /// connection, this is also the response channel of ping 0.
    pub(super) fn presence_channel(self) -> Name<'a> {
        self.names.token_channel(self.connection_id())
    }

    pub(super) fn line_channels(self) -> Vec<Name<'a>> {
        let ticket = self.contender.ticket();
        ticket.into_iter().flat_map(|ticket| self.names.line_channels(ticket)).collect()
    }

    /// Reports that the server refuses a command. `rule` is the ACL rule that would allow it.
    pub(super) fn report_refusal(self, rule: &str, words: &str) {
        let mut what = format!("what the rule {rule} allows: {words}");
        if [rule::LIST, rule::KILL].contains(&rule) {
            what += &format!("; allow it, {}", rule::OR_REAP_ALL);
        }
        self.request.notify(RequestEvent::Waits(WaitChange::Hindered(what.into())));
    }

    /// Notes how long another member's reservation lasts. A new master has to pause for the longest
    /// such time.
    pub(super) fn meet(self, announced: Duration) {
        if self.needs_times() && !Mutant::OwnTimeOnly.is_on() {
            let listener = &self.request.listener;
            let entry = self.request.entry();
            listener.meet(entry.map_or(self.contender.id(), |entry| entry.id), announced);
            if let Some(entry) = entry {
                listener.warn_of_longer_reservation(entry);
            }
        }
    }

    pub(super) fn needs_times(self) -> bool {
        self.request.entry().is_some() || self.names.size().is_some()
    }
}

/// The reservation time that a member announces in its id. `None` if the member has no reservation.
pub(super) fn reservation_time_in(id: u128) -> Option<Duration> {
    if Mutant::VisitorsCount.is_on() { announced_in(id) } else { reserved_in(id) }
}
