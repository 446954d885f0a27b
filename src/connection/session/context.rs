//! What a session lends to its channels and memberships while they work.

use std::time::Instant;

use crate::redis::server::RespStream;

/// The time of the present step, and the stream into which it queues its commands.
pub(super) struct Context<'a, T> {
    pub(super) now: Instant,
    pub(super) stream: &'a mut RespStream<T>,
}
