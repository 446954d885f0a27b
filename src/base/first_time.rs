//! Gives a warning only once.

use std::sync::atomic::{AtomicBool, Ordering};

/// Unlike `Once`, it never parks a second caller; see [`oneshot`](super::oneshot).
#[derive(Debug, Default)]
pub(crate) struct FirstTime(AtomicBool);

impl FirstTime {
    pub(crate) const fn new() -> Self {
        Self(AtomicBool::new(false))
    }

    pub(crate) fn call_once(&self, act: impl FnOnce()) {
        if !self.0.swap(true, Ordering::Relaxed) {
            act();
        }
    }
}
