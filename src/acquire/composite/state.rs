//! The data of a composite.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::part::Part;
use super::recipe::{Limit, Recipe};
use crate::acquire::alarm::Alarm;
use crate::acquire::callbacks::{Callback, CallbackSlot};
use crate::acquire::events::{Event, EventKind, EventQueue};
use crate::acquire::hold_id::LostHolds;
use crate::acquire::lock_core::LockCore;
use crate::base::error::{Result, Status};
use crate::base::fork::Generation;
use crate::base::loss::Loss;
use crate::base::mutex::lock;
use crate::base::options::LockOptions;
use crate::keepalive::Pool;
use crate::protocol::Names;

/// A lock object that is made of several ordinary locks.
pub(crate) struct Composite {
    pub(super) options: LockOptions,
    pub(super) generation: Generation,
    pub(super) reporter: Arc<Reporter>,
    pub(super) lost: CallbackSlot<Loss>,
    pub(super) acquired: Arc<CallbackSlot<Result<()>>>,
    /// It runs while the object is acquired or held.
    pub(super) alarm: Arc<Alarm>,
    /// The number of the latest acquire. It changes only under the mutex of `inner`.
    pub(super) latest_hold: AtomicU64,
    /// Locked before the mutex of any connection, and never while a thread waits for the server.
    pub(super) inner: Mutex<Inner>,
    /// The present hold, for threads that must not wait for `inner`. It changes only under that mutex.
    pub(super) grant: Mutex<Option<Arc<Grant>>>,
}

pub(super) struct Inner {
    pub(super) state: State,
    pub(super) recipe: Box<dyn Recipe>,
    pub(super) parts: Vec<Part>,
    pub(super) lost_holds: LostHolds,
}

pub(super) enum State {
    Idle,
    Acquiring(Limit, Outlet),
    Held,
    Releasing,
    /// It stays until a release has returned the loss, or until the next acquire begins.
    Lost(Loss),
}

/// Where the result of an acquire goes.
pub(super) enum Outlet {
    Thread(Sender<Result<()>>),
    Callback(Arc<Callback<Result<()>>>),
    Queue,
}

/// A hold of a composite.
pub(super) struct Grant {
    /// The parts that are held.
    pub(super) cores: Vec<Arc<LockCore>>,
    pub(super) token: Option<u64>,
    pub(super) slot: Option<u32>,
    pub(super) since: Instant,
}

/// The way to the event queue. The parts share it, so it has no callbacks: the keep-alive thread may drop it.
pub(super) struct Reporter {
    pub(super) events: Arc<EventQueue>,
    pub(super) name: String,
    pub(super) tag: AtomicUsize,
    pub(super) closed: AtomicBool,
    /// The kinds of problems that the present acquire has reported. Each part that waits meets them.
    pub(super) troubles: Mutex<HashSet<Status>>,
}

impl Reporter {
    /// Reports the events of a part that matter for the whole.
    fn pass_on(&self, kind: EventKind) {
        match &kind {
            EventKind::Trouble(error) if lock(&self.troubles).insert(error.status()) => {
                self.report(kind)
            }
            EventKind::Reaped(_) => self.report(kind),
            _ => {}
        }
    }

    pub(super) fn report(&self, kind: EventKind) {
        if let Some(events) = self.events.get() {
            let (name, tag) = (self.name.clone(), self.tag.load(Ordering::Relaxed));
            events.push(Event { kind, name, tag }, &self.closed);
        }
    }
}

impl Composite {
    /// Makes a composite whose recipe gets a part for each of `parts`, in their order.
    pub(crate) fn new(
        (pool, events): (&Arc<Pool>, &Arc<EventQueue>),
        name: &str,
        options: LockOptions,
        recipe: impl Recipe + 'static,
        parts: Vec<(Names, LockOptions)>,
    ) -> Self {
        let reporter = Arc::new(Reporter {
            events: events.clone(),
            name: name.to_owned(),
            tag: AtomicUsize::new(0),
            closed: AtomicBool::new(false),
            troubles: Mutex::default(),
        });
        let alarm = Arc::default();
        let part = |(names, mut options): (Names, LockOptions)| {
            // Only a hold of the whole is kept, and not the parts of an acquire that fails.
            options.hold_at_least = Duration::ZERO;
            let mut core = LockCore::new(pool.clone(), events.clone(), Arc::new(names), options);
            let reporter = reporter.clone();
            core.whole = Some(Box::new(move |kind| reporter.pass_on(kind)));
            Part::new(core, &alarm)
        };
        let (recipe, parts) = (Box::new(recipe), parts.into_iter().map(part).collect());
        let inner = Inner { state: State::Idle, recipe, parts, lost_holds: LostHolds::default() };
        Self {
            options,
            generation: pool.generation(),
            reporter,
            lost: CallbackSlot::default(),
            acquired: Arc::default(),
            alarm,
            latest_hold: AtomicU64::new(0),
            inner: Mutex::new(inner),
            grant: Mutex::default(),
        }
    }
}
