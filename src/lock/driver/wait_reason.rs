//! The reasons for which an acquire waits.

use std::time::Duration;

/// A reason for a wait, which the `portalock` command acts on. It is not an `Event`, since
/// programs expect no new kinds of those.
#[derive(Clone, Copy, Debug)]
pub enum WaitReason<'a> {
    /// Another member or a period comes first, or a member does not answer.
    Queued,
    /// A new master pauses for this time, so that holders can reconnect. A client reports each pause
    /// once.
    Pause(Duration),
    /// The client itself pauses for this time, so that the holders of the old master can stop.
    NewMaster(Duration),
    /// Members do not answer. An acquire reports that once for each of its locks.
    Silence {
        /// The name of the lock, with its prefix.
        channel: &'a str,
        /// The words for the user.
        description: &'a str,
    },
}
