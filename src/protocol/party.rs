//! For whom a contender works.

/// A scout shares no subscription with the members of its lock. So a connection keeps the two apart:
/// a scout neither waits for a request nor takes over its grant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// The requests of the program.
    #[default]
    Members,
    /// The scouts of the client.
    Scouts,
}
