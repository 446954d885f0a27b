//! One acquire. It makes attempts until one is granted, the time is up, or a retry cannot help. It never blocks on
//! other clients: the calling thread waits, or the keep-alive thread calls it again (`started`).

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::arrival::Arrival;
use super::events::EventKind;
use super::expected_line::ExpectedLine;
use super::hold_id::HoldId;
use super::lock_core::{LockCore, Or, Watcher};
use super::lock_state::{Acquiring, LockState, closed_error, in_use_error};
use super::process_holds::describe_holder;
use super::reconnecting::Reconnecting;
use super::retry::{Next, RetryPolicy, is_passing, worth_another};
use crate::base::error::{Error, Result, Status};
use crate::base::options::Wait;
use crate::keepalive::{Connection, LoginRetry, Service, Waiter, Waker};
use crate::protocol::{Contender, HolderId, Mode, Names, Stop, Terms, Timing, Tokens};
use crate::session::{AttemptId, Membership, RequestObserver, Stopped, Usage};
use crate::transport::Address;

/// How long the calling thread serves its own connection, if the keep-alive thread takes over after that.
const DRIVE: Duration = Duration::from_millis(3);
/// How long a waiting thread polls for the reply to its join before it sets up a waker. A limit below the tick of the
/// system would set a hardware timer for each join.
const JOIN_WAIT: Duration = Duration::from_millis(12);
/// The time between two counts of the first waiter.
const COUNT_EVERY: Duration = Duration::from_millis(22);
/// Into how many parts the unavailable timeout is divided. During the first attempt, the server has one part for each
/// step, even if the time of the acquire is up. A part should be at least one round trip.
const STEPS: u32 = 4;
/// How long connecting to one of several addresses may take. The network can drop all packets of one address family,
/// for example.
const BRIEF: Duration = Duration::from_secs(1);
/// How long a contender waits for answers to its first ping before it asks again.
const ASK_AGAIN: Duration = Duration::from_millis(50);
/// How many waiters stay on the lock channel. A called waiter needs three round trips to join and to ping, and a
/// hand-over takes one.
const CHANNEL_WAITERS: u32 = 3;
/// How long a lock object looks for turns of foreign members before it joins. While there are such members, a turn comes
/// every few seconds.
const TURNS_REMEMBERED: Duration = Duration::from_secs(10);

static NEXT_ATTEMPT: AtomicU64 = AtomicU64::new(1);

/// One call of acquire.
pub(crate) struct Acquire {
    pub(super) core: Arc<LockCore>,
    pub(crate) hold: HoldId,
    mode: Mode,
    policy: RetryPolicy,
    /// The time of its beginning. Its member ids are ordered by that.
    arrival: Arrival,
    /// The current attempt, and its id as a member. Both stay until the pause after the attempt is over.
    attempt: AttemptId,
    holder: HolderId,
    /// How many addresses of the server this round has tried.
    turn: usize,
    /// What the acquires before this one have seen.
    line: ExpectedLine,
    expects_turn: bool,
    /// How many facts about the server were known before the last attempt.
    learned: u8,
    login_retry: LoginRetry,
    /// How often it can still try again at once when a cluster redirects it. Zero without a cluster.
    hops: u8,
    /// The status of the last reported problem.
    trouble: Option<Status>,
    /// The last change of the lock's state that this acquire has seen.
    seen: u64,
    step: Step,
}

/// The current step of an acquire.
enum Step {
    /// It is about to make an attempt.
    Start,
    /// A thread looks up the server's address. The acquire waits for it until this time.
    LookUp(Instant),
    /// An attempt is in progress. `at_once` says whether another address or connection can be tried immediately if it
    /// fails.
    Attempt { connection: Arc<Connection>, at_once: bool },
    /// The next attempt begins at this time.
    Pause(Instant),
}

/// The thread that continues an acquire and serves its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    /// The keep-alive thread.
    KeepAlive,
    /// A thread that waits only for a quick first answer.
    Brief,
    /// A thread that waits for the end of the acquire.
    Waiting,
}

/// The result of one round of work on an acquire.
pub(super) enum Progress {
    /// The acquire continues when its state changes, or at this time.
    Pending(Option<Instant>),
    Ended(Result<()>),
}

/// The failure of an attempt.
struct Failure {
    error: Error,
    /// Whether to try again immediately, because there is another address, or the connection was only outdated.
    at_once: bool,
}

impl Acquire {
    /// Begins an acquire. Fails if the lock object is closed or already in use.
    pub(crate) fn begin(core: &Arc<LockCore>, mode: Mode, wait: Wait) -> Result<Self> {
        let options = &core.options;
        let wait = match wait {
            Wait::Default => options.wait,
            wait => wait,
        };
        let patience = core.pool.connect_timeout().saturating_add(options.unavailable_timeout * 2);
        let now = Instant::now();
        let step = options.unavailable_timeout / STEPS;
        let policy = RetryPolicy::new(wait, options.fail_when_locked, patience, step, now);
        let mut inner = core.inner();
        if core.is_closed() {
            return Err(closed_error());
        }
        if !matches!(inner.state, LockState::Idle | LockState::Lost(_)) {
            return Err(in_use_error());
        }
        let (arrival, attempt) = (Arrival::draw(), new_attempt());
        inner.state = LockState::Acquiring(Acquiring::new(now, attempt));
        core.latest_hold.store(attempt.0, Ordering::Release);
        let back_off_until = inner.back_off_until.take().filter(|until| policy.outlasts(*until));
        let line = inner.line;
        inner.line.timed_out = false;
        let expects_turn = inner.met_turn.is_some_and(|end| now < end + TURNS_REMEMBERED);
        drop(inner);
        core.pool.counters().begins();
        Ok(Self {
            core: core.clone(),
            hold: HoldId(attempt.0),
            mode,
            policy,
            arrival,
            attempt,
            holder: HolderId(options.terms().announce_in(arrival.id().0)),
            turn: 0,
            line,
            expects_turn,
            learned: core.pool.target().learned(),
            login_retry: core.pool.credentials().begin(),
            hops: core.pool.hops(),
            trouble: None,
            seen: 0,
            step: back_off_until.map_or(Step::Start, Step::Pause),
        })
    }

    /// Makes attempts in the calling thread until the acquire ends.
    pub(crate) fn run(mut self) -> Result<()> {
        let core = self.core.clone();
        loop {
            let until = match self.poll(Caller::Waiting) {
                Progress::Ended(outcome) => return outcome,
                Progress::Pending(until) => until,
            };
            drop(core.wait(core.inner(), until, |inner| inner.changes != self.seen));
        }
    }

    /// Continues as far as possible without waiting, except on its own connection.
    pub(super) fn poll(&mut self, caller: Caller) -> Progress {
        self.seen = self.core.inner().changes;
        loop {
            let now = Instant::now();
            let next = match &self.step {
                Step::Start => self.start_attempt(caller, now),
                Step::LookUp(until) => match self.looked_up(*until, now) {
                    None => return Progress::Pending(Some(*until)),
                    Some(found) => {
                        self.policy.stepped(now);
                        self.arrive(found, caller)
                    }
                },
                Step::Attempt { connection, at_once } => {
                    if self.policy.is_late(now)
                        && let Some(at) = connection.progressed_at(&self.core.names, self.attempt)
                    {
                        self.policy.stepped(at);
                    }
                    match self.conclude(connection, *at_once, now) {
                        None => return Progress::Pending(self.policy.next_look(now)),
                        Some(Ok(())) => return Progress::Ended(self.end(Ok(()))),
                        Some(Err(failure)) => {
                            if !connection.has_logged_in() {
                                self.core.pool.missed(connection.address(), &failure.error);
                            }
                            Err(failure)
                        }
                    }
                }
                Step::Pause(until) => {
                    let until = self.policy.bounded(*until);
                    match self.rested(until, now) {
                        None => return Progress::Pending(Some(until)),
                        Some(Ok(())) => {
                            // The id is new, because the connection is, but has the time of the first attempt. So an
                            // acquire keeps its place in the queue when the server restarts.
                            let id = self.core.options.terms().announce_in(self.arrival.id().0);
                            (self.attempt, self.holder) = (new_attempt(), HolderId(id));
                            Ok(Step::Start)
                        }
                        Some(Err(error)) => return Progress::Ended(self.end(Err(error))),
                    }
                }
            };
            self.step = match next {
                Ok(step) => step,
                Err(failure) => match self.failed(failure) {
                    Next::Retry(at) => Step::Pause(at),
                    Next::End(error) => return Progress::Ended(self.end(Err(error))),
                },
            };
        }
    }

    /// Whether the pause before the next attempt is over. `None` if it is not. Fails if the acquire has to end.
    fn rested(&mut self, until: Instant, now: Instant) -> Option<Result<()>> {
        if self.core.inner().is_cancelled() {
            return Some(Err(cancelled_error()));
        }
        if now < until {
            return None;
        }
        match self.policy.is_overdue(false, now) {
            true => Some(Err(self.policy.spent())),
            false => Some(Ok(())),
        }
    }

    fn failed(&mut self, failure: Failure) -> Next {
        let learned = self.core.pool.target().learned();
        if learned != self.learned {
            // This acquire, or another one, has found out that the server needs another login.
            self.learned = learned;
            return Next::Retry(Instant::now());
        }
        self.core.pool.distrust();
        let deferred =
            self.core.inner().acquiring(self.attempt).and_then(|own| own.deferred_until());
        if let Some(until) = deferred.filter(|_| failure.error.status() == Status::Server)
            && let Some(next) = self.policy.defer(&failure.error, until)
        {
            self.report(&failure.error);
            return next;
        }
        let next = self.policy.failed(failure.error.clone(), failure.at_once, Instant::now());
        let is_waiter =
            self.core.inner().acquiring(self.attempt).is_some_and(|own| own.wait().is_some());
        let credentials = self.core.pool.credentials();
        if let Some(pause) =
            credentials.retry_after(&mut self.login_retry, &failure.error, is_waiter)
        {
            return self.policy.postpone(failure.error, Instant::now() + pause);
        }
        if let Next::Retry(_) = next {
            self.report(&failure.error);
        }
        next
    }

    /// Reports a problem that the acquire survives. Without this report, the application would learn of it only at the
    /// end.
    fn report(&mut self, error: &Error) {
        let status = Some(error.status());
        if self.trouble != status && is_passing(error.status()) {
            self.trouble = status;
            let channel = self.core.names.channel();
            let holder = Or(self.core.id());
            log::warn!(channel, holder:%, state = "waiting", status:? = error.status(); "the server cannot be used, and the acquire keeps trying: {error}");
            self.core.report(EventKind::Trouble(error.clone()));
        }
    }

    /// Ends the acquire. If it has failed, the lock object is free for the next one.
    pub(super) fn end(&self, outcome: Result<()>) -> Result<()> {
        let mut inner = self.core.inner();
        match (&outcome, inner.acquiring(self.attempt)) {
            (Err(error), Some(acquiring)) => {
                // An acquire that gives up at once has not waited.
                let waited = acquiring.wait().filter(|_| error.status() != Status::Locked);
                self.core.pool.counters().ends(error.status(), waited);
                let (channel, holder) = (self.core.names.channel(), Or(acquiring.holder));
                log::info!(channel, holder:%, state = "failed", status:? = error.status(); "{error}");
                inner.line.timed_out = error.status() == Status::Timeout;
                inner.state = LockState::Idle;
                outcome
            }
            (Ok(()), _) if !self.core.is_closed() => outcome,
            // The lock was granted, but the caller gets an error.
            _ => {
                drop(inner);
                self.core.abandon(Some(self.hold));
                outcome.and_then(|()| Err(cancelled_error()))
            }
        }
    }

    fn start_attempt(
        &mut self,
        caller: Caller,
        now: Instant,
    ) -> std::result::Result<Step, Failure> {
        self.policy.begin(now);
        self.core.inner().begin_attempt(self.attempt, self.holder);
        let is_prepared = !self.core.options.reconnect || self.core.pool.target().knows_overlap();
        if is_prepared && let Some(step) = self.join_open(caller) {
            return Ok(step);
        }
        let (pool, slot) = (&self.core.pool, self.core.names.slot());
        if is_prepared && let Some(addresses) = pool.target().ready_addresses(slot) {
            return self.join_new(addresses, caller);
        }
        let core = self.core.clone();
        let looked_up = pool.look_up(slot, move |found| {
            let found = match found {
                Ok(found) if !is_prepared => {
                    core.pool.target().learn_overlap(&found).map(|()| found)
                }
                found => found,
            };
            let mut inner = core.inner();
            if let LockState::Acquiring(acquiring) = &mut inner.state {
                acquiring.found = Some(Box::new(found));
                core.wake(&mut inner);
            }
        });
        looked_up.map_err(|error| Failure { error, at_once: false })?;
        let limit = Instant::now() + pool.connect_timeout();
        Ok(Step::LookUp(self.policy.bounded_by(pool.target().steps_to_addresses(), limit)))
    }

    fn looked_up(&self, until: Instant, now: Instant) -> Option<Result<Vec<Address>>> {
        let mut inner = self.core.inner();
        let acquiring = inner.acquiring(self.attempt)?;
        match acquiring.found.take() {
            _ if acquiring.cancelled => Some(Err(cancelled_error())),
            None if now < until => None,
            None => Some(Err(self.core.pool.target().not_found_in_time())),
            Some(found) => Some(*found),
        }
    }

    /// Joins on an open connection to the server, if there is one.
    fn join_open(&self, caller: Caller) -> Option<Step> {
        let membership = |connection: &_| self.membership(connection);
        let connection =
            self.core.pool.join_open(self.core.names.slot(), self.connection_kind(), membership)?;
        Some(self.joined(connection, true, caller))
    }

    /// Continues after the look-up. An open connection may already lead to the address.
    fn arrive(
        &mut self,
        found: Result<Vec<Address>>,
        caller: Caller,
    ) -> std::result::Result<Step, Failure> {
        match found.is_ok().then(|| self.join_open(caller)).flatten() {
            Some(step) => Ok(step),
            None => self.join_new(found, caller),
        }
    }

    fn join_new(
        &mut self,
        addresses: Result<Vec<Address>>,
        caller: Caller,
    ) -> std::result::Result<Step, Failure> {
        let mut addresses = addresses.map_err(|error| Failure { error, at_once: false })?;
        let pool = &self.core.pool;
        pool.target().sort(&mut addresses);
        self.turn = self.turn % addresses.len() + 1;
        let others = self.turn < addresses.len();
        let limit = if others { BRIEF } else { pool.connect_timeout() };
        let at_once = others || self.hops > 0;
        self.hops = self.hops.saturating_sub(1);
        match pool.join_new(&addresses[0], limit, self.connection_kind(), |connection| {
            self.membership(connection)
        }) {
            Ok(connection) => Ok(self.joined(connection, at_once, caller)),
            Err(error) => {
                pool.missed(&addresses[0], &error);
                Err(Failure { error, at_once })
            }
        }
    }

    fn connection_kind(&self) -> (Terms, Usage) {
        let options = &self.core.options;
        (options.terms(), if options.reconnect { Usage::Reserving } else { Usage::Plain })
    }

    /// Serves the connection on which the attempt joins.
    fn joined(&self, connection: Arc<Connection>, at_once: bool, caller: Caller) -> Step {
        let now = Instant::now();
        let soon = self.policy.bounded(now + DRIVE);
        let service = match caller {
            Caller::KeepAlive => Service::Join(now),
            Caller::Brief => Service::Join(soon),
            Caller::Waiting => Service::Wait {
                join_by: self.policy.bounded(now + JOIN_WAIT),
                until: self.policy.deadline(),
            },
        };
        connection.serve(&ServingAcquire { acquire: self, waker: OnceCell::new() }, service);
        Step::Attempt { connection, at_once }
    }

    /// Creates the membership of the current attempt for this connection.
    fn membership(&self, connection: &Arc<Connection>) -> Box<Membership> {
        let (core, options) = (&self.core, &self.core.options);
        core.joins_on(connection);
        let timing = core.timing(self.policy.is_impatient());
        let now = Instant::now();
        let left = |deadline: Instant| deadline.saturating_duration_since(now);
        let contender = Contender::new(self.holder, self.mode, timing)
            .with_clock(Arrival::now().first_id())
            .until(self.policy.deadline().map(left));
        let contender = self.line.prepare(contender);
        let contender = if self.expects_turn { contender.expecting_turn() } else { contender };
        let new = |observer: Arc<dyn RequestObserver>| {
            Membership::new(
                contender,
                options.terms(),
                core.names.clone(),
                observer,
                self.attempt,
                now,
            )
        };
        let membership = match options.reconnect {
            false => new(core.clone()),
            true => {
                let hold = Arc::new(Reconnecting::new(core, (self.holder, self.mode), connection));
                new(hold.clone()).reserving(hold.entry.clone(), None)
            }
        };
        Box::new(match (options.fencing_clock, options.fencing) {
            (true, _) => membership.fenced(Tokens::Timed { expiry: options.fencing_expiry }),
            (false, true) => membership.fenced(Tokens::Counted),
            (false, false) => membership,
        })
    }

    /// Whether the attempt has to wait, and the acquire does not want to.
    fn is_queued(&self, acquiring: &Acquiring) -> bool {
        self.policy.is_impatient()
            && (acquiring.ahead().is_some() || acquiring.deferred_until().is_some())
    }

    /// Checks whether the attempt has ended, and ends it if its time is up. `None` if it continues.
    fn conclude(
        &self,
        connection: &Arc<Connection>,
        at_once: bool,
        now: Instant,
    ) -> Option<std::result::Result<(), Failure>> {
        let mut inner = self.core.inner();
        let Some(acquiring) = inner.acquiring(self.attempt) else {
            return Some(Ok(()));
        };
        if let Some(error) = acquiring.take_failure() {
            let at_once = at_once && worth_another(error.status());
            return Some(Err(Failure { error, at_once }));
        }
        let (cancelled, queued) = (acquiring.cancelled, self.is_queued(acquiring));
        let deferred = acquiring.deferred_until().filter(|until| queued || now < *until);
        let is_answered = acquiring.ahead().is_some() || deferred.is_some();
        drop(inner);
        if !cancelled && !queued && !self.policy.is_overdue(is_answered, now) {
            return None;
        }
        let stop = if cancelled { Stop::Cancel } else { Stop::Timeout };
        // The connection may end together with the attempt. After that it cannot describe the problem.
        let no_answer = (!cancelled && !queued && !is_answered).then(|| connection.no_answer());
        let stopped = connection.stop(&self.core.names, self.attempt, stop);
        let error = match stopped {
            Stopped::Held | Stopped::Unproven => return Some(Ok(())),
            Stopped::Ended => match self.core.inner().acquiring(self.attempt) {
                None => return Some(Ok(())),
                Some(acquiring) => acquiring.take_failure(),
            },
            Stopped::Joining | Stopped::Waiting => {
                self.core.pool.give_back(connection.clone());
                None
            }
        };
        let no_answer = no_answer.filter(|_| stopped == Stopped::Joining);
        let error = match error {
            _ if cancelled => cancelled_error(),
            Some(error) => error,
            None => deferred.map_or_else(
                || self.overdue(connection.address(), queued, no_answer),
                |until| too_new(until - now.min(until)),
            ),
        };
        Some(Err(Failure { error, at_once: false }))
    }

    /// The error of an attempt that was stopped because its time was up, or because other members come first.
    fn overdue(&self, server: &Address, queued: bool, no_answer: Option<Error>) -> Error {
        let mut inner = self.core.inner();
        let attempt =
            inner.acquiring(self.attempt).and_then(|acquiring| acquiring.attempt.as_ref());
        let hindrance = attempt.and_then(|attempt| attempt.hindrance.clone());
        let ahead = attempt.and_then(|attempt| attempt.ahead).ok_or(hindrance);
        drop(inner);
        let name = self.core.names.channel();
        let holder = describe_holder(name, server);
        self.policy.overdue(name, holder, queued, no_answer, ahead, Instant::now())
    }
}

impl LockCore {
    /// The times of its contenders.
    pub(super) fn timing(&self, non_blocking: bool) -> Timing {
        let options = &self.options;
        Timing {
            count_every: COUNT_EVERY,
            ask_again: ASK_AGAIN.min(options.unavailable_timeout),
            unavailable: options.unavailable_timeout,
            check_interval: options.check_interval,
            channel_waiters: CHANNEL_WAITERS,
            non_blocking,
        }
    }
}

/// An acquire whose thread serves its connection.
struct ServingAcquire<'a> {
    acquire: &'a Acquire,
    waker: OnceCell<Arc<Waker>>,
}

impl Waiter for ServingAcquire<'_> {
    fn names(&self) -> &Names {
        &self.acquire.core.names
    }

    fn attempt(&self) -> AttemptId {
        self.acquire.attempt
    }

    fn has_news(&self) -> bool {
        match self.acquire.core.inner().acquiring(self.acquire.attempt) {
            None => true,
            Some(acquiring) => acquiring.is_over() || self.acquire.is_queued(acquiring),
        }
    }

    fn set_waker(&self, waker: &Arc<Waker>) {
        self.acquire.core.inner().watcher = Some(waker.clone());
        let _ = self.waker.set(waker.clone());
    }
}

impl Drop for ServingAcquire<'_> {
    fn drop(&mut self) {
        if let Some(waker) = self.waker.get() {
            self.acquire.core.unwatch(Arc::as_ptr(waker));
        }
    }
}

impl Watcher for Waker {
    fn wake(&self) {
        Waker::wake(self);
    }
}

fn new_attempt() -> AttemptId {
    AttemptId(NEXT_ATTEMPT.fetch_add(1, Ordering::Relaxed))
}

fn too_new(wait: Duration) -> Error {
    let text = format!(
        "the server has just started or become master, and waits another {} ms for holders to return",
        wait.as_millis()
    );
    Error::new(Status::Server, text)
}

pub(super) fn cancelled_error() -> Error {
    Error::new(Status::Cancelled, "the acquire was cancelled")
}
