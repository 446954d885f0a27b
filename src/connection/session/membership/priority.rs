//! How soon the commands of a membership have to reach the server.

use crate::protocol::Output;
use crate::redis::server::Priority;

/// What has led to the outputs of a contender.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger {
    /// The attempt begins, and has sent no claim for a reservation. No other client waits for its
    /// commands, so they can stay in the send queue, and be dropped from it if the acquire gives
    /// up.
    Start,
    Timer,
    /// A message on the lock channel. If it is a ping, its sender may reap this connection unless
    /// the pong comes in time.
    LockChannel,
    Other,
}

/// The priority of the commands for an output. A batch has the highest of its outputs.
pub(super) fn of_output(output: &Output, trigger: Trigger) -> Priority {
    match (output, trigger) {
        // The list on which a reap rests would grow old while the reap waited in the send queue.
        (Output::Pong { .. } | Output::Verify { .. } | Output::Reap(_), _) => Priority::Vital,
        (_, Trigger::Start) => Priority::Join,
        (
            Output::ListMembers
            | Output::Join { .. }
            | Output::Leave { .. }
            | Output::LeaveLine { .. },
            _,
        ) => Priority::Urgent,
        // A reap scan repeats its notes and its search for members anyway, so these can wait. If
        // they were urgent, they would delay the `CLIENT LIST` of other scans on this connection.
        (Output::Note { .. } | Output::FindMembers, _) | (_, Trigger::Timer) => Priority::Poll,
        _ => Priority::Urgent,
    }
}

/// Like [`of_output`], for a scout. Thousands of scouts must not delay the join of a request. But a
/// scan has to end, however many of their other commands wait.
pub(super) fn of_scout(output: &Output) -> Priority {
    match output {
        Output::Reap(_) => Priority::Vital,
        Output::ListMembers => Priority::Urgent,
        _ => Priority::Poll,
    }
}
