//! Recipes whose clients are delayed at the worst moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::thread::{self, sleep};

use portalock::{LockOptions, Mode, Status, Wait};

use super::held;
use crate::support::network::Network;
use crate::support::proxy::Proxy;
use crate::support::reconnect::{GRACE, TIMEOUT, options, settled};
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, ms, status};

/// A path to the server on which a connection stops before it sends a certain text.
struct Barrier {
    url: String,
    is_reached: Arc<AtomicBool>,
    is_open: Arc<AtomicBool>,
}

impl Barrier {
    fn at(text: &'static str, server: &Server) -> Self {
        let (is_reached, is_open) = <(Arc<AtomicBool>, Arc<AtomicBool>)>::default();
        let (reached, open) = (is_reached.clone(), is_open.clone());
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.is_request() && piece.has(text) {
                reached.store(true, Ordering::SeqCst);
                wait_until(LONG, || open.load(Ordering::SeqCst));
            }
        });
        Self { url: proxy.url(), is_reached, is_open }
    }

    fn await_client(&self) {
        assert!(wait_until(LONG, || self.is_reached.load(Ordering::SeqCst)));
    }

    fn open(&self) {
        self.is_open.store(true, Ordering::SeqCst);
    }
}

fn patient() -> LockOptions {
    LockOptions::new().session_timeout(LONG * 2).unwrap().clone()
}

/// The eviction of the other reader takes longer than the first one may stay away.
fn evict_while_a_reader_returns(leaves_again: bool) {
    let server = settled();
    server.run_acl(&["ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all"]);
    let (proxy, barrier) = (Proxy::before(server.port()), Barrier::at("~witness", &server));
    let own = client(&proxy.url().replace("://", "://app:secret@"));
    let returning = held(own.lock("cache", options().mode(Mode::Shared).clone()));
    let slow = patient().label("slow").unwrap().reconnect(true).mode(Mode::Shared).clone();
    let slow = held(client(&barrier.url).lock("cache", slow));
    let send_away = || {
        proxy.hold();
        server.run::<u64>(&["CLIENT", "KILL", "USER", "app"]);
    };
    returning.verify(LONG).unwrap();
    send_away();
    thread::scope(|scope| {
        let evicting = scope.spawn(|| client(&server.url()).evict("cache", LONG));
        barrier.await_client();
        proxy.resume();
        assert!(wait_until(LONG, || own.stats().unwrap().returns == 1));
        sleep(TIMEOUT + GRACE + ms(100));
        returning.verify(LONG).unwrap();
        if leaves_again {
            send_away();
        }
        barrier.open();
        let error = failure(evicting.join().unwrap());
        assert!(
            error.status() == Status::Unclear && error.message().contains("is disconnected"),
            "{error}"
        );
    });
    assert_eq!(status(slow.check()), Status::Lost);
}

#[test]
fn an_eviction_does_not_miss_a_reader_that_returns() {
    needs!(Users);
    evict_while_a_reader_returns(false);
}

#[test]
fn an_eviction_does_not_miss_a_reader_that_returns_and_is_away_again() {
    needs!(Users);
    evict_while_a_reader_returns(true);
}

#[test]
fn a_holder_with_a_reservation_may_release_during_its_eviction() {
    let server = settled();
    let barrier = Barrier::at("~witness", &server);
    let holder = held(client(&barrier.url).lock("job", patient().reconnect(true).clone()));
    thread::scope(|scope| {
        let evicting = scope.spawn(|| client(&server.url()).evict("job", LONG / 3));
        barrier.await_client();
        holder.release_wait(LONG).unwrap();
        assert_eq!(evicting.join().unwrap().unwrap().holders, []);
    });
}

/// The witness times out at the holder before the news of its end arrives.
#[test]
fn a_holder_that_misses_the_end_of_its_witness_is_asked_again() {
    let server = Server::with(&[]);
    let network = Network::to(&server.tcp_url(), &[server.port()]);
    let holder = held(client(&network.url).lock("job", patient()));
    let is_named = AtomicBool::new(false);
    network.silence_at(move |_, data| is_named.swap(data.contains("~witness"), Ordering::SeqCst));
    thread::scope(|scope| {
        let evicting = scope.spawn(|| client(&server.url()).evict("job", LONG));
        assert!(wait_until(LONG, || network.is_silent()));
        sleep(ms(2_500));
        network.mend();
        assert_eq!(evicting.join().unwrap().unwrap().holders.len(), 1);
    });
    assert_eq!(status(holder.check()), Status::Lost);
}

/// Neither sees the other in its first census, and they choose different slots.
#[test]
fn another_number_of_permits_is_noticed_between_the_lobby_and_the_gate() {
    let server = Server::with(&[]);
    let [to_lobby, to_gate] = ["gpu-permit-0-", "gpu-permit-1-"].map(|at| Barrier::at(at, &server));
    let in_lobby = client(&to_lobby.url).semaphore("gpu", 1, patient()).unwrap();
    let at_gate = client(&to_gate.url).semaphore("gpu", 5, patient()).unwrap();
    thread::scope(|scope| {
        let first = scope.spawn(|| in_lobby.acquire(Wait::For(LONG)));
        to_lobby.await_client();
        let [gate, slot] =
            ["gpu", "gpu-permit-0"].map(|name| held(client(&server.url()).lock(name, patient())));
        let second = scope.spawn(|| at_gate.acquire(Wait::For(LONG)));
        server.await_waiters("gpu", 1);
        gate.release_wait(LONG).unwrap();
        to_gate.await_client();
        slot.release_wait(LONG).unwrap();
        to_lobby.open();
        assert!(wait_until(LONG, || in_lobby.is_held() || server.members("gpu") == 2));
        to_gate.open();
        second.join().unwrap().unwrap();
        assert_eq!(status(first.join().unwrap()), Status::Invalid);
    });
}

/// A foreign member makes the readers of the size lock back off, after they have counted the sizes.
/// The client with another number comes while they are away, and sees nobody. The second lock
/// object never joins itself: it follows the first one.
#[test]
fn another_number_of_permits_is_noticed_after_a_rejoin() {
    const SIZE: &str = "gpu-permits-4";
    let server = Server::with(&[]);
    let mut connection = server.connection();
    let mut foreign = connection.as_pubsub();
    foreign.subscribe(SIZE).unwrap();
    let network = Network::to(&server.tcp_url(), &[server.port()]);
    let [has_counted, has_left, may_rejoin] = <[Arc<AtomicBool>; 3]>::default();
    let flags = (has_counted.clone(), has_left.clone(), may_rejoin.clone());
    network.on_data(move |_, data| {
        let (has_counted, has_left, may_rejoin) = &flags;
        let joins = data.contains(&format!("\nSUBSCRIBE\r\n$13\r\n{SIZE}\r\n"));
        if joins && has_left.load(Ordering::SeqCst) {
            wait_until(LONG, || may_rejoin.load(Ordering::SeqCst));
        }
        has_left.fetch_or(super::leaves(data, SIZE), Ordering::SeqCst);
        has_counted.fetch_or(data.contains("gpu-permits-256\r\n:0"), Ordering::SeqCst);
    });
    let (own, (ends, ended)) = (client(&network.url), channel());
    let options = patient().unavailable_timeout(LONG).unwrap().clone();
    let permits = [(); 2].map(|()| own.semaphore("gpu", 4, options.clone()).unwrap());
    for permit in &permits {
        let ends = ends.clone();
        let done = move |end: &portalock::Result<()>| _ = ends.send(end.clone());
        permit.start_acquire(None, Wait::Forever, Some(Box::new(done))).unwrap();
        assert!(wait_until(LONG, || has_counted.swap(false, Ordering::SeqCst)));
    }
    foreign.set_read_timeout(Some(ms(50))).unwrap();
    assert!(wait_until(LONG, || {
        if let Ok(ping) = foreign.get_message() {
            let ping: serde_json::Value = serde_json::from_slice(ping.get_payload_bytes()).unwrap();
            server.run::<u64>(&["PUBLISH", ping["response_channel"].as_str().unwrap(), "1"]);
        }
        has_left.load(Ordering::SeqCst)
    }));
    foreign.unsubscribe(SIZE).unwrap();
    assert!(wait_until(LONG, || server.members(SIZE) == 0));
    let _other = held(client(&server.url()).semaphore("gpu", 5, patient()));
    may_rejoin.store(true, Ordering::SeqCst);
    for _ in &permits {
        assert_eq!(status(ended.recv_timeout(LONG).unwrap()), Status::Invalid);
    }
}
