//! On macOS, a thread that parks before and after a fork crashes. src/base/oneshot.rs has the safe
//! way to wait. On every system, a child hangs at a `Once` that was running during the fork.
//!
//! A contended `RwLock` can still park: if one thread reads an object while another frees it,
//! changes its options or begins an acquire. That would have to happen to the forking thread both
//! before and after the fork.

use crate::forbidden::forbid;

/// What parks a thread. `Wait::Once` does not, so `Once` is found by its constructor.
const PARKING: [&str; 8] = [
    "mpsc",
    "thread::park",
    "thread::scope",
    "Once::new",
    "OnceLock",
    "LazyLock",
    "once_cell::sync",
    "parking_lot",
];

const EXEMPT: [&str; 2] = [
    // The guard, which is the command's only fork, has one thread.
    "src/bin",
    // Only the simulator has this file.
    "src/redis/resp/catalog.rs",
];

#[test]
fn the_library_uses_no_channel_or_cell_that_parks_its_caller() {
    forbid("src", &EXEMPT, &PARKING, "use Oneshot, FirstTime or OnceBox");
}
