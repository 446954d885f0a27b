//! Watches who leads an election. Start with `watcher`.

mod handle;
mod report;
mod watcher;

pub use handle::LeaderWatch;
