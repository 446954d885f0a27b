//! A holder whose connection has ended. The keep-alive thread tries one new connection after the other, until the
//! server confirms the reservation, or until the deadline.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use super::absence::{Absence, PAUSE, Progress, Returner};
use super::alarm::Alarm;
use super::arrival::Arrival;
use super::lock_core::{Inner, LockCore};
use super::lock_state::{Held, LockState};

use crate::base::error::{Error, Result};
use crate::base::loss::{Loss, LossReason};
use crate::base::mutex::lock;
use crate::keepalive::{Connection, Task, uptime};
use crate::protocol::{Contender, Entry, HolderId};
use crate::session::{AttemptId, Comeback, Membership, RequestEvent, RequestObserver, Usage};
use crate::transport::Address;

/// Which part of the time until the deadline one step of connecting may take. The system repeats a lost first packet only
/// after a second.
const CONNECT_PART: u32 = 3;

/// The task of the keep-alive thread for one absence.
struct Return {
    own: Weak<Self>,
    core: Arc<LockCore>,
    /// Gets the events of the new connections.
    observer: Arc<dyn RequestObserver>,
    entry: Entry,
    attempt: AttemptId,
    alarm: Alarm,
    /// The connection that has ended, and the one of the latest try.
    old: Arc<Connection>,
    new: Mutex<Option<Arc<Connection>>>,
}

/// What the task does after it has unlocked the state.
enum Next {
    Sleep,
    Try(Comeback, Option<Vec<Address>>),
    /// The hold is on the new connection.
    Arrive,
    /// The hold is lost or released.
    Leave,
}

/// Begins the return of a holder.
pub(super) fn begin(
    (core, observer): (&Arc<LockCore>, Arc<dyn RequestObserver>),
    (entry, attempt): (Entry, AttemptId),
    held: &Held,
    cause: Loss,
) -> Result<Absence> {
    log::warn!(
        channel = core.names.channel(), holder:% = held.holder, state = "away", reason:? = cause.reason;
        "the lock needs another connection: {}", cause.message
    );
    let task = Arc::new_cyclic(|own| Return {
        own: own.clone(),
        core: core.clone(),
        observer,
        entry,
        attempt,
        alarm: Alarm::default(),
        old: held.connection.clone(),
        new: Mutex::default(),
    });
    task.alarm.start(task.clone())?;
    Ok(Absence::new(task, cause))
}

/// Has a reservation removed by another connection. That counts as the confirmation of the release.
pub(super) fn remove_orphan(core: &Arc<LockCore>, entry: &Entry, attempt: AttemptId) {
    let weak = Arc::downgrade(core);
    core.pool.orphans().add(core.names.clone(), entry.clone(), move || {
        weak.upgrade().into_iter().for_each(|core| core.notify(attempt, RequestEvent::Departed));
    });
}

impl Returner for Return {
    fn wake(&self) {
        self.alarm.set(Some(Instant::now()));
    }

    fn release(&self) {
        self.old.stop_lingering();
        remove_orphan(&self.core, &self.entry, self.attempt);
    }
}

impl Return {
    /// The held lock, if it still waits for this task.
    fn held<'a>(&self, inner: &'a mut Inner) -> Option<&'a mut Held> {
        let LockState::Held(held) = &mut inner.state else { return None };
        let is_own = held.absence.as_ref().is_some_and(|its| std::ptr::addr_eq(&*its.task, self));
        is_own.then_some(held)
    }

    fn change(&self, change: impl FnOnce(&mut Absence)) {
        let mut inner = self.core.inner();
        self.held(&mut inner).and_then(|held| held.absence.as_deref_mut()).map(change);
    }

    fn fail(&self, error: &Error) {
        self.change(|absence| absence.has_failed(error.to_string()));
    }

    fn decide(&self) -> Next {
        let (core, now) = (&self.core, Instant::now());
        let mut inner = core.inner();
        let Some(held) = self.held(&mut inner) else { return Next::Leave };
        let Some(absence) = &mut held.absence else { return Next::Leave };
        let age = core.verified_age().unwrap_or(Duration::MAX);
        let Some(left) = core.options.terms().certain_for().checked_sub(age) else {
            let loss = absence.loss();
            core.lose(&mut inner, loss);
            return Next::Leave;
        };
        self.alarm.set(Some(now + left));
        let token = held.token.filter(|_| !core.options.fencing_clock);
        let since = core.hold.granted_at().unwrap_or(now);
        let comeback = Comeback { confirmed: core.hold.confirmed(), since, token };
        match std::mem::replace(&mut absence.progress, Progress::Trying) {
            Progress::Trying => Next::Sleep,
            Progress::Pause(until) if now < until => {
                absence.progress = Progress::Pause(until);
                self.alarm.by(Some(until));
                Next::Sleep
            }
            Progress::Pause(_) => Next::Try(comeback, None),
            Progress::Found(addresses) => Next::Try(comeback, Some(addresses)),
            Progress::Back(id) => {
                let Some(connection) = lock(&self.new).take() else { return Next::Sleep };
                let away_ms = absence.since.elapsed().as_millis();
                log::warn!(channel = core.names.channel(), holder:% = id, state = "held", away_ms; "returned");
                core.pool.counters().returned();
                (held.holder, held.connection, held.absence) = (id, connection, None);
                Next::Arrive
            }
        }
    }

    /// Joins on a connection that may lead to the master, or looks its addresses up.
    fn try_once(&self, comeback: Comeback, found: Option<Vec<Address>>) -> Result<()> {
        let core = &self.core;
        let (pool, slot, terms) = (&core.pool, core.names.slot(), core.options.terms());
        if let Some(failed) = lock(&self.new).take().filter(|failed| !failed.has_logged_in()) {
            pool.target().missed(failed.address());
        }
        let membership = |connection: &_| self.membership(connection, comeback);
        let ready =
            || pool.target().knows_overlap().then(|| pool.target().ready_addresses(slot))?;
        if found.is_none() {
            pool.distrust();
        }
        let Some(mut addresses) = found.map(Ok).or_else(ready).transpose()? else {
            return self.look_up();
        };
        pool.target().sort(&mut addresses);
        let left = (comeback.confirmed + terms.certain_for()).saturating_sub(uptime());
        let limit = (left / CONNECT_PART).max(PAUSE);
        // Never on an idle connection: what has ended the old one may have ended them, too.
        let connection =
            pool.join_new(&addresses[0], limit, (terms, Usage::Returning), membership)?;
        connection.serve_in_background(self.attempt);
        Ok(())
    }

    fn look_up(&self) -> Result<()> {
        let core = &self.core;
        let Some(own) = self.own.upgrade() else { return Ok(()) };
        core.pool.look_up(core.names.slot(), move |found| match found {
            Ok(addresses) => own.change(|absence| absence.goes_on(Progress::Found(addresses))),
            Err(error) => own.fail(&error),
        })
    }

    /// The member has a new id, because the old connection may still be there under the old one.
    fn membership(&self, connection: &Arc<Connection>, comeback: Comeback) -> Box<Membership> {
        let (core, entry) = (&self.core, &self.entry);
        *lock(&self.new) = Some(connection.clone());
        let terms = core.options.terms();
        let id = HolderId(terms.announce_in(Arrival::draw().id().0));
        let contender = Contender::new(id, entry.mode, core.timing(false));
        let master_key = core.pool.target().master_key(core.names.slot(), connection.address());
        let entry = Entry { master_key, ..entry.clone() };
        let membership = Membership::new(
            contender,
            terms,
            core.names.clone(),
            self.observer.clone(),
            self.attempt,
            Instant::now(),
        );
        Box::new(membership.reserving(entry, Some(comeback)))
    }
}

impl Task for Return {
    fn attend(&self) {
        let core = &self.core;
        match self.decide() {
            Next::Sleep => {}
            Next::Try(comeback, found) => {
                if let Err(error) = self.try_once(comeback, found) {
                    self.fail(&error);
                }
            }
            Next::Arrive => {
                self.old.stop_lingering();
                self.alarm.end();
            }
            Next::Leave => {
                self.old.desert(&core.names, self.attempt);
                if let Some(connection) = lock(&self.new).take() {
                    connection.desert(&core.names, self.attempt);
                    core.pool.discard(&connection);
                }
                self.alarm.end();
            }
        }
    }

    fn abandon(&self, why: &str) {
        let core = &self.core;
        let mut inner = core.inner();
        if self.held(&mut inner).is_some() {
            core.lose(&mut inner, Loss { reason: LossReason::Internal, message: why.to_owned() });
        }
        drop(inner);
        self.alarm.end();
    }
}
