//! The shared part of a lock object: its handle, its acquires and its connection use it. It has the state of the lock
//! under a mutex, and wakes threads when the state changes.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use super::callbacks::CallbackSlot;
use super::events::{Event, EventKind, EventQueue};
use super::expected_line::ExpectedLine;
use super::hold_id::{HoldId, LostHolds};
use super::hold_status::HoldStatus;
use super::holder_info;
use super::late_leave::LateLeaves;
use super::lock_state::{Acquiring, Attempt, Held, LockState};
use super::process_holds::ProcessHold;
use crate::base::error::{Result, Status};
use crate::base::fork::Generation;
use crate::base::loss::Loss;
use crate::base::mutex::lock;
use crate::base::options::LockOptions;
use crate::keepalive::{Connection, Pool};
use crate::protocol::wire::HolderInfo;
use crate::protocol::{HolderId, Names};
use crate::session::{AttemptId, Eviction, RequestEvent, RequestObserver};

/// The shared part of one lock object.
pub(crate) struct LockCore {
    pub(crate) pool: Arc<Pool>,
    pub(crate) events: Arc<EventQueue>,
    pub(crate) names: Arc<Names>,
    pub(crate) options: LockOptions,
    /// Called when the lock is lost.
    pub(crate) lost: CallbackSlot<Loss>,
    /// Called at the end of a started acquire.
    pub(super) acquired: CallbackSlot<Result<()>>,
    /// Takes the events in place of the queue, if the lock is a part of a composite.
    pub(super) whole: Option<Box<dyn Fn(EventKind) + Send + Sync>>,
    pub(super) tag: AtomicUsize,
    pub(super) closed: AtomicBool,
    /// Whether the state is `Held`.
    pub(super) hold: HoldStatus,
    /// The number of the latest acquire. It changes only under the mutex.
    pub(super) latest_hold: AtomicU64,
    inner: Mutex<Inner>,
    changed: Condvar,
}

/// The data under the mutex.
#[derive(Default)]
pub(super) struct Inner {
    pub(super) state: LockState,
    /// The latest attempt. Events of earlier ones are ignored.
    pub(super) latest: AttemptId,
    /// Until when the next acquire leaves the lock to a foreign member whose turn it is.
    pub(super) back_off_until: Option<Instant>,
    /// The end of the latest turn of foreign members that an acquire has met.
    pub(super) met_turn: Option<Instant>,
    /// What the next acquire expects.
    pub(super) line: ExpectedLine,
    /// Counts the changes that an acquire may have to act on. A flag would not be enough, because the next acquire can
    /// begin before the previous one has looked.
    pub(super) changes: u64,
    /// How many threads sleep until a change.
    sleepers: usize,
    /// Called at each change, in addition to those threads.
    pub(super) watcher: Option<Arc<dyn Watcher>>,
    /// How many started acquires have not reported their end yet.
    unreported: u32,
    /// Losses whose reports wait for that of the grant.
    delayed_losses: Vec<Loss>,
    pub(super) lost_holds: LostHolds,
    pub(super) late_leaves: LateLeaves,
    /// Alive while a witness of an eviction is open.
    pub(super) witness: Weak<()>,
}

/// Learns of changes of a lock's state.
pub(super) trait Watcher: Send + Sync {
    /// Schedules a look at the state on another thread. Called while the state is locked.
    fn wake(&self);
}

impl Inner {
    /// Begins an attempt with this member id. Events of earlier attempts are ignored from now on.
    pub(super) fn begin_attempt(&mut self, attempt: AttemptId, holder: HolderId) {
        self.latest = attempt;
        if let LockState::Acquiring(acquiring) = &mut self.state {
            acquiring.next_attempt(attempt, holder);
        }
    }

    /// The acquire to which this attempt belongs. `None` if the attempt was granted, even if the lock has been released
    /// since and another acquire has begun.
    pub(super) fn acquiring(&mut self, attempt: AttemptId) -> Option<&mut Acquiring> {
        match &mut self.state {
            LockState::Acquiring(acquiring) if acquiring.latest == attempt => Some(acquiring),
            _ => None,
        }
    }

    /// Whether the current acquire was cancelled.
    pub(super) fn is_cancelled(&self) -> bool {
        matches!(&self.state, LockState::Acquiring(acquiring) if acquiring.cancelled)
    }
}

impl LockCore {
    pub(crate) fn new(
        pool: Arc<Pool>,
        events: Arc<EventQueue>,
        names: Arc<Names>,
        options: LockOptions,
    ) -> Self {
        let names = match options.fencing_expiry {
            Duration::ZERO => names,
            _ => Arc::new(Arc::unwrap_or_clone(names).with_expiring_counter()),
        };
        Self {
            hold: HoldStatus::new(options.terms()),
            pool,
            events,
            names,
            options,
            lost: CallbackSlot::default(),
            acquired: CallbackSlot::default(),
            whole: None,
            tag: AtomicUsize::new(0),
            closed: AtomicBool::new(false),
            latest_hold: AtomicU64::new(0),
            inner: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    pub(crate) fn generation(&self) -> Generation {
        self.pool.generation()
    }

    pub(crate) fn set_tag(&self, tag: usize) {
        self.tag.store(tag, Ordering::Relaxed);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn latest_hold(&self) -> HoldId {
        HoldId(self.latest_hold.load(Ordering::Acquire))
    }

    /// Whether the lock is held, and its deadline has not passed.
    pub(crate) fn is_held(&self) -> bool {
        self.hold.is_held()
    }

    /// The time since the server last confirmed the lock. `None` if it is not held.
    pub(crate) fn verified_age(&self) -> Option<Duration> {
        self.hold.verified_age()
    }

    /// The member id of the current acquire or hold.
    pub(crate) fn id(&self) -> Option<HolderId> {
        match &self.inner().state {
            LockState::Acquiring(acquiring) => acquiring.holder,
            LockState::Held(held) => Some(held.holder),
            _ => None,
        }
    }

    /// The name of the connection of the current acquire or hold.
    pub(crate) fn client_name(&self) -> Option<String> {
        let (id, connection) = match &self.inner().state {
            LockState::Acquiring(Acquiring { holder, attempt, .. }) => {
                ((*holder)?, attempt.as_ref().map(|attempt| attempt.connection.clone()))
            }
            LockState::Held(held) => (held.holder, Some(held.connection.clone())),
            _ => return None,
        };
        match connection.and_then(|connection| connection.shared_id()) {
            Some(shared_id) => Some(Names::library_connection_name(shared_id).to_string()),
            None if self.pool.is_shared() => None,
            None => Some(self.names.client_name(id).to_string()),
        }
    }

    pub(crate) fn fencing_token(&self) -> Option<u64> {
        match &self.inner().state {
            LockState::Held(held) => held.token,
            _ => None,
        }
    }

    /// Notes the connection on which the current attempt joins.
    pub(super) fn joins_on(&self, connection: &Arc<Connection>) {
        match self.options.reconnect {
            // Only its reservation confirms such a hold, on whichever connection.
            true => self.hold.joins_on(&Arc::default()),
            false => self.hold.joins_on(connection.confirmed()),
        }
        if let LockState::Acquiring(acquiring) = &mut self.inner().state {
            acquiring.attempt = Some(Attempt::new(connection));
        }
    }

    pub(super) fn inner(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    /// Sleeps until `done` returns `true`, or until the given time. The result is `false` if the time was over first.
    pub(super) fn wait<'a>(
        &self,
        mut inner: MutexGuard<'a, Inner>,
        until: Option<Instant>,
        done: impl Fn(&Inner) -> bool,
    ) -> (MutexGuard<'a, Inner>, bool) {
        while !done(&inner) {
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            if left == Some(Duration::ZERO) {
                return (inner, false);
            }
            inner.sleepers += 1;
            inner = self.sleep(inner, left);
            inner.sleepers -= 1;
        }
        (inner, true)
    }

    fn sleep<'a>(
        &self,
        inner: MutexGuard<'a, Inner>,
        left: Option<Duration>,
    ) -> MutexGuard<'a, Inner> {
        match left {
            None => self.changed.wait(inner).unwrap_or_else(PoisonError::into_inner),
            Some(left) => {
                let woken = self.changed.wait_timeout(inner, left);
                woken.unwrap_or_else(PoisonError::into_inner).0
            }
        }
    }

    /// Removes this watcher. If another acquire has set its own watcher, that one stays.
    pub(super) fn unwatch<W: Watcher>(&self, who: *const W) {
        let own = |watcher: &mut Arc<dyn Watcher>| std::ptr::addr_eq(Arc::as_ptr(watcher), who);
        let watcher = self.inner().watcher.take_if(own);
        drop(watcher);
    }

    /// Wakes all threads that wait for a change, and the watcher.
    pub(super) fn wake(&self, inner: &mut Inner) {
        inner.changes += 1;
        self.wake_sleepers(inner);
        if let Some(watcher) = &inner.watcher {
            watcher.wake();
        }
    }

    /// Wakes the sleeping threads. This costs a system call, so it is skipped if there are none.
    pub(super) fn wake_sleepers(&self, inner: &Inner) {
        if inner.sleepers > 0 {
            self.changed.notify_all();
        }
    }

    /// The name that the program has given: without the prefix of the client.
    pub(crate) fn name(&self) -> &str {
        &self.names.channel()[self.pool.prefix().len()..]
    }

    /// Adds an event to the client's queue, if the application uses it.
    pub(super) fn report(&self, kind: EventKind) {
        if let Some(whole) = &self.whole {
            whole(kind);
        } else if let Some(events) = self.events.get() {
            let name = self.name().to_owned();
            let tag = self.tag.load(Ordering::Relaxed);
            events.push(Event { kind, name, tag }, &self.closed);
        }
    }

    /// Handles the loss of the lock.
    pub(super) fn lose(&self, inner: &mut Inner, loss: Loss) {
        let counters = self.pool.counters();
        self.hold.end();
        counters.lost();
        log::error!(
            channel = self.names.channel(), holder:% = Or(inner.state.holder()), state = "lost",
            reason:? = loss.reason;
            "the lock is lost: {}", loss.message
        );
        if let LockState::Held(_) = inner.state {
            counters.holds_no_more();
        }
        inner.state = LockState::Lost(loss.clone());
        inner.lost_holds.add(self.latest_hold(), loss.clone());
        match inner.unreported {
            0 => self.report_loss(loss),
            _ => inner.delayed_losses.push(loss),
        }
        self.wake(inner);
    }

    fn report_loss(&self, loss: Loss) {
        self.report(EventKind::Lost(loss.clone()));
        self.lost.fire(loss);
    }

    fn grant(&self, inner: &mut Inner, id: HolderId, token: Option<u64>) {
        let LockState::Acquiring(acquiring) = &mut inner.state else {
            return;
        };
        let Some(attempt) = acquiring.attempt.take() else {
            return;
        };
        let waited = acquiring.wait();
        let connection = attempt.connection;
        let listed =
            ProcessHold::new(self.names.channel(), self.latest_hold(), connection.address());
        inner.state = LockState::Held(Held {
            holder: id,
            token,
            connection,
            verified: None,
            absence: None,
            _listed: listed,
        });
        self.hold.begin();
        self.pool.counters().ends(Status::Ok, waited);
        self.pool.counters().holds(attempt.freed);
        let waited_ms = waited.map_or(0, |wait| wait.as_millis());
        log::info!(
            channel = self.names.channel(), holder:% = id, state = "held", waited_ms;
            "acquired"
        );
        self.wake(inner);
    }

    /// Handles the events that matter in one state only.
    fn note(&self, inner: &mut Inner, event: RequestEvent) {
        let channel = self.names.channel();
        match (&mut inner.state, event) {
            (LockState::Acquiring(acquiring), event) => {
                if let RequestEvent::Queued(ahead) = event {
                    let holder = Or(acquiring.holder);
                    log::debug!(channel, holder:%, state = "waiting", ahead; "others come first");
                }
                if acquiring.apply(event) {
                    self.wake(inner);
                }
            }
            (LockState::Held(held), RequestEvent::Verified(sent)) => {
                held.verified = Some(sent);
                log::debug!(channel, holder:% = held.holder, state = "held"; "a check has come back");
                self.wake(inner);
            }
            (LockState::Releasing(releasing), RequestEvent::Departed) => {
                releasing.confirmed = true;
                self.wake_sleepers(inner);
            }
            (LockState::Held(_) | LockState::Releasing(_), RequestEvent::Lost(loss))
            // In other states, the release has already returned its result.
            | (LockState::Releasing(_), RequestEvent::Unconfirmed(loss)) => self.lose(inner, loss),
            _ => {}
        }
    }
}

impl RequestObserver for LockCore {
    fn notify(&self, attempt: AttemptId, event: RequestEvent) {
        if let RequestEvent::Reaped(_) = event {
            self.pool.counters().reaped(1);
        }
        let mut guard = self.inner();
        let inner = &mut *guard;
        if inner.latest != attempt {
            return;
        }
        match event {
            RequestEvent::Granted { id, token } => self.grant(inner, id, token),
            RequestEvent::BackOff(until) => {
                (inner.back_off_until, inner.met_turn) = (Some(until), Some(until));
            }
            RequestEvent::MetLine(line) => inner.line.exists = line,
            RequestEvent::Reaped(whom) => {
                self.report(EventKind::Reaped(whom.map(|id| id.to_string())));
            }
            event => self.note(inner, event),
        }
    }

    fn confirm(&self, at: Duration) {
        self.hold.confirm(at);
    }

    fn holder_info(&self) -> Option<HolderInfo> {
        holder_info::of(&self.options)
    }

    fn asked_to_evict(&self, eviction: Eviction) {
        self.open_witness(eviction);
    }

    fn evict(&self, attempt: AttemptId) -> bool {
        self.end_by_eviction(attempt)
    }
}

/// Delays the report of a loss until a started acquire has reported its end. A program that learned of the loss first
/// would believe that it holds the lock. `None` after the delay.
pub(super) struct LossDelay(Option<Arc<LockCore>>);

impl LossDelay {
    pub(super) fn new(core: &Arc<LockCore>) -> Self {
        core.inner().unreported += 1;
        Self(Some(core.clone()))
    }

    /// Reports the end of the acquire, and then the losses. The mutex keeps the next acquire from coming in between.
    pub(super) fn end(&mut self, report_end: impl FnOnce()) {
        let Some(core) = self.0.take() else { return };
        let mut inner = core.inner();
        inner.unreported -= 1;
        report_end();
        // Another started acquire may wait for long. So the losses do not wait for it.
        inner.delayed_losses.drain(..).for_each(|loss| core.report_loss(loss));
    }
}

impl Drop for LossDelay {
    fn drop(&mut self) {
        self.end(|| {});
    }
}

/// A member id for the log. `-` if there is none.
pub(super) struct Or(pub(super) Option<HolderId>);

impl fmt::Display for Or {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(id) => write!(f, "{id}"),
            None => f.write_str("-"),
        }
    }
}
