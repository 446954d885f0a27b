//! Holders and waiters, as an observer reports them.

use std::time::Duration;

use super::period::Period;
use crate::protocol::{
    ForeignStanding, HolderId, MemberId, Mode, Standing, State, announced_in, wire,
};

/// A holder or a waiter, as it describes itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The holder ID: 32 hex digits, or `legacy-N` for a client that sends no ID.
    pub id: String,
    /// The mode in which it holds the lock; `None` while it waits.
    pub mode: Option<Mode>,
    /// The mode that it wants or holds; `None` if it does not say.
    pub wants: Option<Mode>,
    /// Whether it is waiting, holds the lock, or is leaving. For a reader that uses Python's
    /// portalocker, the library cannot tell whether it already holds the lock.
    pub state: State,
    /// Whether it has announced that it is next in line for the lock, in the protocol that this
    /// library shares with Python's portalocker; `None` if it does not say. This is unrelated to
    /// leader election.
    pub elected: Option<bool>,
    /// Whether it uses Python's portalocker 3.2.0 or older, which reports nothing about itself and
    /// always holds the lock exclusively.
    pub legacy: bool,
    /// Whether it uses any version of Python's portalocker, which does not take part in the queue.
    pub foreign: bool,
    /// The name of its host; `None` if it does not say.
    pub host: Option<String>,
    /// Its process id; `None` if it does not say.
    pub pid: Option<u64>,
    /// Its label; `None` if it has none or does not say.
    pub label: Option<String>,
    /// Since when it is in this state, in milliseconds since the Unix epoch by its own clock;
    /// `None` if it does not say.
    pub since_ms: Option<u64>,
}

impl Holder {
    /// Returns how long this holder or waiter may be unresponsive before a waiter reaps
    /// (disconnects) it, which is its session timeout plus its grace period. Returns `None` if it
    /// reports no such time.
    pub fn reap_after(&self) -> Option<Duration> {
        if self.foreign {
            return None;
        }
        let id = HolderId::parse(&self.id)?;
        announced_in(id.0)
    }

    /// Whether both may be the same holder, judged by host, process and label. Ids cannot tell: a
    /// holder gets a new one when it returns, and has a different one at each of its locks.
    pub(super) fn may_be(&self, other: &Self) -> bool {
        (&self.host, self.pid, &self.label) == (&other.host, other.pid, &other.label)
    }
}

/// A holder or a waiter, with details that [`Holder`] lacks, such as its database and its hold
/// period. Wherever a name in this API says *member*, it means a holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// What the holder or waiter reports about itself.
    pub holder: Holder,
    /// The Redis database that contains its counter for fencing tokens; `None` if it does not say.
    /// Clients that use different databases share the lock, but their fencing tokens cannot be
    /// compared.
    pub database: Option<i64>,
    /// Whether it is away: a holder with the option `reconnect` that does not answer. Its
    /// reservation keeps the lock until it reconnects, or until the reservation time runs out. This
    /// field is also true if the lock stays taken only because of its [hold period](Self::period).
    pub away: bool,
    /// The slot whose permit it holds, in the result of [`permits`](crate::Client::permits).
    pub slot: Option<u32>,
    /// The hold period that it has started as a holder.
    pub period: Option<Period>,
}

impl Member {
    pub(crate) fn holds(&self) -> bool {
        self.holder.state == State::Held
    }

    /// Whether this is a holder that is away and may still be working. A holder of which only a
    /// period is left has finished.
    pub(crate) fn is_missing(&self) -> bool {
        self.away && !self.period.is_some_and(|period| period.is_alone)
    }
}

impl From<Holder> for Member {
    fn from(holder: Holder) -> Self {
        Self { holder, database: None, away: false, slot: None, period: None }
    }
}

pub(super) fn state_of(standing: &Standing) -> State {
    match standing {
        Standing::Queue { state, .. } => *state,
        Standing::Foreign(ForeignStanding::Pending { .. }) => State::Waiting,
        Standing::Foreign(_) => State::Held,
    }
}

impl From<wire::Pong> for Holder {
    fn from(pong: wire::Pong) -> Self {
        let wire::Pong { record, holds, elected, holder_info, .. } = pong;
        let state = state_of(&record.standing);
        let wants = match record.standing {
            Standing::Queue { wants, .. } => Some(wants),
            Standing::Foreign(ForeignStanding::Pending { .. }) => Some(Mode::Exclusive),
            Standing::Foreign(_) => holds,
        };
        Self {
            id: record.id.to_string(),
            mode: holds,
            wants,
            state,
            elected,
            legacy: matches!(record.id, MemberId::Legacy(_)),
            foreign: matches!(record.standing, Standing::Foreign(_)),
            host: holder_info.host.as_deref().map(str::to_owned),
            pid: holder_info.pid,
            label: holder_info.label,
            since_ms: holder_info.since_ms,
        }
    }
}
