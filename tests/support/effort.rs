//! How often a test repeats its work with other seeds, states or settings.
//!
//! `./dev test` sets `PORTALOCK_BRIEF`, so that it ends sooner. `./dev check` and plain cargo do
//! all the work.

/// Whether this run leaves out the costliest repetitions.
pub fn is_brief() -> bool {
    std::env::var_os("PORTALOCK_BRIEF").is_some()
}

/// Returns how many of `all` repetitions this run makes.
pub fn share_of(all: u64) -> u64 {
    if is_brief() { all.div_ceil(8) } else { all }
}

/// Returns the cases that this run tries. A brief run takes every seventh: in a table of
/// combinations, every eighth would always have the same value of the last flags.
pub fn sample_of<T>(all: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    all.into_iter().step_by(if is_brief() { 7 } else { 1 })
}
