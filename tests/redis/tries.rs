//! A try at a crowded lock asks the holder before it joins, and its refusal stays true.

use std::thread;

use portalock::{Client, Lock, LockOptions, Mode, Status, Wait};

use crate::proxy::Proxy;
use crate::support::locks::sharing_client;
use crate::support::{Server, wait_until};
use crate::{LONG, client};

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
