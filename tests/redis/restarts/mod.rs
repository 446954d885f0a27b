//! What keeps two holders apart in a restart without `reconnect`: the recovery pause and covers.

mod covers;
mod pause;

use portalock::{Client, Lock, LockOptions, Mode};

/// Returns a lock, a semaphore with one permit and a lock set, whose names begin with `stem`.
fn of_each_kind(client: &Client, stem: &str, options: &LockOptions) -> [Lock; 3] {
    let parts = ["a", "b"].map(|part| (format!("{stem}-{part}"), Mode::Exclusive));
    [
        client.lock(stem, options.clone()),
        client.semaphore(&format!("{stem}-semaphore"), 1, options.clone()),
        client.lock_set(parts, options.clone()),
    ]
    .map(Result::unwrap)
}
