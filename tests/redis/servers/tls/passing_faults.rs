//! Errors of TLS that pass, for a client without files.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use portalock::{Client, ClientOptions, Lock, Term, Wait};

use crate::support::proxy::Proxy;
use crate::support::recipes::{candidate, semaphore, set};
use crate::support::tls::{Authority, Secure};
use crate::support::wait_until;
use crate::{LONG, client, lock, lone_lock, ms};

fn client_behind(network: &Proxy, connect_timeout: Duration) -> Client {
    let mut options = ClientOptions::new();
    options.tls_insecure_no_verification(true).connect_timeout(connect_timeout).unwrap();
    Client::new(&network.url().replace("redis:", "rediss:"), options).unwrap()
}

#[test]
fn a_standby_outlasts_each_garbled_record_and_takes_over() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let leader = lone_lock(&secure.server.url(), "boss");
    leader.try_acquire().unwrap();
    let garbles = Arc::new(AtomicBool::new(false));
    let is_due = garbles.clone();
    let network = Proxy::editing(secure.port(), move |piece| {
        if piece.is_reply() && !piece.is_last && is_due.swap(false, Ordering::SeqCst) {
            *piece.bytes.last_mut().unwrap() ^= 1;
        }
    });
    let connect_timeout = ms(3_000);
    let client = client_behind(&network, connect_timeout);
    let (_standby, terms) = candidate(&client, "boss", "standby");
    for fault in 1..=2 {
        assert!(wait_until(LONG, || secure.server.members("boss") == 2));
        // The second fault comes when the time for retries after the first is over.
        std::thread::sleep(connect_timeout);
        let before = network.connections();
        garbles.store(true, Ordering::SeqCst);
        assert!(
            wait_until(LONG, || network.connections() > before),
            "{fault}: {:?}",
            terms.try_recv()
        );
    }
    leader.release().unwrap();
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
}

#[test]
fn waiters_of_each_kind_outlast_handshakes_that_a_proxy_refuses() {
    needs!(Tls);
    const INTERNAL_ERROR: [u8; 7] = [21, 3, 3, 0, 2, 2, 80];
    let authority = Authority::new();
    let kinds: [fn(&Client) -> Lock; 3] = [
        |client| lock(client, "x"),
        |client| semaphore(client, "x", 1),
        |client| set(client, &["a", "x"]),
    ];
    for (kind, make) in kinds.into_iter().enumerate() {
        let secure = Secure::start(&authority, "no");
        let direct = client(&secure.server.url());
        let holder = if kind == 2 { lock(&direct, "x") } else { make(&direct) };
        holder.try_acquire().unwrap();
        let alerts = Arc::new(AtomicU8::new(0));
        let left = alerts.clone();
        let mut is_first = true;
        let network = Proxy::editing(secure.port(), move |piece| {
            let take =
                || left.try_update(Ordering::SeqCst, Ordering::SeqCst, |it| it.checked_sub(1));
            if piece.is_reply() && std::mem::take(&mut is_first) && take().is_ok() {
                piece.bytes = INTERNAL_ERROR.into();
            }
        });
        let waiter = make(&client_behind(&network, LONG));
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| waiter.acquire(Wait::For(LONG * 2)));
            let members = || direct.permits("x", LONG).unwrap().members.len();
            assert!(wait_until(LONG, || members() == 2));
            // Nothing shows when the waiter has read the holder's answer.
            std::thread::sleep(ms(2_000));
            alerts.store(5, Ordering::SeqCst);
            network.cut();
            assert!(
                wait_until(LONG, || alerts.load(Ordering::SeqCst) == 0 || waiting.is_finished())
            );
            holder.release().unwrap();
            assert_eq!(waiting.join().unwrap(), Ok(()), "{kind}");
        });
    }
}
