//! Finds out whether a writer waits for a lock that a reader holds.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::lock_core::LockCore;
use crate::base::mutex::lock;
use crate::base::oneshot::{Oneshot, Sender};
use crate::connection::Connection;
use crate::connection::session::{Inquirer, Inquiry, Question, Response, WriterSign};
use crate::protocol::Mode;

impl LockCore {
    /// Whether a writer waits for the lock. Asks the server only if a writer has pinged since the server last counted no writer.
    /// Without an answer within `timeout`, that writer may still wait, so the result is `true`.
    pub(crate) fn writer_waits(&self, timeout: Duration) -> bool {
        let inner = self.inner();
        let connection = inner.machine.held().ok().and(inner.machine.connection().cloned());
        let no_writer_at = inner.no_writer_at;
        drop(inner);
        let Some(connection) = connection else { return false };
        match connection.writer_sign(&self.names) {
            Some(WriterSign::Waits) => true,
            Some(WriterSign::Pinged(at)) if Some(at) >= no_writer_at => {
                let asked = Instant::now();
                let waits = self.counts_writers(&connection, timeout).unwrap_or(true);
                if !waits {
                    self.inner().no_writer_at = Some(asked);
                }
                waits
            }
            _ => false,
        }
    }

    /// Whether the server counts a writer on the lock channel or in the line. `None` without an answer.
    fn counts_writers(&self, connection: &Connection, timeout: Duration) -> Option<bool> {
        let channels = [self.names.mode_channel(Mode::Exclusive), self.names.line()].into();
        let (sender, answer) = Oneshot::with_sender();
        let inquirer: Arc<dyn Inquirer> = Arc::new(Count(Mutex::new(Some(sender))));
        connection.inquire(Inquiry {
            gate: self.names.clone(),
            question: Question::Count { channels, keys: Vec::new(), is_of_crowd: false },
            inquirer: Some(Arc::downgrade(&inquirer)),
        });
        answer.wait_for(timeout)
    }
}

/// Tells a waiting thread whether any of the counted channels has a subscriber.
struct Count(Mutex<Option<Sender<bool>>>);

impl Inquirer for Count {
    fn hear(&self, response: Response) {
        if let (Some(sender), Response::Counts(counts)) = (lock(&self.0).take(), response) {
            sender.send(counts.followed.contains(&true));
        }
    }
}
