//! Collects the server's answers to the questions of a semaphore, such as a count of its used
//! slots.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use super::recipe::{ConnectionId, Parts};
use crate::base::mutex::lock;
use crate::connection::session::{Inquirer, Inquiry, Question, Response, SendBacklog};
use crate::protocol::Names;

/// Sends a recipe's questions on one connection, and collects the responses. Dropping the mailbox
/// lets the connection skip the questions that it has not sent yet.
pub(crate) struct Mailbox {
    pub(crate) connection: ConnectionId,
    inbox: Arc<Inbox>,
}

struct Inbox {
    responses: Mutex<VecDeque<Response>>,
    /// Set if the connection could not send the latest question at once, because of earlier ones.
    backlog: Mutex<Option<SendBacklog>>,
    waker: Waker,
}

impl Mailbox {
    pub(crate) fn new(parts: &dyn Parts, connection: ConnectionId) -> Self {
        Self {
            connection,
            inbox: Arc::new(Inbox {
                responses: Mutex::default(),
                backlog: Mutex::default(),
                waker: parts.waker(),
            }),
        }
    }

    pub(crate) fn ask(&self, parts: &mut dyn Parts, gate: &Arc<Names>, question: Question) {
        *lock(&self.inbox.backlog) = None;
        let inquirer = Arc::<Inbox>::downgrade(&self.inbox);
        parts.send(
            self.connection,
            Inquiry { gate: gate.clone(), question, inquirer: Some(inquirer) },
        );
    }

    /// Whether the latest question had to wait because the connection had too many unanswered
    /// commands.
    pub(crate) fn is_delayed(&self) -> bool {
        lock(&self.inbox.backlog).as_ref().is_some_and(|backlog| backlog.is_window_full)
    }

    /// Whether this mailbox's latest question had to wait behind other commands on its connection,
    /// and the server has answered other questions since this function was last called. A missing
    /// answer then means that the server is busy, not silent.
    pub(crate) fn moves_up(&self) -> bool {
        lock(&self.inbox.backlog).as_mut().is_some_and(SendBacklog::moves)
    }

    pub(crate) fn take(&self) -> Option<Response> {
        lock(&self.inbox.responses).pop_front()
    }
}

impl Inquirer for Inbox {
    fn hear(&self, response: Response) {
        lock(&self.responses).push_back(response);
        self.waker.wake_by_ref();
    }

    fn wait_for(&self, backlog: SendBacklog) {
        *lock(&self.backlog) = Some(backlog);
    }
}
