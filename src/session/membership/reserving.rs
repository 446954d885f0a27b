//! What stands between the contender's grant and its report: the reservations of the requests, or the looks for those of
//! others.

use std::time::Instant;

use super::{Fault, Membership};
use crate::base::error::Error;
use crate::base::loss::LossReason;
use crate::protocol::{
    Answer, Asker, End, Entry, HolderId, Input, MemberId, Mode, Mutant, Phase, Ping, ReplyTo,
    Reservation, Standing, State, Step, Time, Verdict, announced_in, wire,
};
use crate::resp::{ClaimArguments, Commands, RespStream};
use crate::session::request::{AttemptId, Request, RequestEvent};
use crate::session::reserved::{Comeback, Reserved, Usage};
use crate::transport::Transport;

impl Membership {
    /// Gives its request a reservation. With `comeback`, the request holds the lock already.
    pub(crate) fn reserving(mut self, entry: Entry, comeback: Option<Comeback>) -> Self {
        self.usage = Usage::Reserving;
        if let Some(comeback) = comeback {
            (self.usage, self.contender) = (Usage::Returning, self.contender.returning());
            self.request.returns(comeback.since);
        }
        let reserved = Reserved::new(entry, self.terms, self.contender.mutation(), comeback);
        self.request.reserved = Some(Box::new(reserved));
        self
    }

    pub(crate) fn usage(&self) -> Usage {
        self.usage
    }

    /// Whether its request has a grant to learn of.
    pub(in crate::session) fn has_grant(&self) -> bool {
        self.request.is_granted() && self.phase() == Phase::Held && !self.is_withheld()
    }

    /// Whether the contender's grant does not count yet.
    pub(super) fn is_withheld(&self) -> bool {
        self.phase() == Phase::Held
            && !self.mutation().is(Mutant::GrantUnreserved)
            && !(self.lookout.is_clear() && self.request.is_covered())
    }

    /// Whether it leaves the lock channel without giving the lock back. Others must not learn that it has left: they have
    /// to miss it, and to look for its reservation or its period.
    pub(super) fn leaves_quietly(&self, now: Instant) -> bool {
        let leaves_entry = self.usage != Usage::Plain && self.request.has_ended();
        let leaves_period = self.phase() != Phase::Held && self.is_in_period(now);
        (leaves_entry || leaves_period) && !self.mutation().is(Mutant::LeaveAloud)
    }

    /// Looks for reservations, unless its own would meet them.
    pub(super) fn look(&mut self, commands: &mut Commands, unless: Mutant) {
        if self.usage == Usage::Plain && self.may_look && !self.mutation().is(unless) {
            self.lookout.looks();
            commands.look(&self.owner.names, self.contender.wants());
        }
    }

    pub(super) fn looked<T: Transport>(
        &mut self,
        is_reserved: bool,
        now: Instant,
        stream: &mut RespStream<T>,
    ) {
        let granted = (self.phase() == Phase::Held).then(|| self.wants());
        if self.lookout.answered(self.time(now), is_reserved, granted) {
            self.request.withhold(self.contender.mutation());
        } else if granted.is_some() && self.lookout.is_clear() && self.request.is_withheld() {
            let mut commands = Commands::of(&self.owner.names);
            self.request.grant(&mut commands, &self.owner.names, now);
            self.send(commands, now, stream);
        }
    }

    /// When [`tend`](Self::tend) has something to do for its own request.
    pub(in crate::session) fn next_tending(&self) -> Option<Instant> {
        let look = self.lookout.next_look().filter(|_| self.phase() == Phase::Held);
        look.map(|at| self.epoch + at).or(self.request.reservation_timer())
    }

    /// Sends the looks and the claims that are due. `others` are the further requests that hold by this membership.
    pub(in crate::session) fn tend<T: Transport>(
        &mut self,
        others: &mut [Request],
        now: Instant,
        stream: &mut RespStream<T>,
    ) {
        if self.usage == Usage::Plain {
            if self.next_tending().is_some_and(|at| at <= now) {
                let mut commands = Commands::of(&self.owner.names);
                self.lookout.looks();
                commands.look(&self.owner.names, self.wants());
                self.send(commands, now, stream);
            }
            return;
        }
        if !matches!(self.phase(), Phase::Joining | Phase::Held) {
            self.drive(None, Reservation::waits, now, stream);
        }
        let time = stream.timeline.time(now);
        self.drive(None, |reservation| reservation.poll(time), now, stream);
        for other in others {
            self.drive(Some(other), |reservation| reservation.poll(time), now, stream);
        }
    }

    /// Tells a request that waits for this membership if the server makes no reservations yet.
    pub(in crate::session) fn pass_on_deferral(&self, to: &Self, now: Instant) {
        let until = self.request.reserved.as_ref().and_then(|reserved| reserved.deferred_until);
        if let Some(until) = until.filter(|until| now < *until) {
            to.request.notify(RequestEvent::Deferred(until));
        }
    }

    /// Notes the time that another member announces. A new master has to wait for the longest one.
    pub(super) fn meet(&self, announced: Time) {
        if let Some(reserved) = &self.request.reserved
            && !self.mutation().is(Mutant::OwnTimeOnly)
        {
            self.request.observer.meet(&reserved.entry, announced);
        }
    }

    /// Does the same for the member that a message is from.
    pub(in crate::session) fn meet_sender(&self, input: &Input, payload: &[u8]) {
        let sender = match input {
            _ if self.request.reserved.is_none() => return,
            Input::Ping(Ping { asker: Asker::Member { id, .. }, .. }) => MemberId::Hex(*id),
            Input::Pong { record, .. } => record.id.clone(),
            Input::Alive => wire::read_pong(payload, 0).record.id,
            _ => return,
        };
        if let MemberId::Hex(id) = sender
            && let Some(announced) = announced_in(id.0)
        {
            self.meet(announced);
        }
    }

    /// Claims the reservation before the first join.
    pub(super) fn claim_early<T: Transport>(&mut self, now: Instant, stream: &mut RespStream<T>) {
        if self.usage == Usage::Reserving && self.phase() == Phase::Joining && stream.has_room() {
            let time = stream.timeline.time(now);
            self.drive(None, |reservation| reservation.joins(time), now, stream);
        }
    }

    /// Handles the answer to the claim for the entry with this id.
    pub(in crate::session) fn claimed<T: Transport>(
        &mut self,
        others: &mut [Request],
        (id, verdict): (HolderId, Result<Verdict, Box<Error>>),
        now: Instant,
        stream: &mut RespStream<T>,
    ) {
        let is_it =
            |request: &Request| request.reserved.as_ref().is_some_and(|its| its.entry.id == id);
        let mut other = others.iter_mut().find(|other| is_it(other));
        let request = other.as_deref_mut().unwrap_or(&mut self.request);
        let Some(reserved) = request.reserved.as_mut().filter(|its| its.entry.id == id) else {
            return;
        };
        reserved.refusal = verdict.clone().err();
        reserved.has_early_token |= matches!(verdict, Ok(Verdict::Void | Verdict::TooNew(_)))
            && !reserved.reservation.is_kept();
        if let Err(refusal) = &verdict {
            request.notify(RequestEvent::Refused(Error::clone(refusal)));
        }
        let (time, verdict) = (stream.timeline.time(now), verdict.unwrap_or(Verdict::Refused));
        self.drive(other, |reservation| reservation.answered(time, verdict), now, stream);
    }

    /// Removes the reservation of a request that has held by this membership.
    pub(in crate::session) fn unreserve<T: Transport>(
        &mut self,
        request: &mut Request,
        now: Instant,
        stream: &mut RespStream<T>,
    ) {
        self.drive(Some(request), Reservation::remove, now, stream);
    }

    /// Calls the reservation of a request, by default its own, and carries out the result.
    fn drive<T: Transport>(
        &mut self,
        other: Option<&mut Request>,
        call: impl FnOnce(&mut Reservation) -> Option<Step>,
        now: Instant,
        stream: &mut RespStream<T>,
    ) {
        let (names, mutation) = (&self.owner.names, self.contender.mutation());
        let (id, mode) = (self.contender.id(), self.contender.wants());
        let request = other.unwrap_or(&mut self.request);
        let Some(reserved) = &mut request.reserved else { return };
        let step = call(&mut reserved.reservation);
        reserved.timer = reserved.reservation.next_timer().map(|at| stream.timeline.instant(at));
        let Some(step) = step else { return };
        let mut commands = Commands::of(names);
        match step {
            Step::Send(claim) => {
                let entry = reserved.entry.clone();
                let token = reserved.token;
                let info =
                    wire::HolderInfo { db: Some(stream.database()), ..request.holder_info(now) };
                let answer = Answer { state: State::Held, holds: Some(mode), elected: None };
                let pong = wire::write_pong((id, mode, None, None), answer, &info);
                stream.reservations.term.mutation = mutation;
                let pause = request.observer.pause(&entry);
                let arguments = ClaimArguments { names, entry: &entry, claim, pong: &pong, pause };
                commands.claim(&mut stream.reservations, &arguments, now);
                token
                    .into_iter()
                    .for_each(|(token, kind)| commands.restore_token(names, token, kind));
            }
            Step::Remove => commands.unreserve(names, &reserved.entry),
            Step::Confirmed(at) => {
                // A server that has refused a claim has refused the token behind it, too.
                reserved.token = None;
                if std::mem::take(&mut reserved.has_early_token)
                    && !mutation.is(Mutant::KeepEarlyToken)
                {
                    request.drop_token();
                }
                request.renewed(id, at, stream.timeline.instant(at));
                if request.is_withheld() {
                    request.grant(&mut commands, names, now);
                }
            }
            Step::Blocked => request.withhold(mutation),
            Step::Deferred(wait) => {
                reserved.deferred_until = Some(now + wait);
                request.notify(RequestEvent::Deferred(now + wait));
                request.withhold(mutation);
            }
            Step::Ended(end) => {
                let (reason, text) = match (end, reserved.refusal.take()) {
                    (End::Deadline, Some(refusal)) => (LossReason::Protocol, refusal.to_string()),
                    (End::Deadline, None) => (LossReason::Unresponsive, UNCONFIRMED.to_owned()),
                    (End::Taken, _) => (LossReason::Unreserved, TAKEN.to_owned()),
                    (End::Gone, _) => (LossReason::Unreserved, GONE.to_owned()),
                };
                let fault = Fault::of_hold(reason, text);
                // A holder that returns has nothing to protect on this connection. Any other needs its grace.
                if !request.is_returning() {
                    self.fault = Some(fault.clone());
                }
                request.lose(fault.reason, &fault.error);
            }
        }
        stream.queue(&mut commands, now, Some(&self.owner));
    }

    /// Lets a holder that returns ask who else is there. Members that do not see reservations may have taken the lock.
    pub(super) fn ask_for_rivals<T: Transport>(&self, now: Instant, stream: &mut RespStream<T>) {
        let (names, reply_to) = (&self.owner.names, ReplyTo::Token(self.contender.reply_to(0)));

        let (mut commands, ping) = (Commands::of(names), wire::write_return(names, reply_to));
        match self.wants() {
            Mode::Exclusive => commands.ask_members(names.channel(), &ping),
            Mode::Shared => commands.ping_writers(0, names, self.response(0), &ping),
        }
        self.send(commands, now, stream);
    }

    /// Lets the subscription of a holder that has returned keep this member out again, and not only its reservation.
    /// `is_alone` says that no further request holds by this membership.
    pub(in crate::session) fn meet_returned(&mut self, is_alone: bool) {
        if self.usage != Usage::Returning && !self.mutation().is(Mutant::IgnoreReturn) {
            let is_withheld = is_alone && self.is_withheld();
            if is_withheld {
                self.request.withhold(self.contender.mutation());
            }
            self.contender.meet_returned(is_withheld);
        }
    }

    /// Whether a message is the answer of another holder to [`ask_for_rivals`](Self::ask_for_rivals).
    pub(in crate::session) fn is_rival(&self, channel: &[u8], payload: &[u8]) -> bool {
        if self.usage != Usage::Returning || channel != self.response(0).to_string().as_bytes() {
            return false;
        }
        let is_other_message = wire::read_ping(&self.owner.names, payload).is_some()
            || wire::read_health(payload).is_some();
        let wire::Pong { record, holds, .. } = wire::read_pong(payload, 0);
        let is_leaving = matches!(record.standing, Standing::Queue { state: State::Leaving, .. });
        holds.is_some_and(|mode| !mode.admits(self.wants()))
            && record.id != MemberId::Hex(self.id())
            && !(is_other_message || is_leaving || wire::is_withheld(payload))
    }

    /// Ends one of its requests, and leaves the reservation to expire.
    pub(in crate::session) fn desert(
        &mut self,
        others: &mut [Request],
        attempt: AttemptId,
        (reason, error): (LossReason, &Error),
    ) {
        let mut requests = others.iter_mut().chain([&mut self.request]);
        if let Some(request) = requests.find(|its| its.attempt() == attempt && !its.has_ended()) {
            request.lose(reason, error);
            if self.usage == Usage::Reserving {
                self.fault = Some(Fault::of_hold(reason, error.to_string()));
            }
        }
    }

    /// Ends the hold of its requests, because another member holds.
    pub(in crate::session) fn yield_to_rival(&mut self, others: &mut [Request]) {
        let fault = Fault::of_hold(LossReason::Unreserved, TAKEN.to_owned());
        for request in others.iter_mut().chain([&mut self.request]) {
            request.lose(fault.reason, &fault.error);
        }
    }
}

const UNCONFIRMED: &str = "the server has not renewed the reservation within the session timeout";
const TAKEN: &str = "another client has taken the lock";
const GONE: &str = "the reservation is gone: it has expired, or was removed or evicted";
