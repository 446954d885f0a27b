//! The hint in the log that `pool_size` is too small.

use log::Level;
use portalock::{Client, ClientOptions, Wait};

use crate::support::Server;
use crate::{LONG, lock, logged};

/// No other test has a pool of this size, so a line with it is about this one.
const SIZE: usize = 7;

#[test]
fn a_pool_that_is_too_small_is_logged_once() {
    logged::begin();
    let server = Server::start();
    let mut options = ClientOptions::new();
    options.pool_size(SIZE).unwrap();
    let client = Client::new(&server.url(), options).unwrap();
    let hints_after = |rounds, count| {
        let locks: Vec<_> = (0..count).map(|at| lock(&client, &format!("job{at}"))).collect();
        for _ in 0..rounds {
            locks.iter().for_each(|lock| lock.acquire(Wait::For(LONG)).unwrap());
            locks.iter().for_each(|lock| lock.release_wait(LONG).unwrap());
        }
        logged::levels_of(&format!("pool_size={SIZE}"))
    };
    assert_eq!(hints_after(10, SIZE).len(), 0);
    assert_eq!(hints_after(1, 50).len(), 0, "no pool saves the first connections");
    assert_eq!(hints_after(3, 50), [Level::Info]);
}
