//! The data of a composite.

use std::sync::{Arc, Mutex};

use super::parts::BuiltParts;
use super::recipe::{Limit, Plan, Recipe};
use crate::base::error::Result;
use crate::base::loss::Loss;
use crate::connection::Pool;
use crate::lock::driver::alarm::Alarm;
use crate::lock::driver::handle::Handle;
use crate::lock::driver::lock_core::LockCore;
use crate::lock::state::HoldId;

/// A lock object that is made of several ordinary locks.
pub(crate) struct Composite {
    pub(super) handle: Arc<Handle>,
    pub(super) pool: Arc<Pool>,
    /// Wakes the keep-alive thread for this composite. Runs only during an acquire or a hold.
    pub(super) alarm: Arc<Alarm>,
    /// Locked before the mutex of any connection, and never while a thread waits for the server.
    pub(super) inner: Mutex<Inner>,
    /// The present hold, for threads that must not wait for `inner`. It changes only under that mutex.
    pub(super) grant: Mutex<Option<Arc<Grant>>>,
}

pub(super) struct Inner {
    pub(super) state: State,
    pub(super) recipe: Box<dyn Recipe>,
    pub(super) parts: BuiltParts,
    /// The parts of the latest grant, with the numbers of their holds. Kept after a loss, so that their periods can be given
    /// back.
    pub(super) granted: Vec<(Arc<LockCore>, HoldId)>,
}

pub(super) enum State {
    Idle,
    Acquiring(Limit),
    Held,
    Releasing,
    /// This state lasts until a release has returned the loss, or until the next acquire begins.
    Lost(Loss),
}

/// A hold of a composite.
pub(super) struct Grant {
    /// The parts that are held.
    pub(super) cores: Vec<Arc<LockCore>>,
    pub(super) token: Option<u64>,
    pub(super) slots: Vec<u32>,
}

impl Composite {
    /// Makes a composite, and builds its first `built` parts at once. The others are built at their first use.
    pub(crate) fn new(
        pool: &Arc<Pool>,
        handle: Handle,
        plan: Plan,
        built: usize,
    ) -> Result<Arc<Self>> {
        let (handle, alarm) = (Arc::new(handle), Arc::<Alarm>::default());
        let mut parts =
            BuiltParts::new(pool.clone(), handle.clone(), alarm.clone(), plan.blueprint);
        parts.build(built)?;
        let inner = Mutex::new(Inner {
            state: State::Idle,
            recipe: plan.recipe,
            parts,
            granted: Vec::new(),
        });
        Ok(Arc::new(Self { handle, pool: pool.clone(), alarm, inner, grant: Mutex::default() }))
    }
}
