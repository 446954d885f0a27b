//! The connection and the clocks of an observer.

use std::time::{Duration, Instant};

use crate::base::error::{Error, Result};
use crate::base::unix_time::unix_time;
use crate::protocol::Names;
use crate::redis::resp::{Commands, Frame};
use crate::redis::server::BlockingConnection;

/// The connection and the clocks that an observer uses: a [`BlockingConnection`], or its
/// counterpart in the simulator. `BlockingConnection` documents the methods.
pub(crate) trait Conversation {
    fn now(&self) -> Instant;
    /// The time since the Unix epoch, to compare with the expiry of entries.
    fn unix_time(&self) -> Duration;
    fn deadline(&self) -> Instant;
    fn set_deadline(&mut self, until: Instant);
    fn observe(&mut self, names: &Names);
    fn commands(&mut self, names: &Names) -> Result<Commands>;
    fn send(&mut self, commands: Commands);
    fn next_until(&mut self, until: Instant) -> Result<Option<Frame>>;
    fn silence(&self) -> Error;
    /// Whether a plain URL has led to a cluster node that does not tell this user of other masters.
    fn may_have_other_masters(&self) -> bool {
        false
    }
}

impl Conversation for BlockingConnection<'_> {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn unix_time(&self) -> Duration {
        unix_time()
    }

    fn deadline(&self) -> Instant {
        self.ends_at()
    }

    fn set_deadline(&mut self, until: Instant) {
        BlockingConnection::set_deadline(self, until);
    }

    fn observe(&mut self, names: &Names) {
        BlockingConnection::observe(self, names);
    }

    fn commands(&mut self, names: &Names) -> Result<Commands> {
        BlockingConnection::commands(self, names)
    }

    fn send(&mut self, commands: Commands) {
        BlockingConnection::send(self, commands);
    }

    fn next_until(&mut self, until: Instant) -> Result<Option<Frame>> {
        BlockingConnection::next_until(self, until)
    }

    fn silence(&self) -> Error {
        BlockingConnection::silence(self)
    }

    fn may_have_other_masters(&self) -> bool {
        self.server().access.cluster_node.is_unverified()
    }
}
