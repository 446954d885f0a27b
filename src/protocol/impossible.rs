//! States that cannot occur.

/// Marks a branch that no input can reach, so that a test or a checker stops there. A release goes
/// on with the default value: a library must not abort its host.
#[track_caller]
pub(crate) fn impossible<T: Default>(what: &str) -> T {
    debug_assert!(false, "{what}");
    T::default()
}
