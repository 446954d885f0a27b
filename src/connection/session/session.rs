//! The state of one connection, from its beginning to its end. On an unshared connection, one lock at a time joins,
//! waits or holds. A shared connection has many locks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::channel::ChannelState;
use super::channels::Channels;
use super::context::Context;
use super::grace::InGrace;
use super::inquiries::Inquiries;
use super::leftovers::Leftovers;
use super::list_cache::SharedListCache;
use super::request::Ended;
use super::usage::Usage;
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::protocol::{HealthChecks, HoldTimeouts, Names, SharedConnectionId, Stake, Time};
use crate::redis::reservations::Quorum;
use crate::redis::resp::{Commands, Login};
use crate::redis::server::{ConnectionError, RespStream, Server};
use crate::redis::transport::Transport;

/// How far a session is with fetching a full list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fetching {
    No,
    /// The list is asked for after the login, because the command depends on the kind of server.
    AfterLogin,
    Sent,
}

pub(crate) struct Session<T> {
    pub(super) server: Arc<Server>,
    pub(super) answer_timeout: Duration,
    /// How long connecting may take.
    pub(super) connect_limit: Duration,
    /// The connection, or the reason why it has ended. It is never opened again.
    pub(super) stream: Result<RespStream<T>>,
    /// The ended connection, while its sockets stay open for a holder's grace.
    pub(super) in_grace: Option<Box<InGrace<T>>>,
    pub(super) checks: HealthChecks,
    pub(super) usage: Usage,
    /// Whether the server may owe the answer to the removal of a reservation.
    pub(super) is_unreserving: bool,
    /// Until when a release may wait for the server's confirmation, beyond `answer_timeout`. A stall that the hold would have
    /// survived must not turn its release into a loss.
    pub(super) release_waits_until: Option<Instant>,
    /// Whether this is a shared connection with a channel of its own for health checks.
    pub(super) has_own_channel: bool,
    /// The lock whose channel carried the latest health check.
    pub(super) checked: Option<Arc<Names>>,
    pub(super) channels: Channels,
    pub(super) leftovers: Leftovers,
    /// Whether new attempts use another connection, because the server has refused a leave on this one.
    pub(super) is_superseded: bool,
    /// The number of messages so far. Pongs of foreign members have no id, and this number tells them apart.
    pub(super) messages: u32,
    /// When reading stopped with data still in the socket. This acts as a timer that is already due, so that reading goes on.
    pub(super) unread: Option<Instant>,
    /// Whether commands stay in the buffer, so that one write can carry those of several calls.
    is_corked: bool,
    /// `None` until a semaphore uses the connection.
    pub(super) inquiries: Option<Box<Inquiries>>,
    /// The shortest session timeout to which any hold on this connection was shortened.
    pub(super) shortened: Duration,
    pub(super) list_cache: Arc<dyn SharedListCache>,
    pub(super) fetching: Fetching,
}

impl<T: Transport> Session<T> {
    /// Begins with a connection that is being established, and no locks.
    pub(crate) fn new(
        transports: (T, Option<T>),
        server: &Arc<Server>,
        list_cache: Arc<dyn SharedListCache>,
        login: Login,
        answer_timeout: Duration,
        now: Instant,
    ) -> Self {
        let stream = RespStream::new(transports, server, login, now);
        Self::of_stream(stream, server, list_cache, answer_timeout)
    }

    /// Like [`new`](Self::new), for a stream that may be connected already.
    pub(crate) fn of_stream(
        mut stream: RespStream<T>,
        server: &Arc<Server>,
        list_cache: Arc<dyn SharedListCache>,
        answer_timeout: Duration,
    ) -> Self {
        stream.need_master();
        Self {
            server: server.clone(),
            answer_timeout,
            connect_limit: answer_timeout,
            stream: Ok(stream),
            in_grace: None,
            // A placeholder: each membership sets its own timeouts when it is added.
            checks: HealthChecks::new(
                HoldTimeouts::Checks { every: Time::ZERO, unavailable: Time::ZERO },
                0,
            ),
            usage: Usage::Plain,
            is_unreserving: false,
            release_waits_until: None,
            has_own_channel: false,
            checked: None,
            channels: Channels::default(),
            leftovers: Leftovers::default(),
            is_superseded: false,
            messages: 0,
            unread: None,
            is_corked: false,
            inquiries: None,
            shortened: Duration::MAX,
            list_cache,
            fetching: Fetching::No,
        }
    }

    pub(crate) fn connected_in(self, limit: Duration) -> Self {
        Self { connect_limit: limit.min(self.answer_timeout), ..self }
    }

    /// Sets the phase of the health checks, in 1/65,536 of their interval.
    pub(crate) fn checked_at(self, phase: u16) -> Self {
        Self { checks: HealthChecks::new(self.checks.timeouts(), phase), ..self }
    }

    /// Notes the present time by a clock that goes on while the machine is suspended.
    pub(crate) fn note_uptime(&mut self, now: Instant, uptime: Time) {
        self.stream.iter_mut().for_each(|stream| stream.timeline.catch_up(now, uptime));
    }

    /// Notes what the sentinels say of the server now.
    pub(crate) fn note_quorum(&mut self, quorum: Option<Quorum>) {
        if let Ok(stream) = &mut self.stream {
            stream.reservations.term.set_quorum(quorum);
        }
    }

    /// Makes this a shared connection. All its memberships must have the timeouts that `id` announces. With `own_channel`, health
    /// checks get a channel of their own. Without it, the user needs no ACL rights beyond the channels of the locks.
    pub(crate) fn shared(
        mut self,
        id: SharedConnectionId,
        own_channel: bool,
        now: Instant,
    ) -> Self {
        let (mut commands, name) = (Commands::default(), Names::library_connection_name(id));
        commands.set_name(name);
        self.has_own_channel = own_channel && !self.server.is_node();
        if self.has_own_channel {
            commands.subscribe(&[name]);
        }
        if let Ok(stream) = &mut self.stream {
            stream.share(id);
            stream.queue(&mut commands, now, None);
        }
        self
    }

    pub(crate) fn shared_id(&self) -> Option<SharedConnectionId> {
        self.stream.as_ref().ok()?.shared_id()
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.stream.as_ref().is_ok_and(RespStream::is_shared)
    }

    /// Whether the connection is open, as far as the client knows.
    pub(crate) fn is_open(&self) -> bool {
        self.stream.is_ok()
    }

    /// The transports while the connection is open: one or two.
    pub(crate) fn transports(&self) -> impl Iterator<Item = &T> {
        self.stream.iter().flat_map(RespStream::transports)
    }

    /// Whether the first and the second transport have something to write.
    pub(crate) fn wants_write(&self) -> [bool; 2] {
        self.stream.as_ref().map_or([false; 2], RespStream::wants_write)
    }

    /// Whether all commands are on their way to the server, and none may have to be repeated.
    pub(crate) fn has_sent_all(&self) -> bool {
        self.stream
            .as_ref()
            .map_or(true, |stream| stream.has_sent_all() && !stream.may_repeat_script())
    }

    /// Since when the server owes the next answer.
    pub(crate) fn owed_since(&self) -> Option<Instant> {
        self.stream.as_ref().ok()?.owed_since()
    }

    /// Like [`owed_since`](Self::owed_since), but `None` if a part of that answer has arrived.
    pub(crate) fn silent_since(&self) -> Option<Instant> {
        self.stream.as_ref().ok()?.silent_since()
    }

    /// Whether no lock uses the connection.
    pub(crate) fn has_no_locks(&self) -> bool {
        self.channels.is_empty()
    }

    /// Whether no lock uses the connection and the server owes no answer.
    pub(crate) fn is_idle(&self) -> bool {
        self.has_no_locks() && self.is_quiet()
    }

    /// Whether the server has answered all commands, or the connection has ended.
    pub(crate) fn is_quiet(&self) -> bool {
        self.stream.as_ref().map_or(true, RespStream::is_quiet)
    }

    /// The latest time at which the connection certainly worked. This is an uptime once [`note_uptime`](Self::note_uptime) was
    /// called, and otherwise counts from the session's start.
    pub(crate) fn confirmed_at(&self) -> Option<Time> {
        self.stream.as_ref().ok().map(|stream| stream.confirmation.confirmed())
    }

    /// The error for a server that did not answer in time.
    pub(super) fn no_answer(&self) -> Error {
        match self.stream.as_ref().is_ok_and(RespStream::is_connected) {
            true => self.unresponsive(),
            false => self.server.too_slow(),
        }
    }

    pub(super) fn unresponsive(&self) -> Error {
        Error::new(Status::Unresponsive, format!("{} does not answer", self.server))
    }

    pub(crate) fn why_ended(&self) -> Option<&Error> {
        self.stream.as_ref().err()
    }

    /// Whether the server has accepted the login.
    pub(crate) fn is_logged_in(&self) -> bool {
        self.stream.as_ref().is_ok_and(RespStream::is_logged_in)
    }

    /// Sends another login. Subscriptions stay.
    pub(crate) fn log_in_again(&mut self, login: &Login, now: Instant) {
        let mut commands = Commands::default();
        commands.login_again(login, self.transports().count() > 1);
        self.stream.iter_mut().for_each(|stream| stream.queue(&mut commands, now, None));
        self.write(now);
    }

    /// How many health checks were sent since the last call.
    pub(crate) fn take_checks(&mut self) -> u64 {
        self.stream.as_mut().map_or(0, RespStream::take_checks)
    }

    pub(crate) fn take_ended(&mut self) -> Ended {
        self.channels.take_ended()
    }

    /// Ends the connection and all its requests.
    pub(crate) fn abort(&mut self, reason: LossReason, error: &Error) {
        // For these reasons the sockets stay open during the grace. For the others, the subscriptions are already gone, or no
        // thread is left to close the sockets later.
        let has_grace = matches!(
            reason,
            LossReason::Unresponsive
                | LossReason::Demoted
                | LossReason::Protocol
                | LossReason::Unreserved
        );
        if reason == LossReason::Internal {
            self.in_grace.take().into_iter().for_each(|mut in_grace| in_grace.close());
        }
        let was_connected = self.is_logged_in() || self.transports().any(Transport::is_connected);
        self.end(error.clone(), has_grace);
        if let (Some(in_grace), LossReason::Unreserved) = (&mut self.in_grace, reason) {
            in_grace.is_needed = true;
        }
        self.channels.abort(reason, error, was_connected);
    }

    /// Ends a superseded connection once it has nothing but refused leaves. During a long move of a cluster slot, each release
    /// would otherwise leave one more connection open.
    pub(super) fn end_if_superseded(&mut self) {
        if self.is_superseded
            && self.is_open()
            && self.channels.stake() == Stake::Nothing
            && self.channels.names().all(|names| self.leftovers.refusal_of(names).is_some())
        {
            self.abort(LossReason::Disconnected, &self.unresponsive());
        }
    }

    /// Closes the sockets that stayed open for the grace, unless a holder has lost its reservation and has no other protection.
    pub(super) fn close_kept_sockets(&mut self) {
        self.in_grace
            .take_if(|in_grace| !in_grace.is_needed)
            .into_iter()
            .for_each(|mut in_grace| in_grace.close());
    }

    /// Whether the connection is used for locks with reservations.
    pub(crate) fn may_reserve(&self) -> bool {
        self.usage != Usage::Plain
    }

    /// Whether the connection has locks, and they use reservations.
    pub(crate) fn is_reserving(&self) -> bool {
        self.may_reserve() && !self.has_no_locks()
    }

    /// Ends a connection that no lock uses.
    pub(crate) fn close(&mut self) {
        if self.is_open() {
            self.end(self.unresponsive(), false);
        }
    }

    /// Ends the session, and returns its open stream for another use. Returns `None`, and does nothing, unless the connection is
    /// idle, logged in and unshared, and no waiter could take it for a member.
    pub(crate) fn take_stream(&mut self) -> Option<RespStream<T>> {
        let stream = self.stream.as_ref().ok()?;
        let is_clean = self.is_idle()
            && self.is_logged_in()
            && !self.is_shared()
            && !stream.confirmation.is_reapable()
            && !stream.may_keep_name();
        if !is_clean {
            return None;
        }
        let why = self.unresponsive();
        std::mem::replace(&mut self.stream, Err(why)).ok()
    }

    fn end(&mut self, why: Error, has_grace: bool) {
        let Ok(mut stream) = std::mem::replace(&mut self.stream, Err(why)) else { return };
        self.inquiries = None;
        self.abandon_fetch(stream.is_logged_in());
        // With reservations, stay open for a session timeout longer. While the holder is away, only this subscription keeps out
        // members that do not see reservations.
        let away = if self.usage == Usage::Plain {
            Time::ZERO
        } else {
            self.checks.timeouts().certain_for()
        };
        match self.checks.linger(&stream.confirmation).filter(|_| has_grace).map(|span| span + away)
        {
            Some(span) => self.in_grace = Some(Box::new(InGrace::new(stream, span))),
            None => stream.close(),
        }
    }

    /// Changes the state of a lock, and handles the faults that this reveals.
    pub(super) fn change<R>(
        &mut self,
        names: &Names,
        now: Instant,
        change: impl FnOnce(&mut ChannelState, &mut Context<T>, &mut Ended) -> R,
    ) -> Option<R> {
        let stream = self.stream.as_mut().ok()?;
        let change = |channel: &mut ChannelState, ended: &mut _| {
            let cx = &mut Context { now, stream };
            let result = change(channel, cx, ended);
            channel.run_timers(cx, ended);
            (result, channel.take_demand())
        };
        let ((result, demand), fault) = self.channels.change(names, now, change)?;
        match fault {
            Some(fault) => {
                let text = format!("{}: {}", self.server, fault.error);
                self.abort(fault.reason, &Error::new(fault.error.status(), text));
            }
            None => self.checks.set_stake(self.channels.stake(), &mut stream.confirmation),
        }
        if let Some(demand) = demand {
            self.demand_list(demand, now);
        }
        Some(result)
    }

    /// Keeps all commands back until [`uncork`](Self::uncork).
    pub(crate) fn cork(&mut self) {
        self.is_corked = true;
    }

    /// Lets the next write send the commands that were kept back.
    pub(crate) fn uncork(&mut self) {
        self.is_corked = false;
    }

    pub(crate) fn write(&mut self, now: Instant) {
        if self.is_corked {
            return;
        }
        let flushed = self.stream.as_mut().map_or(Ok(()), |stream| stream.flush(now));
        if let Err(error) = flushed {
            self.fail(&error);
        }
    }

    pub(super) fn fail(&mut self, error: &ConnectionError) {
        let reason = match error {
            ConnectionError::Garbage(_)
            | ConnectionError::GarbledEcho
            | ConnectionError::Refused(_) => LossReason::Protocol,
            ConnectionError::Connect(_) | ConnectionError::Closed(_) => LossReason::Disconnected,
            ConnectionError::Demoted(_) => LossReason::Demoted,
        };
        self.abort(reason, &error.describe(&self.server, self.is_logged_in()));
    }
}
