//! A hold with the option `reconnect`, as its connections see it. It turns the end of a connection into an
//! [absence](super::absence), and passes all other events on to the lock.

use std::sync::Arc;
use std::time::Duration;

use super::absence::Progress;
use super::lock_core::LockCore;
use super::lock_state::LockState;
use super::returning::{self, remove_orphan};
use crate::base::loss::{Loss, LossReason};
use crate::keepalive::Connection;
use crate::protocol::wire::HolderInfo;
use crate::protocol::{Entry, HolderId, Mode, reservation_life};

use crate::session::{AttemptId, Eviction, RequestEvent, RequestObserver};

#[derive(Clone)]
pub(super) struct Reconnecting {
    pub(super) core: Arc<LockCore>,
    pub(super) entry: Entry,
}

impl Reconnecting {
    /// For the hold that was acquired with this id, on this connection.
    pub(super) fn new(core: &Arc<LockCore>, (id, mode): (HolderId, Mode), on: &Connection) -> Self {
        let master_key = core.pool.target().master_key(core.names.slot(), on.address());
        Self {
            core: core.clone(),
            entry: Entry { id, mode, life: core.reservation_life(), master_key },
        }
    }

    fn went_away(&self, attempt: AttemptId, cause: Loss) {
        let mut inner = self.core.inner();
        if inner.latest != attempt {
            return;
        }
        match &mut inner.state {
            LockState::Held(_) if cause.reason == LossReason::Internal => {
                self.core.lose(&mut inner, cause)
            }
            LockState::Held(held) => match &mut held.absence {
                Some(absence) => absence.has_failed(cause.message),
                None => match returning::begin(
                    (&self.core, Arc::new(self.clone())),
                    (self.entry.clone(), attempt),
                    held,
                    cause.clone(),
                ) {
                    Ok(absence) => held.absence = Some(Box::new(absence)),
                    Err(_) => self.core.lose(&mut inner, cause),
                },
            },
            LockState::Releasing(releasing) if releasing.frees_now => {
                remove_orphan(&self.core, &self.entry, attempt)
            }
            _ => {}
        }
    }

    fn renewed(&self, attempt: AttemptId, at: Duration) {
        let inner = self.core.inner();
        match &inner.state {
            _ if inner.latest != attempt => {}
            // The session's clock is from before its read. A hold whose deadline has passed must not come back.
            LockState::Held(_) if !self.core.is_held() => {
                drop(inner);
                let message = "the process has stood still".to_owned();
                self.went_away(attempt, Loss { reason: LossReason::Unresponsive, message });
            }
            _ => self.core.hold.confirm(at),
        }
    }

    fn was_released_away(&self) -> bool {
        matches!(&self.core.inner().state, LockState::Releasing(releasing) if releasing.was_away)
    }

    fn is_back(&self, attempt: AttemptId, id: HolderId) {
        let mut inner = self.core.inner();
        if inner.latest == attempt
            && let LockState::Held(held) = &mut inner.state
            && let Some(absence) = &mut held.absence
        {
            absence.goes_on(Progress::Back(id));
        }
    }
}

impl RequestObserver for Reconnecting {
    fn notify(&self, attempt: AttemptId, event: RequestEvent) {
        match event {
            RequestEvent::Away(cause) => self.went_away(attempt, cause),
            RequestEvent::Renewed(at) => self.renewed(attempt, at),
            RequestEvent::Back(id) => self.is_back(attempt, id),
            RequestEvent::Orphaned => remove_orphan(&self.core, &self.entry, attempt),
            RequestEvent::Lost(_) if self.was_released_away() => {}
            // The reservation proves the hold until its release.
            RequestEvent::Unconfirmed(_) => self.core.notify(attempt, RequestEvent::Departed),
            event => self.core.notify(attempt, event),
        }
    }

    fn confirm(&self, _at: Duration) {}

    fn holder_info(&self) -> Option<HolderInfo> {
        self.core.holder_info()
    }

    fn asked_to_evict(&self, eviction: Eviction) {
        self.core.asked_to_evict(eviction);
    }

    fn evict(&self, attempt: AttemptId) -> bool {
        self.core.evict(attempt)
    }
}

impl LockCore {
    /// How long a reservation of this lock lives, and how long a new master makes none.
    pub(super) fn reservation_life(&self) -> Duration {
        reservation_life(self.options.terms(), self.pool.target().overlap())
    }
}
