//! Warns if a view cannot show everything, so that nobody takes its "free" for a proof.
//!
//! Only views that a program has asked for warn. The doctor and a waiting run also use observers,
//! and name a missing rule in their own way.

use crate::base::error::naming_missing;
use crate::base::first_time::warn_once;
use crate::protocol::Names;
use crate::redis::resp::{Lacks, rule};

/// The command shows the warnings with this target by default.
const TARGET: &str = "portalock::setup";

/// What a view cannot see.
pub(super) enum Gap {
    /// The reservations and periods of this lock.
    Entries(Names, Lacks),
    /// The locks that have only keys, because the server refuses `SCAN`.
    KeySearch,
    /// This lock, whose channels the user may not use.
    Channels(Names),
    /// The locks of clients with a cluster URL, because this client has a plain one.
    Cluster,
    /// The same, where the server does not tell this user whether it has further masters.
    OtherMasters,
}

impl Gap {
    /// Warns once in a process of each kind of gap.
    pub(super) fn warn(self) {
        let of_lock = |pattern, names: &Names| {
            rule::for_lock(rule::in_topology(pattern, names.slot().is_some()), names)
        };
        match self {
            Self::Entries(names, Lacks::Name) => warn_of_keys(&of_lock(rule::HOLD_KEY, &names)),
            Self::Entries(_, Lacks::Command) => warn_of_keys("+hgetall"),
            Self::Entries(_, Lacks::Database) => warn_of_keys("db= with the URL's database"),
            Self::KeySearch => warn_of_keys("+scan"),
            Self::Channels(names) => warn_once!(
                target: TARGET,
                "the list leaves out the locks whose channels this user may not use{}",
                naming_missing(&of_lock(rule::CHANNELS, &names))
            ),
            Self::Cluster => warn_of_cluster(""),
            Self::OtherMasters => warn_of_cluster(&naming_missing(rule::STATE)),
        }
    }
}

fn warn_of_keys(rule: &str) {
    warn_once!(
        target: TARGET,
        "this user cannot see all hold periods and reservations, so a taken lock can look free{}",
        naming_missing(rule)
    );
}

fn warn_of_cluster(hint: &str) {
    warn_once!(
        target: TARGET,
        "the server is a cluster node, and this URL misses the locks that are taken through cluster \
         URLs: use redis-cluster:// for those{hint}"
    );
}
