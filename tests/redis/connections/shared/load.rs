//! Many locks, channels and readers at once on a shared connection.

use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Status, Wait};

use crate::support::proxy::{Piece, Proxy};
use crate::support::{Server, wait_until};
use crate::{LONG, lock, lone_lock, sharing_client};

/// Such a long name that a join has about 8 KB, and a leave 6 KB.
fn bulky_name(number: usize) -> String {
    format!("{number:x>1000}")
}

fn bulky_locks(client: &Client, count: usize) -> Vec<Lock> {
    (0..count).map(|number| lock(client, &bulky_name(number))).collect()
}

/// Starts an acquire of each lock. Returns their results.
pub fn start_all(locks: &[Lock], mode: Mode, wait: Wait) -> Receiver<Status> {
    let (sender, results) = channel();
    for lock in locks {
        let sender = sender.clone();
        let done = move |result: &portalock::Result<()>| {
            let _ =
                sender.send(result.as_ref().map_or_else(|error| error.status(), |()| Status::Ok));
        };
        lock.start_acquire(Some(mode), wait, Some(Box::new(done))).unwrap();
    }
    results
}

pub fn expect_all(results: &Receiver<Status>, count: usize, status: Status) {
    for _ in 0..count {
        assert_eq!(results.recv_timeout(LONG), Ok(status));
    }
}

fn await_attempts(locks: &[Lock]) {
    assert!(wait_until(LONG, || locks.iter().all(|lock| lock.client_name().is_some())));
}

fn channels(server: &Server, pattern: &str) -> usize {
    server.run::<Vec<String>>(&["PUBSUB", "CHANNELS", pattern]).len()
}

/// Delays a piece as a path does that carries 40 Mbit/s to the server.
fn narrow(piece: &mut Piece) {
    if piece.is_request() {
        std::thread::sleep(Duration::from_nanos(200 * piece.bytes.len() as u64));
    }
}

fn url_through(proxy: &Proxy, server: &Server) -> String {
    server.tcp_url().replace(&format!(":{}", server.port()), &format!(":{}", proxy.port()))
}

/// The path stands still while a burst is queued, and again at the burst's last command. So a check
/// comes back only if it overtakes that command, however slow this thread is.
#[test]
fn health_checks_overtake_a_burst_of_acquires_and_of_releases() {
    let server = Server::start();
    let gate = Arc::new(Mutex::new(()));
    let of_proxy = gate.clone();
    let proxy = Proxy::editing(server.port(), move |piece| {
        narrow(piece);
        if piece.is_request() && piece.has("x2499") {
            drop(of_proxy.lock());
        }
    });
    let mut options = ClientOptions::new();
    options.shared_connection(true).connect_timeout(3 * LONG).unwrap();
    let client = Client::new(&url_through(&proxy, &server), options).unwrap();
    let options = LockOptions::new().session_timeout(3 * LONG).unwrap().clone();
    let patient = |name: &str| client.lock(name, options.clone()).unwrap();
    let leader = patient("leader");
    let locks = Vec::from_iter((0..2_500).map(|number| patient(&bulky_name(number))));
    let last = bulky_name(2_499);
    leader.acquire(Wait::For(LONG)).unwrap();

    let closed = gate.lock().unwrap();
    proxy.hold();
    let results = start_all(&locks, Mode::Exclusive, Wait::Forever);
    await_attempts(&locks);
    proxy.resume();
    leader.verify(LONG).expect("the check waits for all joins");
    assert_eq!(server.members(&last), 0);
    drop(closed);
    expect_all(&results, locks.len(), Status::Ok);

    let closed = gate.lock().unwrap();
    proxy.hold();
    drop(locks);
    proxy.resume();
    leader.verify(LONG).expect("the check waits for all leaves");
    assert_eq!(server.members(&last), 1);
    drop(closed);
    assert!(wait_until(3 * LONG, || server.members(&last) == 0));
    assert_eq!(channels(&server, "x*"), 0);
    leader.release_wait(LONG).unwrap();
}

#[test]
fn an_acquire_that_ends_before_its_turn_sends_nothing() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let client = sharing_client(&proxy.url());
    let (first, locks) = (lock(&client, "first"), bulky_locks(&client, 100));
    first.acquire(Wait::For(LONG)).unwrap();
    first.release_wait(LONG).unwrap();
    proxy.hold();
    let results = start_all(&locks, Mode::Exclusive, Wait::Forever);
    await_attempts(&locks);
    for lock in &locks {
        lock.cancel();
    }
    expect_all(&results, locks.len(), Status::Cancelled);
    proxy.resume();
    first.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(channels(&server, "x*"), 0);
    assert!(server.command_counts()["subscribe"] < 30);
}

#[test]
fn two_clients_with_backlogs_never_hold_the_same_lock() {
    let server = Server::start();
    let url = url_through(&Proxy::editing(server.port(), narrow), &server);
    let both = [(); 2].map(|()| bulky_locks(&sharing_client(&url), 60));
    for _ in 0..3 {
        let results = both.each_ref().map(|locks| start_all(locks, Mode::Exclusive, Wait::Forever));
        // Each lock goes first to one client, and then to the other.
        for _ in 0..2 {
            let pairs = || both[0].iter().zip(&both[1]);
            assert!(wait_until(LONG, || pairs().all(|(a, b)| a.is_held() || b.is_held())));
            for (a, b) in pairs() {
                assert!(a.is_held() != b.is_held());
                if a.is_held() { a } else { b }.release().unwrap();
            }
        }
        for results in &results {
            expect_all(results, 60, Status::Ok);
        }
    }
}

/// Each silent member that goes causes a ping. The response channels stay while another member is
/// silent.
#[test]
fn a_waiter_leaves_more_than_255_channels_at_once() {
    let server = Server::start();
    let subscribe = |_| {
        let mut connection = server.connection();
        redis::cmd("SUBSCRIBE").arg("crowded").exec(&mut connection).unwrap();
        connection
    };
    // Some go unnoticed, above all the last sixty on Valkey 9, whose counts are wrong then.
    let mut silent: Vec<_> = (0..360).map(subscribe).collect();
    let client = sharing_client(&server.url());
    let mut options = LockOptions::new();
    options.unavailable_timeout(30 * LONG).unwrap();
    let (own, waiter) = (lock(&client, "own"), [client.lock("crowded", options).unwrap()]);
    own.acquire(Wait::For(LONG)).unwrap();
    let result = start_all(&waiter, Mode::Exclusive, Wait::Forever);
    while let before @ ..260 = channels(&server, "crowded-*") {
        drop(silent.pop().expect("the waiter keeps too few channels"));
        wait_until(crate::ms(1_000), || channels(&server, "crowded-*") > before);
    }
    waiter[0].cancel();
    expect_all(&result, 1, Status::Cancelled);
    own.verify(LONG).unwrap();
    assert_eq!(channels(&server, "crowded-*"), 0);
}

#[test]
fn readers_that_try_together_fail_only_beside_a_writer() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let client = sharing_client(&proxy.url());
    let readers = [(); 4].map(|()| lock(&client, "report"));
    let try_together = |status| {
        proxy.hold();
        let results = start_all(&readers, Mode::Shared, Wait::Once);
        await_attempts(&readers);
        proxy.resume();
        expect_all(&results, readers.len(), status);
    };
    try_together(Status::Ok);
    for reader in &readers {
        reader.release_wait(LONG).unwrap();
    }
    let writer = lone_lock(&server.url(), "report");
    writer.acquire(Wait::For(LONG)).unwrap();
    try_together(Status::Locked);
}
