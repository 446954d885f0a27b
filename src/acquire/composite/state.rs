//! The data of a composite.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::part::Part;
use super::recipe::{Limit, Recipe};
use crate::acquire::alarm::Alarm;
use crate::acquire::events::EventQueue;
use crate::acquire::handle::Handle;
use crate::acquire::lock_core::LockCore;
use crate::base::loss::Loss;
use crate::base::options::LockOptions;
use crate::keepalive::Pool;
use crate::machine::HoldId;
use crate::protocol::Names;

/// A lock object that is made of several ordinary locks.
pub(crate) struct Composite {
    pub(super) handle: Arc<Handle>,
    /// It runs while the object is acquired or held.
    pub(super) alarm: Arc<Alarm>,
    /// Locked before the mutex of any connection, and never while a thread waits for the server.
    pub(super) inner: Mutex<Inner>,
    /// The present hold, for threads that must not wait for `inner`. It changes only under that mutex.
    pub(super) grant: Mutex<Option<Arc<Grant>>>,
}

pub(super) struct Inner {
    pub(super) state: State,
    pub(super) recipe: Box<dyn Recipe>,
    pub(super) parts: Vec<Part>,
    /// The parts of the latest acquire's grant, also after its end, with the numbers of their holds.
    pub(super) granted: Vec<(Arc<LockCore>, HoldId)>,
}

pub(super) enum State {
    Idle,
    Acquiring(Limit),
    Held,
    Releasing,
    /// It stays until a release has returned the loss, or until the next acquire begins.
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
    /// Makes a composite whose recipe gets a part for each of `parts`, in their order.
    pub(crate) fn new(
        (pool, events): (&Arc<Pool>, &Arc<EventQueue>),
        name: &str,
        options: LockOptions,
        recipe: impl Recipe + 'static,
        parts: Vec<(Names, LockOptions)>,
    ) -> Arc<Self> {
        let handle = Arc::new(Handle::new(name, options, pool, events.clone()));
        let alarm = Arc::default();
        let part = |(names, mut options): (Names, LockOptions)| {
            // Only a hold of the whole is kept, and not the parts of an acquire that fails.
            (options.expects_periods, options.hold_at_least) =
                (options.has_periods(), Duration::ZERO);
            let handle = handle.part(pool.name_in(names.channel()), options);
            Part::new(LockCore::new(pool.clone(), handle, names), &alarm)
        };
        let (recipe, parts) = (Box::new(recipe), parts.into_iter().map(part).collect());
        let inner = Mutex::new(Inner { state: State::Idle, recipe, parts, granted: Vec::new() });
        Arc::new(Self { handle, alarm, inner, grant: Mutex::default() })
    }
}
