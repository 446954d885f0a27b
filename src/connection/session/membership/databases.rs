//! Notices members that use another database. A server's channels belong to no database, but its keys do.

use std::sync::atomic::{AtomicBool, Ordering};

/// Warns once in a process if another member of this lock channel has told a database other than the own one.
pub(super) fn compare(channel: &str, db: i64, other: Option<i64>) {
    static IS_SAID: AtomicBool = AtomicBool::new(false);
    if let Some(other_db) = other.filter(|other| *other != db)
        && !IS_SAID.swap(true, Ordering::Relaxed)
    {
        log::warn!(
            target: "portalock::setup", channel, db, other_db;
            "clients use different databases: they share the lock, but not its fencing counter"
        );
    }
}
