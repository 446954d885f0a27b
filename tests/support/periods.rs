//! Jobs that run once in their period, for the suites of the topologies.

use std::time::Duration;

use portalock::{Client, ClientOptions, LockOptions, Status, Wait};

/// Longer than a failover takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(40);

fn options() -> LockOptions {
    LockOptions::new().hold_at_least(Duration::from_secs(3_600)).unwrap().linger(false).clone()
}

/// Tries a job on a new client, as the cron line of another host does. `Ok` if it has run.
pub fn try_job(url: &str, name: &str, wait: Wait) -> Result<(), Status> {
    let client = Client::new(url, ClientOptions::new()).unwrap();
    let lock = client.lock(name, options().fail_when_locked(true).clone()).unwrap();
    lock.acquire(wait).map_err(|error| error.status())?;
    lock.verify(PATIENCE).unwrap();
    lock.release_wait(PATIENCE).unwrap();
    Ok(())
}

/// Does the same, and waits for a server that can answer.
pub fn job(url: &str, name: &str) -> Result<(), Status> {
    try_job(url, name, Wait::For(PATIENCE))
}

/// Gets the lock, and gives its period back.
pub fn leave_job(url: &str, name: &str) {
    let client = Client::new(url, ClientOptions::new()).unwrap();
    let lock = client.lock(name, options()).unwrap();
    lock.acquire(Wait::For(PATIENCE)).unwrap();
    lock.verify(PATIENCE).unwrap();
    lock.release_unused().unwrap();
    // It has to wait for the removal, which a job does not.
    client.lock(name, LockOptions::new()).unwrap().acquire(Wait::For(PATIENCE)).unwrap();
}
