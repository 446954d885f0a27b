//! The refusal of a try is true: at a crowded lock, where it asks the holder before it joins, and
//! at a server that stalls.

use std::thread;
use std::time::Duration;

use portalock::{Client, Lock, LockOptions, Mode, Status, Wait};

use crate::support::locks::{lock, sharing_client};
use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, client, wait};

fn patient_lock(client: &Client) -> Lock {
    let mut options = LockOptions::new();
    options.session_timeout(LONG).unwrap().unavailable_timeout(LONG).unwrap();
    client.lock("job", options).unwrap()
}

fn reader(url: &str) -> Lock {
    let lock = patient_lock(&client(url));
    lock.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
    lock
}

fn is_refused(client: &Client) {
    assert_eq!(patient_lock(client).try_acquire().unwrap_err().status(), Status::Locked);
}

fn clients(server: &Server) -> [Client; 3] {
    let url = server.url();
    [client(&url), sharing_client(&url), client(&format!("{url}?protocol=resp2"))]
}

#[test]
fn only_a_few_of_many_readers_answer_a_repeated_try() {
    let server = Server::start();
    let _readers: Vec<_> = (0..60).map(|_| reader(&server.url())).collect();
    let messages = || server.command_counts().remove("publish").unwrap_or(0);
    for client in clients(&server) {
        // If a busy machine delays the answers, the try asks all readers.
        assert!(wait_until(LONG, || {
            let before = messages();
            is_refused(&client);
            messages() - before < 30
        }));
    }
}

#[test]
fn a_try_gets_a_lock_that_was_crowded_while_the_last_release_is_on_its_way() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    for client in clients(&server) {
        let (last, other) = (reader(&proxy.url()), reader(&server.url()));
        is_refused(&client);
        other.release_wait(LONG).unwrap();
        assert!(wait_until(LONG, || server.members("job") == 1));
        proxy.hold();
        last.release().unwrap();
        let lock = patient_lock(&client);
        thread::scope(|scope| {
            let attempt = scope.spawn(|| lock.try_acquire());
            assert!(wait_until(LONG, || attempt.is_finished() || server.members("job") == 2));
            proxy.resume();
            attempt.join().unwrap().unwrap();
        });
        lock.release_wait(LONG).unwrap();
    }
}

/// Returns the URL of a proxy whose connections stall in the middle of the first command with this
/// text.
fn stalling_at(server: &Server, text: &'static [u8]) -> String {
    let mut is_stalled = false;
    let proxy = Proxy::editing(server.port(), move |piece| {
        if is_stalled {
            piece.bytes.clear();
        } else if piece.is_request()
            && let Some(at) = piece.bytes.windows(text.len()).position(|window| window == text)
        {
            piece.bytes.truncate(at);
            is_stalled = true;
        }
    });
    proxy.url()
}

/// Its time ends after the unavailable timeout, and before the client gives the connection up.
fn try_at_stall(client: &Client, mode: Mode) -> Result<(), Status> {
    let mut options = LockOptions::new();
    options.fail_when_locked(true).fencing(mode == Mode::Exclusive);
    let lock = client.lock("job", options).unwrap();
    lock.acquire_mode(mode, wait(3_000)).map_err(|error| error.status())
}

#[test]
fn a_free_lock_is_not_locked_while_the_server_owes_its_token() {
    let server = Server::start();
    let client = client(&stalling_at(&server, b"job-fence"));
    assert_eq!(try_at_stall(&client, Mode::Exclusive), Err(Status::Unresponsive));
}

#[test]
fn an_acquire_that_ends_before_the_members_have_had_their_time_is_not_refused() {
    let server = Server::start();
    let mut connection = server.connection();
    let mut member = connection.as_pubsub();
    member.subscribe("job").unwrap();
    for (seconds, timeout, expected) in [(12, 200, Status::Timeout), (1, 3_000, Status::Locked)] {
        let mut options = LockOptions::new();
        options.fail_when_locked(true).unavailable_timeout(Duration::from_secs(seconds)).unwrap();
        let lock = client(&server.url()).lock("job", options).unwrap();
        assert_eq!(lock.acquire(wait(timeout)).unwrap_err().status(), expected);
    }
}

#[test]
fn readers_are_not_refused_while_the_server_holds_back_their_ping() {
    let server = Server::start();
    // Readers have to ask this member, which could be a reader of portalocker.
    let mut connection = server.connection();
    let mut member = connection.as_pubsub();
    member.subscribe("job").unwrap();
    let url = stalling_at(&server, br#""message":"ping""#);
    let shared = sharing_client(&url);
    let first = lock(&shared, "job");
    thread::scope(|scope| {
        scope.spawn(|| first.acquire_mode(Mode::Shared, Wait::For(LONG)));
        assert!(wait_until(LONG, || server.members("job") == 2));
        let outcomes = [&shared, &client(&url)].map(|client| try_at_stall(client, Mode::Shared));
        first.cancel();
        assert_eq!(outcomes, [Err(Status::Unresponsive); 2]);
    });
}
