//! Threads are woken after the mutex of a connection is unlocked. A thread that is woken earlier
//! can take the processor from the owner of the mutex, only to sleep again as soon as it needs the
//! connection itself.

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::sync::{Condvar, Weak};

/// The condition variable on which the threads of one lock object wait.
type Sleepers = Weak<dyn AsRef<Condvar>>;

thread_local! {
    /// The wake-ups that this thread has put off. `None` while it wakes others at once.
    ///
    /// It must have no destructor, because registering one waits for the dynamic loader's lock.
    /// Nothing leaks, since [`Wakeups`] always takes the list out again.
    static PUT_OFF: ManuallyDrop<RefCell<Option<Vec<Sleepers>>>> =
        const { ManuallyDrop::new(RefCell::new(None)) };
}

/// Wakes these threads: at once, or when the [`Wakeups`] of the calling thread are dropped.
pub(crate) fn wake(sleepers: Sleepers) {
    let mut due = Some(sleepers);
    PUT_OFF.with(|list| {
        if let Some(list) = &mut *list.borrow_mut() {
            list.extend(due.take());
        }
    });
    if let Some(wakeup) = due {
        wake_now(wakeup);
    }
}

fn wake_now(sleepers: Sleepers) {
    if let Some(sleepers) = sleepers.upgrade() {
        (*sleepers).as_ref().notify_all();
    }
}

/// While this guard lives, the calls of [`wake`] on this thread are put off. They take effect when
/// it is dropped.
pub(crate) struct Wakeups(());

impl Wakeups {
    pub(crate) fn put_off() -> Self {
        PUT_OFF.with(|list| _ = list.borrow_mut().get_or_insert_default());
        Self(())
    }
}

impl Drop for Wakeups {
    fn drop(&mut self) {
        if let Some(list) = PUT_OFF.with(|list| list.take()) {
            for wakeup in list {
                wake_now(wakeup);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[derive(Default)]
    struct Counted(Condvar, AtomicUsize);

    impl AsRef<Condvar> for Counted {
        fn as_ref(&self) -> &Condvar {
            self.1.fetch_add(1, Ordering::Relaxed);
            &self.0
        }
    }

    #[test]
    fn a_wakeup_that_is_put_off_comes_late_and_once() {
        let place = Arc::new(Counted::default());
        let count = || place.1.load(Ordering::Relaxed);
        let wake = || wake(Arc::<Counted>::downgrade(&place));
        wake();
        assert_eq!(count(), 1);
        let outer = Wakeups::put_off();
        wake();
        let inner = Wakeups::put_off();
        assert_eq!(count(), 1);
        drop(inner);
        wake();
        drop(outer);
        assert_eq!(count(), 3);
    }
}
