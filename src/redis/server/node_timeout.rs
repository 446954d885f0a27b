//! Follows `cluster-node-timeout`. An operator can change it while locks are held.

use std::sync::Mutex;
use std::time::Duration;

use redis::Value;

use crate::base::mutex::lock;
use crate::base::options::MAX_SPAN;
use crate::redis::resp::{Refusal, Reply};

/// The latest `cluster-node-timeout` that a node has reported to the client.
#[derive(Debug, Default)]
pub(crate) struct NodeTimeout(Mutex<Reported>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Reported {
    #[default]
    Nothing,
    Value(Duration),
    /// The nodes do not show the setting to this user, so claims stop asking.
    Refused,
}

impl NodeTimeout {
    pub(crate) const QUESTION: [&str; 3] = ["CONFIG", "GET", "cluster-node-timeout"];

    /// Reads the answer to [`QUESTION`](Self::QUESTION).
    pub(crate) fn in_answer(said: Reply) -> Option<Duration> {
        let millis = said.pairs().pop()?.1.text()?.parse().ok()?;
        Some(Duration::from_millis(millis).min(MAX_SPAN))
    }

    pub(crate) fn latest(&self) -> Option<Duration> {
        if let Reported::Value(span) = *lock(&self.0) { Some(span) } else { None }
    }

    pub(super) fn may_ask(&self) -> bool {
        *lock(&self.0) != Reported::Refused
    }

    pub(super) fn read(&self, reply: &Value) {
        *lock(&self.0) = match (Refusal::of(reply), Self::in_answer(Reply::of(reply))) {
            (_, Some(span)) => Reported::Value(span),
            (Some(refusal), _) if !refusal.reason.is_final() => return,
            _ => Reported::Refused,
        };
    }
}
