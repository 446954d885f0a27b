//! Notices members that use another database. A server's channels belong to no database, but its keys do.

use crate::base::first_time::warn_once;

/// Warns once in a process if another member of this lock channel has told a database other than the own one.
pub(super) fn compare(channel: &str, db: i64, other: Option<i64>) {
    if let Some(other_db) = other.filter(|other| *other != db) {
        warn_once!(
            target: "portalock::setup", channel, db, other_db;
            "clients use different databases: they share the lock, but not its fencing counter"
        );
    }
}
