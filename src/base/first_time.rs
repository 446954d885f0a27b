//! Gives a warning only once.

use std::sync::atomic::{AtomicBool, Ordering};

/// Runs an action only on the first call. Unlike `Once`, it never parks a second caller, which
/// could crash a forked child on macOS; see [`oneshot`](super::oneshot).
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

/// Like `log::warn!`, but each place in the code warns only once in a process.
macro_rules! warn_once {
    ($($arguments:tt)+) => {{
        use $crate::base::first_time::FirstTime;
        static WARNING: FirstTime = FirstTime::new();
        WARNING.call_once(|| log::warn!($($arguments)+));
    }};
}
pub(crate) use warn_once;
