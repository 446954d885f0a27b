//! The locks of a client that linger: they stay on the lock channel after their release, until
//! their periods end. Nothing else keeps out clients that do not know periods.

use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use super::lock_core::LockCore;
use crate::base::mutex::lock;
use crate::base::pruning::push_weak;

/// How many lingering locks of a client may have connections of their own. Further ones share a
/// connection, so that many periods cannot use up the file descriptors.
const OWN_CONNECTIONS: usize = 8;

/// The client and its lock objects with `hold_at_least` own this list. When the last owner is
/// dropped, the lingering members leave, and only the server's entries keep the periods.
#[derive(Default)]
pub(crate) struct LingeringLocks(Mutex<Locks>);

#[derive(Default)]
struct Locks {
    with_own_connection: Vec<Weak<LockCore>>,
    sharing: Vec<Weak<LockCore>>,
}

impl LingeringLocks {
    /// Tells whether this number of further locks can have connections of their own.
    pub(crate) fn has_room_for(&self, locks: usize) -> bool {
        let own = &mut lock(&self.0).with_own_connection;
        own.retain(|core| core.strong_count() > 0);
        own.len() + locks <= OWN_CONNECTIONS
    }

    pub(crate) fn add(&self, core: &Arc<LockCore>) {
        let Locks { with_own_connection, sharing } = &mut *lock(&self.0);
        let list = if core.pool.is_shared() { sharing } else { with_own_connection };
        push_weak(list, Arc::downgrade(core));
    }
}

impl Drop for LingeringLocks {
    fn drop(&mut self) {
        let Ok(Locks { with_own_connection, sharing }) = self.0.get_mut() else { return };
        let cores = with_own_connection.iter().chain(&*sharing).filter_map(Weak::upgrade);
        for core in cores.filter(|core| core.handle.generation.is_ours()) {
            core.stop_lingering();
        }
    }
}

impl fmt::Debug for LingeringLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lingering").finish_non_exhaustive()
    }
}
