//! What a membership remembers during a reap scan.

use std::collections::VecDeque;
use std::time::Instant;

use crate::base::backoff::Backoff;
use crate::connection::session::list_cache::Demand;
use crate::protocol::Suspect;
use crate::protocol::client_list::{Account, Listed};

/// Questions about silent members, in the order of the server's answers.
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
    /// The connections that can remove a note of this one, by the latest list.
    pub(super) with_same_keys: Vec<u64>,
    /// The connections whose notes the server has yet to judge.
    pub(super) noted: VecDeque<Suspect>,
    /// The members whose connections the server has to end.
    pub(super) killed: VecDeque<Suspect>,
    pub(super) search: Search,
    /// How often the attempt has got more time because it had to wait for the list cache.
    pub(super) discounts: u8,
}

pub(super) struct ListById {
    pub(super) number: u32,
    /// Sorted.
    pub(super) clients: Vec<u64>,
}

/// The use of the list cache. It begins anew when all members have answered.
#[derive(Default)]
pub(super) struct Search {
    /// The number of the latest full list that the waiter has read.
    pub(super) cached_list: u64,
    /// The members of this lock in that full list.
    pub(super) found: Vec<Listed>,
    /// Whether the present scan has not asked for some of them.
    pub(super) has_news: bool,
    /// Since when the waiter demands a newer full list.
    pub(super) waits_since: Option<Instant>,
    /// When it looks next whether that has come.
    pub(super) next_look: Option<Instant>,
    /// The revision of the client's sweeps at which there was no room for one of this waiter.
    pub(super) refused_sweep: Option<u64>,
    /// The demand that the session has yet to pass on.
    pub(super) demand: Option<Demand>,
    /// The time between demands. `None` until a demanded full list has had no news.
    pub(super) gap: Option<Backoff>,
    /// The earliest time for the next demand, after such a full list.
    pub(super) next_demand: Option<Instant>,
    /// Since when the scan waits for a full list as its second list.
    pub(super) relists_since: Option<Instant>,
}

/// Why presence channels are counted.
pub(super) enum Presence {
    /// To see which connections of the list with this number are on the lock channel.
    Listed(u32, Vec<Listed>),
    /// To see the same for connections of the list cache.
    Found(Vec<Listed>),
    /// To see whether these get a ping.
    Pinged(Vec<Suspect>),
}
