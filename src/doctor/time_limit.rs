//! How long the doctor may take.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::api::Client;
use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::base::options::MAX_SPAN;
use crate::redis::server::BlockingConnection;

/// The most parts into which a limit on silence is divided. Smaller ones would be too short to
/// connect to a distant server.
const MOST_SHARES: u32 = 5;

/// For the command: the time at which the doctor gives up. Clones share that time.
#[derive(Clone, Debug)]
pub struct TimeLimit {
    until: Arc<Mutex<Instant>>,
    /// How far each answer moves the end. `None` if the end is fixed.
    silence: Option<Duration>,
}

impl TimeLimit {
    /// Ends `timeout` from now.
    pub fn in_all(timeout: Duration) -> Self {
        let until = Instant::now() + timeout.min(MAX_SPAN);
        Self { until: Arc::new(Mutex::new(until)), silence: None }
    }

    /// Ends when no server has answered for this long. The doctor needs dozens of round trips, so
    /// no fixed time suits both a distant server and a silent one.
    pub fn of_silence(silence: Duration) -> Self {
        Self { silence: Some(silence.min(MAX_SPAN)), ..Self::in_all(silence) }
    }

    pub(super) fn until(&self) -> Instant {
        *lock(&self.until)
    }

    pub(super) fn left(&self) -> Duration {
        self.until().saturating_duration_since(Instant::now())
    }

    /// The time for the next of `servers`, so that a silent one leaves time for the others.
    pub(super) fn share(&self, servers: u32) -> Duration {
        let shares = if self.silence.is_some() { servers.min(MOST_SHARES) } else { servers };
        self.left() / shares
    }

    /// Notes that a server has answered at this time. That moves only a limit on silence.
    pub fn note_answer(&self, at: Instant) {
        if let Some(silence) = self.silence {
            *lock(&self.until) = at + silence;
        }
    }

    /// Runs `talk`. If only silence is limited, each answer moves the connection's deadline, and
    /// the last one moves this limit.
    pub(super) fn talk<T>(
        &self,
        connection: &mut BlockingConnection,
        talk: impl FnOnce(&mut BlockingConnection) -> Result<T>,
    ) -> Result<T> {
        if self.silence.is_some() {
            connection.go_on_while_answered();
        }
        let outcome = talk(connection);
        if let Some(at) = connection.answered_at() {
            self.note_answer(at);
        }
        outcome
    }

    /// Like [`Client::converse`], within this limit.
    pub(super) fn converse<T>(
        &self,
        client: &Client,
        slot: Option<u16>,
        talk: impl Fn(&mut BlockingConnection) -> Result<T>,
    ) -> Result<T> {
        let first_end = self.until();
        client.converse(slot, self.left(), |connection| {
            // A second attempt, as after a fall back to RESP2, is opened with the first one's
            // deadline, which may have passed.
            if self.until() > first_end {
                connection.set_deadline(self.until());
                connection.has_to_connect_by(self.until());
            }
            self.talk(connection, &talk)
        })
    }
}
