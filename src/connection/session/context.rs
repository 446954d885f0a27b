//! What a session passes to the methods of its channels and memberships.

use std::time::Instant;

use crate::redis::server::RespStream;

/// The current time, and the stream in which commands for the server are queued.
pub(super) struct SessionContext<'a, T> {
    pub(super) now: Instant,
    pub(super) stream: &'a mut RespStream<T>,
}
