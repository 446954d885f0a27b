//! Many processes read a cache. When it is stale, one of them refills it, and the others wait.
//!
//!     cache_refill URL NAME FILE
//!
//! FILE is the cache: one line. It is stale if the file does not exist. Readers share the lock, and
//! the one that refills the cache holds it exclusively.

use std::error::Error;
use std::path::Path;
use std::process::id;
use std::time::Duration;

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Wait};

/// Longer than a refill. Without a timeout, an acquire would wait silently for as long as the
/// server is down.
const WAIT: Wait = Wait::For(Duration::from_secs(10));

fn cached(path: &Path) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.lines().next()?.to_owned())
}

fn reads(lock: &Lock, path: &Path) -> Result<bool, Box<dyn Error>> {
    lock.acquire_mode(Mode::Shared, WAIT)?;
    let value = cached(path);
    if let Some(value) = &value {
        println!("{} reads {value}", id());
    }
    lock.release()?;
    Ok(value.is_some())
}

/// Returns whether this process has refilled the cache. Another one may have done it during the
/// wait.
fn refills(lock: &Lock, path: &Path) -> Result<bool, Box<dyn Error>> {
    lock.acquire_mode(Mode::Exclusive, WAIT)?;
    let stale = cached(path).is_none();
    if stale {
        // Written to another file and renamed, so that no reader sees half a value.
        let fresh = path.with_extension("new");
        std::fs::write(&fresh, format!("{}\n", id()))?;
        std::fs::rename(&fresh, path)?;
        println!("{} refills", id());
    }
    lock.release()?;
    Ok(stale)
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [url, name, path] = args.as_slice() else {
        return Err("usage: cache_refill URL NAME FILE".into());
    };
    let client = Client::new(url, ClientOptions::new())?;
    let lock = client.lock(name, LockOptions::new())?;
    while !reads(&lock, path.as_ref())? && !refills(&lock, path.as_ref())? {}
    Ok(())
}
