//! One membership of a lock channel: a contender on a connection, and the request that it serves.
//!
//! `inputs` turns answers and messages of the server into inputs of the contender. `outputs` carries out what the
//! contender decides.

mod databases;
mod inputs;
mod outputs;
mod period;
mod reaping;
mod reserving;
mod scan_state;

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::scan_state::Reaping;
use super::request::{AttemptId, Request, RequestEvent, RequestObserver};
use super::reserved::Usage;
use crate::base::error::{Error, Status};
use crate::base::loss::LossReason;
use crate::protocol::{
    Contender, HolderId, Lookout, Mode, Mutation, Name, Names, Phase, SharedConnectionId, Terms,
    Time, Timer, Tokens,
};
use crate::resp::{Commands, Owner, RespStream};
use crate::transport::Transport;

/// After how much silence the system closes a connection without health checks.
const UNCHECKED_SILENCE: Duration = Duration::from_secs(20);
const LEAST_SILENCE: Duration = Duration::from_secs(1);

/// One membership on one connection.
pub(crate) struct Membership {
    contender: Contender,
    terms: Terms,
    pub(super) request: Request,
    /// Marks the commands of this membership, so that the answers find it.
    owner: Owner,
    /// The contender's time zero.
    epoch: Instant,
    /// When the server answered its first join, or when it left the line.
    joined: Option<Instant>,
    /// The database of the connection, from the first command on.
    database: i64,
    fault: Option<Fault>,
    usage: Usage,
    lookout: Lookout,
    /// The end of the latest period that it has sent, for any of its requests.
    period_ends: Cell<Option<Instant>>,
    /// Whether the server answers looks for reservations, as far as the connection knows.
    may_look: bool,
    /// Whether it has looked for reservations since its latest join.
    has_looked: bool,
    /// Whether it has relied on an earlier answer about the server's role. Its grant then needs a recent one.
    needs_role: bool,
    /// Whether it is subscribed to the events channel.
    follows_events: bool,
    /// Whether it has a seat.
    has_seat: bool,
    /// Whether the connection shows others that it is the turn of foreign members.
    marks_turn: bool,
    /// Whether the contender has found that other members come first.
    is_queued: bool,
    /// The verifications that have not come back: the number of each, and when it was sent.
    verifying: VecDeque<(u32, Instant)>,
    /// When the verification was sent that has just come back.
    verified: Option<Instant>,
    /// `None` until there were silent members. So a membership that meets none is small.
    reaping: Option<Box<Reaping>>,
}

/// Why the connection has to end.
#[derive(Clone)]
pub(super) struct Fault {
    pub(super) reason: LossReason,
    pub(super) error: Box<Error>,
}

impl Fault {
    /// The answers of the server contradict each other.
    fn of_server(why: &str) -> Self {
        Self { reason: LossReason::Protocol, error: Box::new(Error::new(Status::NotRedis, why)) }
    }

    /// A hold has ended. The other locks of the connection come back on another one.
    fn of_hold(reason: LossReason, why: String) -> Self {
        Self { reason, error: Box::new(Error::new(Status::Disconnected, why)) }
    }
}

impl Membership {
    pub(crate) fn new(
        contender: Contender,
        terms: Terms,
        names: Arc<Names>,
        observer: Arc<dyn RequestObserver>,
        attempt: AttemptId,
        now: Instant,
    ) -> Self {
        Self {
            contender,
            terms,
            request: Request::new(observer, attempt, now),
            owner: Owner { names, serial: 0 },
            epoch: now,
            joined: None,
            database: 0,
            fault: None,
            usage: Usage::Plain,
            lookout: Lookout::default(),
            period_ends: Cell::new(None),
            may_look: true,
            has_looked: false,
            needs_role: false,
            follows_events: false,
            has_seat: false,
            marks_turn: false,
            is_queued: false,
            verifying: VecDeque::new(),
            verified: None,
            reaping: None,
        }
    }

    /// Makes exclusive grants draw a fencing token.
    pub(crate) fn fenced(mut self, tokens: Tokens) -> Self {
        self.request.fence(self.contender.wants(), tokens);
        self
    }

    /// After how much silence the system may close the connection. Health checks find a fault earlier, and one lost
    /// packet must not be enough.
    pub(crate) fn silence_limit(&self) -> Duration {
        let limit = match self.terms {
            // The system would end the connection with a reset, which must not cut the grace short.
            Terms::Session { .. } => self.terms.reap_after() * 2,
            Terms::Checks { .. } => self.terms.believed_for().unwrap_or(UNCHECKED_SILENCE),
        };
        limit.max(LEAST_SILENCE)
    }

    pub(super) fn terms(&self) -> Terms {
        self.terms
    }

    pub(super) fn mutation(&self) -> Mutation {
        self.contender.mutation()
    }

    /// The attempt that it serves.
    pub(crate) fn attempt(&self) -> AttemptId {
        self.request.attempt()
    }

    /// Sets the serial number that marks its commands.
    pub(super) fn set_serial(&mut self, serial: u64) {
        self.owner.serial = serial;
    }

    /// Moves it to a shared connection. See [`Contender::move_to_shared_connection`].
    pub(super) fn move_to_shared_connection(&mut self, shared_id: SharedConnectionId) {
        self.contender.move_to_shared_connection(shared_id);
    }

    pub(super) fn serial(&self) -> u64 {
        self.owner.serial
    }

    pub(super) fn names(&self) -> &Arc<Names> {
        &self.owner.names
    }

    pub(super) fn wants(&self) -> Mode {
        self.contender.wants()
    }

    /// Whether another request of this process can hold by this membership.
    pub(super) fn lets_in(&self, other: &Self) -> bool {
        self.contender.lets_in(&other.contender)
    }

    /// Whether it is a reader that does not hold yet, and knows of no member that comes first.
    pub(super) fn is_undecided_reader(&self) -> bool {
        let is_blocked =
            self.is_queued && self.phase() != Phase::Held || self.request.is_withheld();
        self.wants() == Mode::Shared && !self.request.is_held() && !is_blocked
    }

    /// Whether members of other processes may come before a request that waits for this membership.
    pub(super) fn has_rivals(&self) -> bool {
        self.contender.has_rivals()
    }

    /// Whether it has come through the line.
    pub(super) fn has_ticket(&self) -> bool {
        self.contender.ticket().is_some()
    }

    /// The reason why the connection has to end, if there is one.
    pub(super) fn fault(&self) -> Option<Fault> {
        self.fault.clone()
    }

    /// Whether the server has not answered anything yet.
    pub(super) fn joins_first(&self) -> bool {
        match self.contender.phase() {
            Phase::Joining | Phase::BackedOff => self.contender.ping_number() == 0,
            Phase::DrawingTicket => self.joined.is_none(),
            _ => false,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.contender.phase()
    }

    /// When the server answered its first join, or when it left the line. `None` before that.
    pub(super) fn joined(&self) -> Option<Instant> {
        self.joined
    }

    /// The next timer of the contender.
    pub(super) fn next_timer(&self) -> Option<(Instant, Timer)> {
        let (at, timer) = self.contender.next_timer()?;
        self.epoch.checked_add(at).map(|at| (at, timer))
    }

    /// When the verification was sent that has just come back, if one has.
    pub(super) fn take_verified<T: Transport>(
        &mut self,
        now: Instant,
        stream: &mut RespStream<T>,
    ) -> Option<Instant> {
        let sent = self.verified.take()?;
        stream.note_returned(sent, now);
        // Behind an old ping, the message confirms nothing. The loss follows after this read.
        let is_over = stream.confirmation.is_reapable()
            || !stream.is_confirmed_within(self.terms.certain_for(), now);
        (!(self.terms.is_session() && is_over)).then_some(sent)
    }

    /// Reports a grant to its request. If the grant is based on old answers, asks the server first.
    pub(super) fn report_grant<T: Transport>(&mut self, now: Instant, stream: &mut RespStream<T>) {
        if !self.has_grant() {
            return;
        }
        let is_fresh = self.confirm_grant(&self.request, now, stream);
        if is_fresh.is_some_and(|is_fresh| self.request.report_grant(self.contender.id(), is_fresh))
        {
            if self.needs_role {
                stream.ask_role(self.names(), now);
            }
            self.ask_alive(now, stream);
        }
        self.request.period = self.send_period(&self.request, now, stream);
        self.needs_role &= !self.request.is_held();
    }

    /// Does the same for another request that holds by this membership.
    pub(super) fn report_grant_to<T: Transport>(
        &self,
        other: &mut Request,
        now: Instant,
        stream: &mut RespStream<T>,
    ) {
        if !other.is_covered() {
            return;
        }
        let is_fresh = self.confirm_grant(other, now, stream);
        if is_fresh.is_some_and(|is_fresh| other.report_grant(self.contender.id(), is_fresh)) {
            self.ask_alive(now, stream);
        }
        other.period = self.send_period(other, now, stream);
    }

    /// Passes the confirmed time on, and returns whether it is recent enough for a grant. `None` if no grant is possible
    /// on this connection any more.
    fn confirm_grant<T: Transport>(
        &self,
        request: &Request,
        now: Instant,
        stream: &mut RespStream<T>,
    ) -> Option<bool> {
        // Waiters that do not read announcements reap after their own `unavailable`.
        let mut recent = self.contender.timing().unavailable / 8 * 7;
        if let Terms::Session { timeout, .. } = self.terms {
            if request.is_proven() && !stream.is_confirmed_within(timeout, now) {
                stream.confirmation.give_up();
            }
            if stream.confirmation.is_reapable() {
                return None;
            }
            recent = recent.min(timeout / 4);
        }
        request.confirm(stream.confirmation.confirmed());
        let is_master =
            !self.needs_role || stream.knows_role_within(self.contender.timing().count_every, now);
        Some(is_master && stream.is_confirmed_within(recent, now))
    }

    /// Asks the server for a sign of life.
    pub(super) fn ask_alive<T: Transport>(&self, now: Instant, stream: &mut RespStream<T>) {
        let mut commands = Commands::of(&self.owner.names);
        commands.alive();
        self.send(commands, now, stream);
    }

    /// Serves another request from now on. Returns the previous one.
    pub(super) fn pass_to<T: Transport>(
        &mut self,
        next: Request,
        now: Instant,
        stream: &mut RespStream<T>,
    ) -> Request {
        let mut before = std::mem::replace(&mut self.request, next);
        self.unreserve(&mut before, now, stream);
        let mut commands = Commands::of(&self.owner.names);
        self.leave_period(&before, &mut commands);
        self.request.notify(RequestEvent::Freed);
        if self.request.is_waiting() {
            self.request.grant(&mut commands, &self.owner.names, now);
        }
        self.send(commands, now, stream);
        before
    }

    /// Tells whether a ticket is of use while it waits for the other memberships of this process. Readers never go into
    /// the line, and an acquire that does not wait gives up at once.
    pub(super) fn needs_ticket(&self) -> bool {
        self.wants() == Mode::Exclusive && !self.contender.timing().non_blocking
    }

    /// Draws its ticket now, although it joins only after the other memberships of this process. So its place in the
    /// line depends on the time at which it came.
    pub(super) fn draw_early<T: Transport>(&self, now: Instant, stream: &mut RespStream<T>) {
        let mut commands = Commands::of(&self.owner.names);
        commands.draw_ticket(&self.owner.names);
        self.send(commands, now, stream);
    }

    pub(super) fn into_request(self) -> Request {
        self.request
    }

    fn time(&self, at: Instant) -> Time {
        at.saturating_duration_since(self.epoch)
    }

    fn id(&self) -> HolderId {
        self.contender.id()
    }

    fn send<T: Transport>(&self, mut commands: Commands, now: Instant, stream: &mut RespStream<T>) {
        stream.queue(&mut commands, now, Some(&self.owner));
    }

    /// The channel for the answers to ping `number`.
    fn response(&self, number: u32) -> Name<'_> {
        self.owner.names.token_channel(self.contender.reply_to(number))
    }

    /// The id in the name of its connection.
    fn connection_id(&self) -> u128 {
        self.contender.shared_id().map_or(self.id().0, |shared_id| shared_id.0)
    }

    /// The channel that shows that its connection is on the lock channel. On an unshared connection, this is also the
    /// response channel of ping 0.
    pub(super) fn presence_channel(&self) -> Name<'_> {
        self.owner.names.token_channel(self.connection_id())
    }

    /// The response channels of these pings, without the presence channel.
    fn responses(&self, numbers: impl IntoIterator<Item = u32>) -> impl Iterator<Item = Name<'_>> {
        let is_other = |number: &u32| self.contender.reply_to(*number) != self.connection_id();
        numbers.into_iter().filter(is_other).map(|number| self.response(number))
    }
}
