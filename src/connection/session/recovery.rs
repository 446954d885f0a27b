//! What an attempt without a reservation does about the master that has answered its join.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::masters::{Masters, RecoveryPause, SharedMasters, Subject, Use};
use crate::protocol::{MasterId, Mutant, Names};
use crate::redis::server::Master;

/// The part that a lock object plays after a restart or a failover.
#[derive(Clone, Debug)]
pub(crate) enum Recovery {
    /// It takes no lock during the recovery pause. `semaphore` is the name of the semaphore of
    /// which it is a part.
    Pauses { masters: Arc<dyn SharedMasters>, semaphore: Option<Arc<str>> },
    /// It keeps others out for a hold that was lost at this master. So it needs no pause, but takes
    /// the lock only at another master: a killed connection has to free the lock.
    Covers(Arc<MasterId>),
}

/// Why an attempt has left the lock at once.
#[derive(Clone, Copy, Debug)]
pub enum Deferral {
    /// The master is new.
    Pause(RecoveryPause),
    /// The attempt is that of a cover, and the master is not new.
    SameMaster,
}

impl Recovery {
    pub(crate) fn is_cover(&self) -> bool {
        matches!(self, Self::Covers(_))
    }

    /// Returns why an attempt must not get the lock from `master`, which has answered its join.
    /// `own` is the attempt's session timeout plus grace, and `in_use` receives its use of the master.
    pub(super) fn deferral(
        &self,
        in_use: &mut Option<Use>,
        names: &Names,
        master: &Master,
        own: Duration,
        now: Instant,
    ) -> Option<Deferral> {
        if let Self::Covers(lost_at) = self {
            let is_new = master.id.differs_from(**lost_at) || Mutant::CoverAtSameMaster.is_on();
            return (!is_new).then_some(Deferral::SameMaster);
        }
        let mut pause = None;
        self.remember(names, |masters, subject| {
            let met = masters.meet(subject, master, own, now);
            (*in_use, pause) = (Some(met.0), met.1);
        });
        pause.map(Deferral::Pause)
    }

    /// Calls `note` with the client's memory of masters, and with how that knows the lock. Does
    /// nothing for a cover, which is no use of the program's.
    pub(crate) fn remember(&self, names: &Names, mut note: impl FnMut(&mut Masters, Subject<'_>)) {
        let Self::Pauses { masters, semaphore } = self else { return };
        let name = semaphore.as_deref().unwrap_or(names.channel());
        masters.access(&mut |masters| note(masters, Subject { slot: names.slot(), name }));
    }
}
