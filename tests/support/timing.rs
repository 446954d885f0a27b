//! Times and rates that hold only on a quiet machine.
//!
//! A busy machine can delay any step of a test. So an ordinary run only checks that nothing hangs,
//! and `./dev soak times` judges the exact figures, by setting `PORTALOCK_EXACT_TIMES`. A check of
//! exclusion never goes through this module. Neither does a lower bound on a time, which no delay
//! can break.
//!
//! So `at_most` alone cannot show that a step is prompt. A test whose name says so also holds the
//! reply back, or lets the slow way take minutes, as `patient_lock` does.

use std::time::Duration;

/// More than a busy machine adds to a step, and less than the `LONG` timeouts that a step must not
/// run into.
const DELAY: Duration = Duration::from_secs(10);

/// Whether this run judges exact times and rates.
pub fn is_exact() -> bool {
    std::env::var_os("PORTALOCK_EXACT_TIMES").is_some()
}

/// Returns the upper bound for a step that takes less than `time` on a quiet machine.
pub fn at_most(time: Duration) -> Duration {
    if is_exact() { time } else { time + DELAY }
}
