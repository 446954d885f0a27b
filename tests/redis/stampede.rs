//! Many readers wait for a writer that stalls.

use std::thread::sleep;
use std::time::Instant;

use portalock::{LockOptions, Mode, Wait};

use crate::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, ms};

#[test]
fn readers_behind_a_stalled_writer_do_not_all_ask_each_other() {
    const READERS: u64 = 100;
    let server = Server::with(&[]);
    let proxy = Proxy::before(server.port());
    let options = LockOptions::new().session_timeout(LONG).unwrap().clone();
    let writer = client(&proxy.url()).lock("cache", options).unwrap();
    writer.acquire(Wait::For(LONG)).unwrap();
    let crowd = client(&server.url());
    crowd.event_descriptor().unwrap();
    let readers: Vec<_> = (0..READERS).map(|_| lock(&crowd, "cache")).collect();
    proxy.hold();
    let begun = Instant::now();
    for reader in &readers {
        reader.begin_acquire(Some(Mode::Shared), Wait::Forever).unwrap();
    }
    assert!(wait_until(LONG, || server.members("cache") == READERS + 1));
    sleep(ms(2_000));
    let each = server.command_counts()["publish"] / READERS;
    assert!(each <= 40 * begun.elapsed().as_secs(), "{each} messages for each reader");
    assert!(readers.iter().all(|reader| !reader.is_held()));
    proxy.resume();
    writer.release_wait(LONG).unwrap();
    assert!(wait_until(LONG, || readers.iter().all(|reader| reader.is_held())));
}
