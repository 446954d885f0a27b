//! What a membership remembers during a reap scan.

use std::collections::VecDeque;
use std::time::Instant;

use crate::base::backoff::Backoff;
use crate::connection::session::list_cache::ListDemand;
use crate::protocol::Suspect;
use crate::protocol::client_list::{Account, Listed};

/// The state of a membership's reap scans. Each queue has the open questions of one kind, in the
/// order of the server's replies.
#[derive(Default)]
pub(super) struct Reaping {
    /// The serial number of the latest request for a list of the members' connections. Replies with
    /// another number are out of date, and are ignored.
    pub(super) list: u32,
    /// The `CLIENT LIST ID` commands that have no reply yet.
    pub(super) lists: VecDeque<ListById>,
    /// The unanswered requests to count the subscribers of presence channels. They show which
    /// connections are members.
    pub(super) counts: VecDeque<Presence>,
    /// The user and the database of this connection.
    pub(super) account: Option<Account>,
    /// The ids of the connections on the latest list that have the same user and database as this
    /// connection. Notes are stored only about them, because another connection may be unable to
    /// remove its note when it answers again.
    pub(super) with_same_keys: Vec<u64>,
    /// The suspects for which the server has yet to say whether their note is old enough for a
    /// reap.
    pub(super) noted: VecDeque<Suspect>,
    /// The suspects whose `CLIENT KILL` has no reply yet.
    pub(super) killed: VecDeque<Suspect>,
    pub(super) search: Search,
    /// The beginning of a wait for a full list that has just ended, until the membership has given
    /// that time back to the attempt.
    pub(super) ended_wait: Option<Instant>,
    /// How often the attempt's time limit was extended by the time that it had waited for a full
    /// list.
    pub(super) discounts: u8,
}

pub(super) struct ListById {
    pub(super) number: u32,
    /// The server's ids of the connections that the `CLIENT LIST ID` names, sorted for a binary
    /// search.
    pub(super) clients: Vec<u64>,
}

/// A waiter's search for silent members in the list cache. It is reset whenever a reap scan begins
/// or ends.
#[derive(Default)]
pub(super) struct Search {
    /// The number of the latest full list that the waiter has read.
    pub(super) cached_list: u64,
    /// The members of this lock in that full list.
    pub(super) found: Vec<Listed>,
    /// Whether the list cache has shown members (in `found`) that the running reap scan does not
    /// know yet. The scan then has to begin again, to include them.
    pub(super) has_news: bool,
    /// Since when the waiter demands a newer full list.
    pub(super) waits_since: Option<Instant>,
    /// When the waiter next looks whether the newer full list has come.
    pub(super) next_look: Option<Instant>,
    /// Set if the client's rate limit has kept this waiter from counting the presence channels of
    /// all shared connections (a *sweep*). The value is the revision of `Sweeps` at that time. A
    /// newer revision means that other waiters have found more connections, so that another try is
    /// worthwhile.
    pub(super) refused_sweep: Option<u64>,
    /// The waiter's request for a new full list, until the session passes it on to the list cache.
    pub(super) demand: Option<ListDemand>,
    /// How long the waiter waits before it asks for another full list. The time grows with each
    /// list that shows no new member, so that a subscriber that no list can identify does not cause
    /// a stream of them. `None` before the first list that the waiter has asked for, and again once
    /// a new member is found.
    pub(super) gap: Option<Backoff>,
    /// The earliest time at which the waiter may ask for another full list, if the latest one
    /// showed no new member.
    pub(super) next_demand: Option<Instant>,
    /// Since when the scan waits for a full list that confirms its suspects, on a server that
    /// cannot list connections by id.
    pub(super) relists_since: Option<Instant>,
}

/// Why presence channels are counted.
pub(super) enum Presence {
    /// To see which of these connections are members of the lock. The number identifies the request
    /// for the list of connections that they come from.
    Listed(u32, Vec<Listed>),
    /// To see which connections from the list cache are on the lock channel.
    Found(Vec<Listed>),
    /// To see whether these suspects are still on the lock channel, and so receive the ping.
    Pinged(Vec<Suspect>),
}
