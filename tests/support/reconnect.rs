//! Locks with the option `reconnect`.

use std::time::Duration;

use portalock::LockOptions;

use super::Server;

/// The session timeout and the grace of [`options`].
pub const TIMEOUT: Duration = Duration::from_secs(2);
pub const GRACE: Duration = Duration::from_millis(300);

/// Returns options with `reconnect`, fencing, and short times.
pub fn options() -> LockOptions {
    let mut options = LockOptions::new();
    options.reconnect(true).fencing(true);
    options.session_timeout(TIMEOUT).unwrap().grace(GRACE).unwrap();
    options
}

/// Notes at a server that it has been the master for long. So a test need not wait for its first grant.
pub fn settle(server: &Server) {
    let info: String = server.run(&["INFO", "replication"]);
    let id = info.lines().find_map(|line| line.strip_prefix("master_replid:")).unwrap();
    server.run::<()>(&["SET", "portalock-master", &format!("{id} 0")]);
}
