//! A hold that has ended for the program, but keeps others out for a while: for a grace, or for `hold_at_least`.

use std::sync::{Arc, Weak};
use std::time::Instant;

use super::alarm::Alarm;
use crate::keepalive::{Connection, Pool, Task};
use crate::protocol::Names;
use crate::session::{Ask, AttemptId, Stopped};

/// The membership of a hold that its lock object has let go.
pub(super) struct LateLeave {
    pub(super) pool: Arc<Pool>,
    pub(super) names: Arc<Names>,
    pub(super) connection: Arc<Connection>,
    pub(super) attempt: AttemptId,
    pub(super) alarm: Alarm,
}

/// The late leaves of one lock object that are still to come.
#[derive(Default)]
pub(super) struct LateLeaves(Vec<Weak<LateLeave>>);

impl LateLeaves {
    /// Lets the keep-alive thread leave the lock channel at this time.
    pub(super) fn add(&mut self, leave: LateLeave, time: Instant) {
        let leave = Arc::new(leave);
        // Without that thread the connection has ended too.
        let _ = leave.alarm.start(leave.clone());
        leave.alarm.by(Some(time));
        self.0.retain(|other| other.strong_count() > 0);
        self.0.push(Arc::downgrade(&leave));
    }

    /// Lets the membership of this attempt leave by this time. Returns `false` if it has left.
    pub(super) fn bring_forward(&self, attempt: AttemptId, time: Instant) -> bool {
        let own = self.0.iter().filter_map(Weak::upgrade).filter(|leave| leave.attempt == attempt);
        own.inspect(|leave| leave.alarm.by(Some(time))).count() > 0
    }
}

impl Task for LateLeave {
    fn attend(&self) {
        self.alarm.end();
        if self.connection.release(&self.names, self.attempt, Ask::Never) == Stopped::Held {
            self.pool.give_back(self.connection.clone());
        }
    }

    fn abandon(&self, _why: &str) {
        self.alarm.end();
    }
}
