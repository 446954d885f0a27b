//! Reads what the server has sent, and passes each frame to the lock that it concerns.

use std::time::{Duration, Instant};

use super::events::Eviction;
use super::inquiries::Inquiries;
use super::leftovers::Leftovers;
use super::session::Session;
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::protocol::{Mutant, Names, ReplyTo, eviction};
use crate::redis::resp::{Answer, Frame, Owner, Purpose, RefusedLeave};
use crate::redis::server::{ConnectionError, RespStream};
use crate::redis::transport::Transport;

/// How many frames are read at once. More would let a flooded channel delay the other connections.
const FRAMES_AT_ONCE: usize = 512;
/// How many bytes are read at once, at most, even if they are fewer frames than `FRAMES_AT_ONCE`.
const BYTES_AT_ONCE: u64 = 128 * 1024;
/// How many rounds of `FRAMES_AT_ONCE` a caller reads at most, before it acts on the state of its lock.
const MOST_READS: usize = 64;

impl<T: Transport> Session<T> {
    /// Writes, reads, and then runs the timers. `clock` returns the current time, because reading can take long, and
    /// the process can be suspended. Returns `true` if everything was read and the connection is open.
    pub(crate) fn process(&mut self, now: Instant, clock: impl Fn() -> Instant) -> bool {
        self.write(now);
        let all = self.read(now, &clock);
        self.fire_timers(now, all);
        self.write(now);
        all
    }

    /// Reads everything that has arrived, including the end of the connection. Returns `true` if the server has
    /// answered a command that is younger than `limit`.
    pub(crate) fn catch_up(&mut self, limit: Duration, clock: impl Fn() -> Instant) -> bool {
        self.catch_up_now(limit, clock).0
    }

    /// Like [`catch_up`](Self::catch_up), but also returns the time at which reading ended.
    pub(super) fn catch_up_now(
        &mut self,
        limit: Duration,
        clock: impl Fn() -> Instant,
    ) -> (bool, Instant) {
        let mut all = self.process(clock(), &clock);
        for _ in 1..MOST_READS {
            if all || !self.is_open() {
                break;
            }
            all = self.process(clock(), &clock);
        }
        let now = clock();
        let is_fresh = |stream: &RespStream<T>| stream.is_confirmed_within(limit, now);
        (all && self.stream.as_ref().is_ok_and(is_fresh), now)
    }

    /// Reads what has arrived, and reports grants if that was everything. Returns `true` if it was.
    pub(super) fn read(&mut self, now: Instant, clock: impl Fn() -> Instant) -> bool {
        // Read everything before reporting a grant. If the end of the connection follows the grant, the lock is not held.
        let all = self.read_some(now);
        self.continue_fetch(now);
        self.unread = (!all && self.is_open()).then_some(now);
        if all {
            // Send queued commands only once the socket is empty. Otherwise their replies could keep it from ever being empty,
            // and grants and timers wait for that.
            self.stream.iter_mut().for_each(|stream| stream.fill_window(now));
        }
        let now = clock();
        self.end_if_reapable(now);
        let may_grant = all && !self.stream.as_ref().is_ok_and(RespStream::delays_grants);
        if may_grant && self.channels.has_grants() {
            while let Some(names) = self.channels.next_granted() {
                self.change(&names, now, |channel, cx, _| channel.report_grants(cx));
                self.end_if_reapable(now);
            }
        }
        all
    }

    /// Reports grants that a call has caused, such as a release that passes the lock on. They too need an empty socket, so this
    /// reads.
    pub(super) fn report_grants(&mut self, now: Instant, clock: impl Fn() -> Instant) {
        if self.channels.has_grants() {
            self.read(now, clock);
        }
    }

    fn read_some(&mut self, now: Instant) -> bool {
        let until = self.stream.as_ref().map_or(0, RespStream::parsed_bytes) + BYTES_AT_ONCE;
        for _ in 0..FRAMES_AT_ONCE {
            let Ok(stream) = &mut self.stream else {
                return false;
            };
            if stream.parsed_bytes() > until {
                break;
            }
            match stream.next_frame(now) {
                Ok(Some(frame)) => self.take(frame, now),
                Ok(None) => return true,
                Err(error) => {
                    self.fail(&error);
                    return false;
                }
            }
        }
        false
    }

    fn take(&mut self, frame: Frame, now: Instant) {
        if let Some(inquiries) = &self.inquiries
            && !matches!(frame, Frame::Message { .. })
        {
            inquiries.note_progress();
        }
        match frame {
            Frame::Answer(answer) => self.answered(answer, now),
            Frame::Counted(answers) => {
                for (owner, answer) in answers {
                    self.pass_on(&owner, answer, now);
                }
            }
            Frame::NotCounted(owners, why) => {
                for owner in owners {
                    self.refused(&owner, Purpose::Count, why.clone(), now);
                }
            }
            Frame::Message { channel, payload } => self.received(&channel, &payload, now),
            Frame::Unsubscribed { channel } => self.unsubscribed(&channel, now),
            Frame::Refused { owner, why, .. }
            | Frame::SlotRefused { owner: Some(owner), why, .. }
                if Inquiries::owns(&owner) =>
            {
                self.inquiry_answered(&owner, Err(why));
            }
            Frame::LeaveRefused(leave) => self.leave_refused(*leave, now),
            Frame::Refused { owner, purpose, why } => self.refused(&owner, purpose, why, now),
            Frame::SlotRefused { owner: Some(Owner { names, serial }), why, .. } => {
                self.revoke(&names, Some(serial), (LossReason::Demoted, &why), now);
            }
            Frame::SlotRefused { owner: None, why, slot_alone } => {
                self.check_refused(&why, slot_alone, now);
            }
        }
    }

    fn answered(&mut self, answer: Answer, now: Instant) {
        let owner = self.stream.as_ref().ok().and_then(|stream| stream.answered_to().cloned());
        if let Some(owner) = owner {
            self.pass_on(&owner, answer, now);
        } else if let Answer::Clients(reply) = answer {
            self.fetched(reply, now);
        }
    }

    fn pass_on(&mut self, owner: &Owner, answer: Answer, now: Instant) {
        if Inquiries::owns(owner) {
            return self.inquiry_answered(owner, Ok(answer));
        }
        if Leftovers::owns(owner) {
            for serial in self.leftovers.left(&owner.names, now) {
                self.pass_on(&Owner { serial, ..owner.clone() }, Answer::Left, now);
            }
            return;
        }
        self.change(&owner.names, now, |channel, cx, ended| {
            channel.answered(owner.serial, answer, cx, ended);
        });
    }

    fn received(&mut self, channel: &[u8], payload: &[u8], now: Instant) {
        self.messages = self.messages.wrapping_add(1);
        let number = self.messages;
        if self.read_check(payload, now)
            || self.inquiries.as_ref().is_some_and(|all| all.received(channel, payload))
        {
            return;
        }
        if let Some(names) = self.channels.lock_of(channel) {
            if payload == eviction::REQUEST.as_bytes() {
                return self.asked_to_evict(&names, channel);
            }
            self.change(&names, now, |state, cx, _| {
                state.received((channel, payload), number, cx);
            });
        }
    }

    fn inquiry_answered(&mut self, owner: &Owner, answer: Result<Answer>) {
        if let Some(inquiries) = &mut self.inquiries {
            inquiries.answered(owner, answer);
        }
    }

    /// Tells the holders of a lock that somebody asks for their eviction, on this presence channel.
    fn asked_to_evict(&self, names: &Names, channel: &[u8]) {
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

    /// Handles a subscription that the server has ended. When a node of a cluster loses a slot, it ends the
    /// subscriptions of that slot, one by one. Locks in other slots stay.
    fn unsubscribed(&mut self, channel: &[u8], now: Instant) {
        let why = "the server ended the subscription";
        let error = Error::new(Status::Disconnected, why);
        if !(self.is_shared() && self.server.is_node()) {
            return self.abort(LossReason::Unsubscribed, &error);
        }
        if let Some(names) = self.channels.lock_of(channel) {
            self.revoke(&names, None, (LossReason::Unsubscribed, &error), now);
        }
    }

    /// Handles a command that the server has refused to one lock. The other locks of the connection stay.
    fn refused(&mut self, owner: &Owner, purpose: Purpose, why: Error, now: Instant) {
        let why = ConnectionError::Refused(why).describe(&self.server, true);
        self.change(&owner.names, now, |channel, cx, ended| {
            channel.refused((owner.serial, purpose), &why, cx, ended);
        });
    }

    fn leave_refused(&mut self, mut leave: RefusedLeave, now: Instant) {
        let Ok(stream) = &self.stream else { return };
        let (mutation, refusal) =
            (stream.confirmation.mutation(), ConnectionError::Refused(leave.why));
        if mutation.is(Mutant::CloseAtRefusedLeave) {
            return self.fail(&refusal);
        }
        if mutation.is(Mutant::IgnoreRefusedLeave) {
            let answer = if leave.is_awaited { Answer::Left } else { Answer::Nothing };
            return self.pass_on(&leave.owner, answer, now);
        }
        leave.why = refusal.describe(&self.server, true);
        self.leftovers.add(&leave, now);
        if Inquiries::owns(&leave.owner) {
            return self.inquiry_answered(&leave.owner, Err(leave.why));
        }
        self.change(&leave.owner.names, now, |channel, cx, ended| {
            channel.leave_refused(&leave, cx, ended);
        });
    }

    /// Handles a health check that the node has refused.
    fn check_refused(&mut self, why: &Error, slot_alone: bool, now: Instant) {
        match self.checked.clone().filter(|_| slot_alone) {
            Some(names) => self.revoke(&names, None, (LossReason::Demoted, why), now),
            None => self.abort(LossReason::Demoted, why),
        }
    }

    fn revoke(
        &mut self,
        names: &Names,
        serial: Option<u64>,
        why: (LossReason, &Error),
        now: Instant,
    ) {
        self.forget_check_by(names);
        self.change(names, now, |channel, cx, ended| channel.revoke(serial, why, cx, ended));
    }
}
