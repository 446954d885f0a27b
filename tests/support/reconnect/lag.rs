//! A replica that lags behind its master.

use portalock::Wait;

use super::LONG;
use super::holds::{Hold, kinds, patient};
use crate::support::features::{Feature, has};
use crate::support::locks::client;
use crate::support::{Server, wait_until};

/// Ends the replication from this master, until it restarts.
pub fn stop_replication(master: &Server) {
    master.run::<()>(&["ACL", "SETUSER", "default", "-psync", "-sync"]);
    master.run::<u64>(&["CLIENT", "KILL", "TYPE", "replica"]);
}

/// Returns the ids in the reservations of the locks with this word in their names.
fn entries(server: &Server, word: &str) -> Vec<String> {
    let mut connection = server.connection();
    // Only a replica in a cluster needs this command, and only a cluster knows it.
    let _ = redis::cmd("READONLY").exec(&mut connection);
    let keys: Vec<String> = server.run(&["KEYS", &format!("*{word}*lock-hold*")]);
    let ids = |key| redis::cmd("HKEYS").arg(key).query::<Vec<String>>(&mut connection).unwrap();
    let mut ids: Vec<_> = keys.iter().flat_map(ids).collect();
    ids.sort();
    ids
}

/// Waits until the replica has the reservations of the master.
pub fn await_reservations(master: &Server, replica: &Server) {
    assert!(wait_until(LONG, || entries(replica, "") == entries(master, "")));
}

/// Returns three groups of holds. The replica has the reservations of the first, lacks those of the
/// second, and has those of earlier holders for the third. It lacks the latest fencing counters,
/// too. All names begin with `stem`.
pub fn holds(url: &str, stem: &str, master: &Server, replica: &Server) -> Vec<Hold> {
    let mut counted = patient();
    counted.fencing_clock(false).fencing(true);
    let mut holds = Hold::all(url, &format!("{stem}-known"), &patient());
    let (client, stale) = (client(url), format!("{stem}-stale"));
    let lock = |(_, name): &(_, String)| client.lock(name, counted.clone()).unwrap();
    let earlier: Vec<_> = kinds(&stale).iter().map(lock).collect();
    for lock in &earlier {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    await_reservations(master, replica);

    if has(Feature::Users) {
        stop_replication(master);
    } else {
        replica.run::<()>(&["CONFIG", "SET", "masterauth", "wrong"]);
        master.run::<u64>(&["CLIENT", "KILL", "TYPE", "replica"]);
    }
    for lock in &earlier {
        lock.release_wait(LONG).unwrap();
    }
    holds.extend(Hold::all(url, &format!("{stem}-lacking"), &patient()));
    holds.extend(Hold::all(url, &stale, &counted));
    let counts = ["known", "lacking", "stale"].map(|word| entries(replica, word).len());
    assert_eq!(counts, [4, 0, 4]);
    assert!(entries(replica, "stale").iter().all(|id| !entries(master, "stale").contains(id)));
    holds
}
