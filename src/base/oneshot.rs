//! Lets a thread wait for one value from another thread.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use super::mutex::lock;

pub(crate) struct Oneshot<T> {
    value: Mutex<Option<T>>,
    is_set: Condvar,
}

impl<T: Send> Oneshot<T> {
    /// Returns the callback that sets the value, and the place to wait for it.
    pub(crate) fn with_sender() -> (impl FnOnce(T) + Send, Arc<Self>) {
        let receiver = Arc::new(Self { value: Mutex::new(None), is_set: Condvar::new() });
        let own = receiver.clone();
        let send = move |value| {
            *lock(&own.value) = Some(value);
            own.is_set.notify_one();
        };
        (send, receiver)
    }

    pub(crate) fn wait(&self) -> T {
        let mut value = lock(&self.value);
        loop {
            if let Some(value) = value.take() {
                return value;
            }
            value = self.is_set.wait(value).unwrap_or_else(PoisonError::into_inner);
        }
    }

    pub(crate) fn wait_for(&self, timeout: Duration) -> Option<T> {
        let woken =
            self.is_set.wait_timeout_while(lock(&self.value), timeout, |value| value.is_none());
        woken.unwrap_or_else(PoisonError::into_inner).0.take()
    }
}
