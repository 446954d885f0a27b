//! What a membership remembers during a reap scan.

use std::collections::VecDeque;
use std::time::Instant;

use crate::base::backoff::Backoff;
use crate::connection::session::list_cache::Demand;
use crate::protocol::Suspect;
use crate::protocol::client_list::{Account, Listed};

/// The state of a membership's reap scans. Each queue has the open questions of one kind, in the order of the server's replies.
#[derive(Default)]
pub(super) struct Reaping {
    /// The number of the latest list. Only that one belongs to the present scan.
    pub(super) list: u32,
    /// The lists by id that are under way.
    pub(super) lists: VecDeque<ListById>,
    /// The counts of presence channels that are under way.
    pub(super) counts: VecDeque<Presence>,
    /// The user and the database of this connection.
    pub(super) account: Option<Account>,
    /// The ids of the connections on the latest list that have the same user and database as this connection. Notes are stored
    /// only about them, because another connection may be unable to remove its note when it answers again.
    pub(super) with_same_keys: Vec<u64>,
    /// The suspects for which the server has yet to say whether their note is old enough for a reap.
    pub(super) noted: VecDeque<Suspect>,
    /// The suspects whose `CLIENT KILL` has no reply yet.
    pub(super) killed: VecDeque<Suspect>,
    pub(super) search: Search,
    /// How often the attempt has got more time because it had to wait for the list cache.
    pub(super) discounts: u8,
}

pub(super) struct ListById {
    pub(super) number: u32,
    /// The ids that were asked for, sorted for a binary search.
    pub(super) clients: Vec<u64>,
}

/// A waiter's search for silent members in the list cache. It is reset whenever a reap scan begins or ends.
#[derive(Default)]
pub(super) struct Search {
    /// The number of the latest full list that the waiter has read.
    pub(super) cached_list: u64,
    /// The members of this lock in that full list.
    pub(super) found: Vec<Listed>,
    /// Whether `found` has members that the present scan has not listed yet.
    pub(super) has_news: bool,
    /// Since when the waiter demands a newer full list.
    pub(super) waits_since: Option<Instant>,
    /// When the waiter next looks whether the newer full list has come.
    pub(super) next_look: Option<Instant>,
    /// If the rate limit has refused this waiter a sweep: the revision of the client's `Sweeps` at that time.
    pub(super) refused_sweep: Option<u64>,
    /// The waiter's request for a new full list, until the session passes it on to the list cache.
    pub(super) demand: Option<Demand>,
    /// The growing time between demands for a full list. `None` until a demanded list has shown no new member.
    pub(super) gap: Option<Backoff>,
    /// The earliest time for the next demand, after a full list that showed no new member.
    pub(super) next_demand: Option<Instant>,
    /// Since when the scan waits for a full list that confirms its suspects, on a server that cannot list connections by id.
    pub(super) relists_since: Option<Instant>,
}

/// Why presence channels are counted.
pub(super) enum Presence {
    /// To see which connections of the list with this number are on the lock channel.
    Listed(u32, Vec<Listed>),
    /// To see which connections from the list cache are on the lock channel.
    Found(Vec<Listed>),
    /// To see whether these suspects are still on the lock channel, and so receive the ping.
    Pinged(Vec<Suspect>),
}
