//! Callbacks that can be removed safely: they are never called after that.
//!
//! Dropping a callback runs code of the application, too. So the keep-alive thread keeps no reference to one that it
//! has fired, and a closed lock keeps none: that thread may be the last owner of the lock.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, TryLockError};

use crate::base::error::Result;
use crate::base::loss::Loss;
use crate::base::mutex::lock;
use crate::runtime::{await_dispatch, dispatch, prepare_dispatch};

/// A function that is called on the dispatch thread.
pub type Call<A> = Box<dyn FnMut(&A) + Send>;
/// Called when a lock is lost.
pub type LostCallback = Call<Loss>;
/// Called when a started acquire has ended.
pub type AcquiredCallback = Call<Result<()>>;

pub(crate) struct Callback<A> {
    call: Mutex<Call<A>>,
    retired: AtomicBool,
}

impl<A> Callback<A> {
    fn new(call: Call<A>) -> Arc<Self> {
        Arc::new(Self { call: Mutex::new(call), retired: AtomicBool::new(false) })
    }

    /// Prevents further calls. A call that is in progress continues.
    pub(crate) fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }

    /// Calls it, unless it is retired.
    pub(crate) fn run(&self, argument: &A) {
        let mut call = lock(&self.call);
        if !self.retired.load(Ordering::Acquire) {
            call(argument);
        }
    }
}

/// The callbacks of one kind.
pub(crate) struct CallbackSlot<A> {
    current: Mutex<Vec<Arc<Callback<A>>>>,
}

impl<A> Default for CallbackSlot<A> {
    fn default() -> Self {
        Self { current: Mutex::default() }
    }
}

impl<A: Send + 'static> CallbackSlot<A> {
    /// Replaces the callback. The old one is never called after this function returns. Only if a callback itself calls
    /// this function, the old one can still be running.
    pub(crate) fn set(&self, call: Option<Call<A>>) {
        self.replace(call.map(Callback::new).into_iter().collect()).wait();
    }

    /// Removes the callbacks. One can still be running until [`Retired::wait`] returns.
    pub(crate) fn retire(&self) -> Retired<A> {
        self.replace(Vec::new())
    }

    fn replace(&self, new: Vec<Arc<Callback<A>>>) -> Retired<A> {
        let old = std::mem::replace(&mut *lock(&self.current), new);
        old.iter().for_each(|callback| callback.retire());
        Retired(old)
    }

    /// Adds a callback for one call.
    pub(crate) fn add(&self, call: Call<A>) -> Arc<Callback<A>> {
        let new = Callback::new(call);
        lock(&self.current).push(new.clone());
        new
    }

    /// Removes an added callback.
    pub(crate) fn remove(&self, callback: &Arc<Callback<A>>) {
        lock(&self.current).retain(|other| !Arc::ptr_eq(other, callback));
    }

    /// Starts the dispatch thread if there is a callback, so that [`fire`](Self::fire) needs no new thread.
    pub(crate) fn prepare(&self) {
        if !lock(&self.current).is_empty() {
            prepare_dispatch();
        }
    }

    /// Calls the callback on the dispatch thread.
    pub(crate) fn fire(&self, argument: A) {
        let last = lock(&self.current).last().cloned();
        if let Some(callback) = last {
            dispatch(Box::new(move || callback.run(&argument)));
        }
    }
}

/// Callbacks that were removed.
pub(crate) struct Retired<A>(Vec<Arc<Callback<A>>>);

impl<A> Retired<A> {
    /// Waits until none of them is running, unless that callback is the caller or waits for it.
    pub(crate) fn wait(self) {
        for callback in self.0 {
            let is_running = matches!(callback.call.try_lock(), Err(TryLockError::WouldBlock));
            if is_running && let Some(_awaiting) = await_dispatch() {
                drop(lock(&callback.call));
            }
        }
    }
}
