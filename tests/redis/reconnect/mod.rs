//! Holds with the option `reconnect` outlive their connections.

mod new_servers;
mod pauses;
mod refusals;
mod terms;

use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use portalock::{Client, Lock, LockOptions, Loss, LossReason, Mode, State, Status, Wait};

use crate::support::locks::{client, lock, sharing_client, watch};
use crate::support::proxy::Proxy;
use crate::support::reconnect::{GRACE, TIMEOUT, options, settled};
use crate::support::{Server, wait_until};
use crate::{LONG, ms, soon, status};

fn held(client: &Client, name: &str, mode: Mode) -> Lock {
    let lock = client.lock(name, options()).unwrap();
    lock.acquire_mode(mode, Wait::For(LONG)).unwrap();
    lock
}

/// Starts an acquire. Returns the lock, and the time of its grant.
fn waiter(client: &Client, options: LockOptions, mode: Mode) -> (Lock, Receiver<Instant>) {
    let (lock, (sender, granted)) = (client.lock("job", options).unwrap(), channel());
    let done = move |outcome: &portalock::Result<()>| {
        if outcome.is_ok() {
            _ = sender.send(Instant::now());
        }
    };
    lock.start_acquire(Some(mode), Wait::Forever, Some(Box::new(done))).unwrap();
    (lock, granted)
}

/// Times that are far below those of [`options`].
fn brief() -> LockOptions {
    let mut options = options();
    options.session_timeout(ms(500)).unwrap().grace(Duration::ZERO).unwrap();
    options
}

/// Checks that the holder has had its grace before the next grant.
#[track_caller]
fn is_told_first(losses: &Receiver<(Instant, Loss)>, granted: &Receiver<Instant>) {
    let (told, _) = losses.recv_timeout(LONG).unwrap();
    assert!(granted.recv_timeout(LONG).unwrap() > told + GRACE / 2);
}

fn reset(server: &Server, lock: &Lock) {
    assert!(server.kill_client(&lock.client_name().unwrap()));
}

fn has_returned(client: &Client, times: u64) -> bool {
    wait_until(LONG, || client.stats().unwrap().returns >= times)
}

fn keys(server: &Server) -> Vec<String> {
    server.run(&["KEYS", "*-lock-hold*"])
}

#[test]
fn exclusion_holds_through_resets_against_waiters_with_and_without_the_option() {
    let server = settled();
    for (holders, waiting) in
        [(client as fn(&str) -> Client, options()), (sharing_client, LockOptions::new())]
    {
        let own = holders(&server.url());
        let holder = held(&own, "job", Mode::Exclusive);
        let (token, losses) = (holder.fencing_token(), watch(&holder));
        let (next, granted) = waiter(&client(&server.url()), waiting, Mode::Exclusive);
        for times in 1..=10 {
            reset(&server, &holder);
            assert!(has_returned(&own, times));
            assert!(granted.recv_timeout(ms(30)).is_err());
        }
        holder.verify(LONG).unwrap();
        assert_eq!(holder.fencing_token(), token);
        holder.release().unwrap();
        granted.recv_timeout(soon()).unwrap();
        assert!(next.fencing_token().is_none_or(|next| Some(next) > token));
        next.release_wait(LONG).unwrap();
        assert!(losses.try_recv().is_err() && keys(&server).is_empty());
    }
}

#[test]
fn exclusion_holds_for_readers_and_many_locks_that_return_on_one_connection() {
    let server = settled();
    let own = sharing_client(&server.url());
    let mut readers: Vec<_> = (0..3).map(|_| held(&own, "job", Mode::Shared)).collect();
    let others: Vec<_> =
        (0..50).map(|n| held(&own, &format!("other-{n}"), Mode::Exclusive)).collect();
    // A waiter of the same client must not stand in the way of the holders.
    let (_writer, granted) = waiter(&own, options(), Mode::Exclusive);
    reset(&server, &readers[0]);
    assert!(has_returned(&own, 53));
    assert!(server.shared_connections().len() <= 2);
    lock(&client(&server.url()), "other-0").try_acquire().unwrap_err();
    while let Some(reader) = readers.pop() {
        assert!(granted.recv_timeout(ms(100)).is_err());
        reader.verify(LONG).unwrap();
        reader.release().unwrap();
    }
    granted.recv_timeout(soon()).unwrap();
    for other in &others {
        other.release_wait(LONG).unwrap();
    }
    assert_eq!(keys(&server), ["job-lock-hold"]);
}

#[test]
fn a_holder_replaces_a_connection_that_has_fallen_silent() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let own = client(&proxy.url());
    let holder = held(&own, "job", Mode::Exclusive);
    let losses = watch(&holder);
    proxy.silence_open_connections();
    assert!(has_returned(&own, 1));
    assert!(losses.recv_timeout(TIMEOUT).is_err() && holder.is_held());
}

#[test]
fn exclusion_holds_while_a_holder_is_away_and_observers_see_it() {
    let server = settled();
    let (proxy, other) = (Proxy::before(server.port()), client(&server.url()));
    let mut labelled = options();
    labelled.label("nightly report").unwrap();
    let holder = client(&proxy.url()).lock("job", labelled).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    let losses = watch(&holder);
    proxy.hold();
    let seen = || {
        let members = other.members("job", LONG).unwrap();
        members
            .into_iter()
            .map(|one| (one.holder.state, one.away, one.holder.label))
            .collect::<Vec<_>>()
    };
    let away = (State::Held, true, Some("nightly report".to_owned()));
    assert_eq!(seen(), std::slice::from_ref(&away), "while its old connection is silent");
    reset(&server, &holder);
    assert_eq!(seen(), std::slice::from_ref(&away));
    assert_eq!(status(lock(&other, "job").try_acquire()), Status::Locked);
    assert_eq!(status(lock(&other, "job").try_acquire_shared()), Status::Locked);
    let (_next, granted) = waiter(&other, LockOptions::new(), Mode::Exclusive);
    assert!(wait_until(soon(), || seen() == [away.clone(), (State::Waiting, false, None)]));

    let (told, loss) = losses.recv_timeout(LONG).unwrap();
    assert!(loss.message.contains("within the session timeout"), "{loss:?}");
    assert!(granted.recv_timeout(LONG).unwrap() > told + GRACE / 2);
    assert_eq!(status(holder.release()), Status::Lost);
}

#[test]
fn a_reader_that_is_away_keeps_out_only_writers() {
    let server = settled();
    let (proxy, other) = (Proxy::before(server.port()), client(&server.url()));
    let reader = held(&client(&proxy.url()), "job", Mode::Shared);
    proxy.hold();
    reset(&server, &reader);
    for options in [options(), LockOptions::new()] {
        let next = other.lock("job", options).unwrap();
        assert_eq!(status(next.try_acquire()), Status::Locked);
        next.try_acquire_shared().unwrap();
        next.release_wait(LONG).unwrap();
    }
}

#[test]
fn the_entries_of_dead_readers_end_although_others_go_on_reading() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let own = sharing_client(&proxy.url());
    let reader = |client: &Client| {
        // The first reader has to outlast the set-up on a busy machine.
        let mut options = options();
        options.session_timeout(ms(5_000)).unwrap();
        let lock = client.lock("job", options).unwrap();
        lock.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
        lock
    };
    let dead: Vec<_> = (0..100).map(|_| reader(&own)).collect();
    server.run::<()>(&[
        "HSET",
        "job-lock-hold-shared",
        "of an earlier master",
        "abc 99999999999999 {}",
    ]);
    let _alive = reader(&client(&server.url()));
    let entries = || server.run::<u64>(&["HLEN", "job-lock-hold-shared"]);
    // On a server without RESP3, a client's first attempt fails after its claim. That entry is
    // removed in the background.
    assert!(wait_until(LONG, || entries() == 102), "{}", entries());
    proxy.hold();
    reset(&server, &dead[0]);
    assert_eq!(entries(), 102);
    assert!(wait_until(LONG, || entries() == 1));
}

#[test]
fn a_release_without_a_connection_frees_the_lock_when_the_server_can_be_reached() {
    let server = settled();
    let mut patient = options();
    patient.grace(ms(60_000)).unwrap();
    for is_noticed in [true, false] {
        let proxy = Proxy::before(server.port());
        let holder = client(&proxy.url()).lock("job", patient.clone()).unwrap();
        holder.acquire(Wait::For(LONG)).unwrap();
        let (_next, granted) = waiter(&client(&server.url()), LockOptions::new(), Mode::Exclusive);
        proxy.silence_open_connections();
        proxy.hold();
        reset(&server, &holder);
        if is_noticed {
            assert_eq!(status(holder.verify(TIMEOUT / 3)), Status::Timeout);
        }
        holder.release().unwrap();
        assert!(granted.recv_timeout(ms(200)).is_err());
        proxy.resume();
        granted.recv_timeout(LONG).unwrap();
    }
}

#[test]
fn a_release_that_waits_returns_when_another_connection_has_removed_the_reservation() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let holder = held(&client(&proxy.url()), "job", Mode::Exclusive);
    proxy.silence_open_connections();
    holder.release_wait(LONG).unwrap();
    assert!(keys(&server).is_empty());
}

#[test]
fn exclusion_holds_if_the_reservation_is_removed_after_a_return() {
    std::thread::scope(|scope| {
        for waiting in [options(), LockOptions::new()] {
            scope.spawn(|| loses_its_reservation(waiting));
        }
    });
}

fn loses_its_reservation(waiting: LockOptions) {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let own = client(&proxy.url());
    let holder = held(&own, "job", Mode::Exclusive);
    let losses = watch(&holder);
    proxy.hold();
    reset(&server, &holder);
    let (_next, granted) = waiter(&client(&server.url()), waiting, Mode::Exclusive);
    assert!(wait_until(LONG, || server.members("job") == 1));
    proxy.resume();
    assert!(has_returned(&own, 1));
    holder.verify(LONG).unwrap();
    holder.verify(LONG).unwrap();
    server.run::<()>(&["DEL", "job-lock-hold"]);
    let (told, loss) = losses.recv_timeout(LONG).unwrap();
    assert_eq!(loss.reason, LossReason::Unreserved);
    assert!(granted.recv_timeout(LONG).unwrap() > told + GRACE / 2);
}

#[test]
fn a_free_lock_takes_one_claim_and_leaves_no_reservation() {
    needs!(Resp3);
    let server = settled();
    let lock = client(&server.url()).lock("job", options()).unwrap();
    for _ in 0..20 {
        lock.try_acquire().unwrap();
        lock.release_wait(LONG).unwrap();
    }
    let counts = server.command_counts();
    // Each acquire also runs the script for its token.
    assert_eq!((counts["eval"], counts["evalsha"], counts["incr"]), (20 + 1, 19, 20));
    assert!(keys(&server).is_empty());

    lock.try_acquire().unwrap();
    server.run::<()>(&["SCRIPT", "FLUSH"]);
    lock.verify(LONG).unwrap();
}

#[test]
fn a_server_in_memory_has_reservations_and_timed_tokens() {
    let own = client("memory://reconnect");
    let mut timed = options();
    timed.fencing_clock(true);
    let holder = own.lock("job", timed).unwrap();
    holder.try_acquire().unwrap();
    holder.verify(LONG).unwrap();
    let token = holder.fencing_token().unwrap();
    let (next, granted) = waiter(&own, options(), Mode::Exclusive);
    holder.release().unwrap();
    granted.recv_timeout(LONG).unwrap();
    assert!(token > 1 << 50 && next.fencing_token() > Some(token));
}
