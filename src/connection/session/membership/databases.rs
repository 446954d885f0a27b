//! Notices members that use another database. A server's channels belong to no database, but its
//! keys do.

use crate::base::first_time::warn_once;

/// Warns if another member of this lock channel reports a different database than `db`. Warns only
/// once in a process.
pub(super) fn compare(channel: &str, db: i64, other: Option<i64>) {
    if let Some(other_db) = other.filter(|other| *other != db) {
        warn_once!(
            target: "portalock::setup", channel, db, other_db;
            "clients use different databases: they share the lock, but not its fencing counter"
        );
    }
}
