//! One membership of a lock channel: a contender on a connection, and the request that it serves.
//!
//! `inputs` turns answers and messages of the server into inputs of the contender. `outputs` carries out what the
//! contender decides. `holds` connects both to the machine that decides whether a grant counts.

mod abandoned;
mod databases;
mod holds;
mod inputs;
mod listing;
mod outputs;
mod priority;
mod reaping;
mod returning;
mod scan_state;
mod search;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::scan_state::Reaping;
use super::events::{AttemptId, RequestEvent};
use super::fault::Fault;
use super::list_cache::SharedListCache;
use super::request::Request;
use super::usage::{HoldKind, Usage};
use super::writer_signs::{WriterSign, WriterSigns};
use crate::connection::session::context::Context;
use crate::protocol::{
    Contender, Deadline, HoldTimeouts, HolderId, Mode, Mutation, Name, Names, Phase,
    SharedConnectionId, Time, Timer,
};
use crate::redis::resp::{Commands, Owner};
use crate::redis::server::Priority;
use crate::redis::transport::Transport;

/// After how much silence the system closes a connection without health checks.
const UNCHECKED_SILENCE: Duration = Duration::from_secs(20);
const LEAST_SILENCE: Duration = Duration::from_secs(1);

pub(crate) struct Membership {
    contender: Contender,
    timeouts: HoldTimeouts,
    pub(super) request: Request,
    /// Marks the commands of this membership, so that the answers find it.
    owner: Owner,
    /// The contender's time zero.
    epoch: Instant,
    /// When the server answered the first join, or later made progress that depends on no other member.
    joined: Option<Instant>,
    /// The database of the connection, from the first command on.
    database: i64,
    /// The server's id of the connection, if the login has told it.
    client_id: Option<u64>,
    /// The server's ids of other members' connections. Unlike the roster, this keeps a member that misses a ping, so that a reap
    /// scan can list it by id.
    clients: BTreeMap<HolderId, u64>,
    /// `None` until the membership is added to a session.
    list_cache: Option<Arc<dyn SharedListCache>>,
    fault: Option<Fault>,
    usage: Usage,
    /// Whether commands have relied on an old answer about the server's role. The grant then needs a recent answer, because the
    /// server may have become a replica.
    needs_role: bool,
    /// Whether a join was sent for which the lock's requests have not yet got `RequestEvent::Joins`.
    pub(super) has_untold_join: bool,
    /// Whether the membership is subscribed to the events channel.
    follows_events: bool,
    /// Whether the membership is subscribed to the channel of the waiting readers.
    is_waiting_reader: bool,
    /// The mode of an earlier membership that was still leaving when this one joined, if that mode differs. This one then leaves
    /// that mode's channel too, in case the server refuses the earlier leave. A connection that stayed a reader without being a
    /// member would make other readers overlook a writer.
    pub(super) earlier_mode: Option<Mode>,
    /// Whether the server has refused the leave, so that the connection is still on the lock channel.
    pub(super) is_leave_refused: bool,
    has_seat: bool,
    /// Whether the latest join is a visit, during which the waiter keeps its place in the line.
    is_visitor: bool,
    /// Whether the connection is subscribed to the channel that tells others to let foreign members go first.
    marks_turn: bool,
    /// Whether the contender has found that other members come first.
    is_queued: bool,
    writer_signs: WriterSigns,
    /// The verifications that have not come back: the number of each, and when it was sent.
    verifying: VecDeque<(u32, Instant)>,
    /// When the verification was sent that has just come back.
    verified: Option<Instant>,
    /// `None` until the first reap scan. Boxed, so that a membership that meets no silent member stays small.
    reaping: Option<Box<Reaping>>,
    /// `Some` while the member finishes a reap scan after its request has ended.
    abandoned: Option<Box<Abandoned>>,
}

/// What a member that stays on the lock channel after its request has ended still has to report.
#[derive(Default)]
struct Abandoned {
    /// The events that say why the lock is not granted. They are kept for the next request.
    causes: Vec<RequestEvent>,
    /// When the member sent the removal of its entry. `None` once the server has confirmed that.
    unreserved_at: Option<Time>,
}

impl Membership {
    pub(crate) fn new(
        contender: Contender,
        HoldKind { timeouts, usage }: HoldKind,
        names: Arc<Names>,
        request: Request,
        now: Instant,
    ) -> Self {
        Self {
            contender,
            timeouts,
            request,
            owner: Owner { names, serial: 0 },
            epoch: now,
            joined: None,
            database: 0,
            client_id: None,
            clients: BTreeMap::new(),
            list_cache: None,
            fault: None,
            usage,
            needs_role: false,
            has_untold_join: false,
            follows_events: false,
            is_waiting_reader: false,
            earlier_mode: None,
            is_leave_refused: false,
            has_seat: false,
            is_visitor: false,
            marks_turn: false,
            is_queued: false,
            writer_signs: WriterSigns::default(),
            verifying: VecDeque::new(),
            verified: None,
            reaping: None,
            abandoned: None,
        }
    }

    pub(crate) fn usage(&self) -> Usage {
        self.usage
    }

    /// After how much silence the operating system may close the socket. The limit is generous, because health checks find a
    /// fault earlier, and one lost packet must not end the connection.
    pub(crate) fn silence_limit(&self) -> Duration {
        let limit = match self.timeouts {
            // The system ends the connection with a reset, which frees the lock. That must not happen before the grace is over.
            HoldTimeouts::Session { .. } => self.timeouts.reap_after() * 2,
            HoldTimeouts::Checks { .. } => {
                self.timeouts.believed_for().unwrap_or(UNCHECKED_SILENCE)
            }
        };
        limit.max(LEAST_SILENCE)
    }

    pub(super) fn timeouts(&self) -> HoldTimeouts {
        self.timeouts
    }

    pub(super) fn mutation(&self) -> Mutation {
        self.contender.mutation()
    }

    pub(crate) fn attempt(&self) -> AttemptId {
        self.request.attempt()
    }

    pub(super) fn set_serial(&mut self, serial: u64) {
        self.owner.serial = serial;
    }

    /// See [`Contender::move_to_shared_connection`].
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

    /// Whether the request of `other` can hold the lock through this membership, without joining itself.
    pub(super) fn lets_in(&self, other: &Self) -> bool {
        self.contender.lets_in(&other.contender)
            && self.request.hold.vouches_for(&other.request.hold)
    }

    /// Whether this is a reader that does not hold yet, and knows of no member or entry that comes first.
    pub(super) fn is_undecided_reader(&self) -> bool {
        let is_blocked =
            self.is_queued && self.phase() != Phase::Held || self.request.hold.is_blocked();
        self.wants() == Mode::Shared && !self.request.hold.is_held() && !is_blocked
    }

    /// Whether the server owes the reply that decides if the acquire has to wait.
    pub(super) fn awaits_server(&self, now: Instant) -> bool {
        match self.phase() {
            Phase::Held => !self.request.hold.is_held() && !self.request.hold.is_blocked(),
            _ => self.request.is_undecided(now) || self.contender.awaits_server(self.time(now)),
        }
    }

    /// Whether members of other processes may come before a request that waits for this membership.
    pub(super) fn has_rivals(&self) -> bool {
        self.contender.has_rivals()
    }

    pub(super) fn writer_sign(&self, now: Instant) -> Option<WriterSign> {
        self.writer_signs.at(now)
    }

    /// Whether this membership counts as a waiter when the later requests on its connection are told their places.
    pub(super) fn is_waiter(&self) -> bool {
        self.phase() != Phase::Held && !self.is_abandoned()
    }

    /// Whether the member has come through the line.
    pub(super) fn has_ticket(&self) -> bool {
        self.contender.ticket().is_some()
    }

    /// The reason why the connection has to end, if there is one.
    pub(super) fn fault(&self) -> Option<Fault> {
        self.fault.clone()
    }

    pub(super) fn fail(&mut self, fault: Fault) {
        self.fault = Some(fault);
    }

    /// Whether the attempt still waits for the reply to its first join, or for its first ticket.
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

    /// When the server answered the first join, or later made progress that depends on no other member. `None` before that.
    pub(super) fn joined(&self) -> Option<Instant> {
        // While the request's place waits for the reply to a claim, the attempt still waits for the server, and not for others.
        if self.request.has_untold_place() { None } else { self.joined }
    }

    pub(super) fn next_timer(&self) -> Option<(Instant, Timer)> {
        let (at, timer) = self.contender.next_timer()?;
        self.epoch.checked_add(at).map(|at| (at, timer))
    }

    /// If a verification has just come back and proves the hold, returns when it was sent.
    pub(super) fn take_verified<T: Transport>(&mut self, cx: &mut Context<T>) -> Option<Instant> {
        let sent = self.verified.take()?;
        cx.stream.note_returned(sent, cx.now);
        // If the process was stopped, the same read may have held a ping that is now answered too late, or the deadline may have
        // passed. The verification then proves nothing, and the loss is reported after this read.
        let deadline = Deadline::after(cx.stream.confirmation.confirmed(), self.timeouts);
        let is_over = cx.stream.confirmation.is_reapable()
            || deadline.has_passed(cx.stream.timeline.time(cx.now));
        (!(self.timeouts.is_session() && is_over)).then_some(sent)
    }

    /// Asks the server for a sign of life.
    pub(super) fn ask_alive<T: Transport>(&self, cx: &mut Context<T>) {
        self.send(Priority::Urgent, cx, Commands::alive);
    }

    /// Whether a ticket is useful while this membership waits for others on its connection. Readers never enter the line, and an
    /// acquire that does not wait gives up at once.
    pub(super) fn needs_ticket(&self) -> bool {
        self.wants() == Mode::Exclusive && !self.contender.timing().non_blocking
    }

    /// Draws a ticket now, although this membership joins only after the earlier ones on its connection. Otherwise waiters of
    /// other processes that came later would get ahead of it in the line.
    pub(super) fn draw_early<T: Transport>(&self, cx: &mut Context<T>) {
        self.send(Priority::Join, cx, |commands| commands.draw_ticket(&self.owner.names));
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

    fn send<T: Transport>(
        &self,
        priority: Priority,
        cx: &mut Context<T>,
        write: impl FnOnce(&mut Commands),
    ) {
        let mut commands = cx.stream.commands(&self.owner.names);
        write(&mut commands);
        cx.stream.queue_as(priority, &mut commands, cx.now, &self.owner);
        cx.stream.keep(commands);
    }

    /// The channel for the answers to ping `number`.
    fn response(&self, number: u32) -> Name<'_> {
        self.owner.names.token_channel(self.contender.reply_to(number))
    }

    /// The id in the name of the member's connection.
    fn connection_id(&self) -> u128 {
        self.contender.shared_id().map_or(self.id().0, |shared_id| shared_id.0)
    }

    /// The channel that shows that the member's connection is on the lock channel. On an unshared connection, this is also the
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
