//! Semaphores, lock sets, elections, the list and evictions. `tests/command/recipes.rs` has them
//! with processes.

mod distance;
mod elections;
mod evictions;
mod faults;
mod observing;
mod offers;
mod places;
mod races;
mod reconnect;
mod resizing;
mod taking;
mod trips;
mod watching;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::task::{Context, Waker};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use portalock::{Client, EventKind, Lock, LockOptions, LossReason, Mode, Status, Term, Wait};

use crate::support::locks::{census, watch};
use crate::support::proxy::Proxy;
use crate::support::recipes::{GRACE, check_all, options, semaphore, set};
use crate::support::{Server, SetAtEnd, wait_until};
use crate::{LONG, client, failure, lock, lone_lock, ms, status, wait};

fn held(lock: portalock::Result<Lock>) -> Lock {
    let lock = lock.unwrap();
    lock.acquire(Wait::For(LONG)).unwrap();
    lock
}

/// Begins an acquire without a limit, and does not wait for it.
fn waiting(lock: portalock::Result<Lock>) -> Lock {
    let lock = lock.unwrap();
    lock.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    lock
}

/// The number of permits, the slots in use, and the number of waiters. `permits` and `list` have to
/// agree on them.
fn await_view(client: &Client, name: &str, total: u32, slots: &[u32], waiters: usize) {
    let view = || {
        let (found, listed) =
            (client.permits(name, LONG).unwrap(), client.list(name, LONG).unwrap());
        let held: Vec<_> = found.members.iter().filter_map(|member| member.slot).collect();
        let whole = listed.first().map(|it| (it.permits, it.holders.len(), it.waiters as usize));
        (found.total, found.members.len() - held.len(), held, whole)
    };
    let right = (Some(total), waiters, slots.to_vec(), Some((Some(total), slots.len(), waiters)));
    assert!(wait_until(LONG, || view() == right), "{:?}, not {right:?}", view());
}

fn far_from(server: &Server, round_trip: Duration) -> Proxy {
    Proxy::far(server.port(), round_trip)
}

/// Ends all connections but those of the test itself, as a proxy does that is reloaded.
fn reset(server: &Server) {
    for kind in ["normal", "pubsub"] {
        server.run::<u64>(&["CLIENT", "KILL", "TYPE", kind]);
    }
}

/// Whether these commands leave `channel`.
fn leaves(commands: &str, channel: &str) -> bool {
    commands.split("\n*").any(|command| {
        let has = |word| command.split_whitespace().any(|its| its == word);
        has("UNSUBSCRIBE") && has(channel)
    })
}

#[test]
fn recipes_keep_exclusion() {
    let server = Server::start();
    check_all(&server.url());
}

#[test]
fn wrong_arguments_are_refused_with_their_cause() {
    let client = client("memory://recipes");
    let plain = LockOptions::new;
    let names = |count| (0..count).map(|number| (format!("{number}"), Mode::Shared));
    let shared = plain().mode(Mode::Shared).clone();
    let two = plain().take(2).unwrap().clone();
    let huge = "a".repeat(portalock::MAX_TEXT_BYTES + 1);
    let unread = std::iter::once_with(|| panic!("the set has read on after a huge name"));
    let huge_first = [(&huge, Mode::Shared)].into_iter().chain(unread);
    for (error, cause) in [
        (failure(client.semaphore("a", 0, plain())), "not 0"),
        (failure(client.semaphore("a", 257, plain())), "not 257"),
        (failure(client.semaphore("", 1, plain())), "empty"),
        (failure(client.semaphore(&"a".repeat(1020), 1, plain())), "-permits-1 appended"),
        (failure(client.semaphore("a", 1, shared.clone())), "shared"),
        (failure(semaphore(&client, "a", 1).try_acquire_shared()), "shared"),
        (failure(plain().take(0)), "at least 1"),
        (failure(client.semaphore("a", 1, two.clone())), "2 of 1"),
        (failure(client.lock("a", two.clone())), "only a semaphore"),
        (failure(client.lock_set(names(1), two.clone())), "only a semaphore"),
        (failure(client.places("a", 2, two)), "only a semaphore"),
        (failure(client.places("a", 0, plain())), "not 0"),
        (failure(client.holders_of_places("a", 257, LONG)), "not 257"),
        (failure(client.lock_set(names(0), plain())), "at least one"),
        (failure(client.lock_set(names(257), plain())), "at most 256"),
        (failure(client.lock_set(names(1), shared.clone())), "mode"),
        (failure(client.campaign("a", shared, Wait::Forever, |_| {})), "shared"),
        (failure(client.lock_set(huge_first, plain())), "longer than 1024"),
        (failure(client.list("", LONG)), "empty"),
        (failure(client.list(&huge, LONG)), "pattern is longer"),
        (failure(client.set_credentials(None, &huge)), "password is longer"),
        (failure(client.set_credentials(Some(&huge), "p")), "user is longer"),
        (failure(client.evict("", LONG)), "empty"),
        (failure(client.watch_leader("")), "empty"),
    ] {
        assert!(error.status() == Status::Invalid && error.message().contains(cause), "{error}");
    }
}

#[test]
fn waiters_of_a_semaphore_are_served_in_order() {
    let server = Server::start();
    let url = server.url_without_fallback();
    let permit = || semaphore(&client(&url), "gpu", 2);
    let (holders, (served, order)) = ([permit(), permit()], channel());
    for holder in &holders {
        holder.acquire(Wait::For(LONG)).unwrap();
    }
    thread::scope(|scope| {
        for number in 0..10 {
            let own = client(&url);
            let (permit, served) = (semaphore(&own, "gpu", 2), served.clone());
            scope.spawn(move || {
                let hold = permit.hold(Wait::For(LONG)).unwrap();
                served.send((number, hold.slot())).unwrap();
            });
            server.await_waiters("gpu", number);
            // With RESP2, its ticket for offers takes further round trips.
            own.flush(LONG).unwrap();
        }
        holders[1].release().unwrap();
    });
    assert_eq!(
        Vec::from_iter(order.try_iter()),
        Vec::from_iter((0..10).map(|number| (number, Some(1))))
    );
}

#[test]
fn simultaneous_single_attempts_get_all_permits_and_keep_exclusion() {
    let server = Server::start();
    let permits: Vec<_> = (0..6).map(|_| semaphore(&client(&server.url()), "gpu", 4)).collect();
    thread::scope(|scope| {
        for permit in &permits {
            scope.spawn(|| {
                permit.try_acquire().map_err(|error| assert_eq!(error.status(), Status::Locked))
            });
        }
    });
    let mut slots: Vec<_> = permits.iter().filter_map(Lock::slot).collect();
    slots.sort_unstable();
    assert_eq!(slots, [0, 1, 2, 3]);
}

#[test]
fn a_single_attempt_behind_a_plain_lock_ends() {
    let server = Server::start();
    let _plain = held(client(&server.url()).lock("gpu", options("plain")));
    let mut quick = options("permit");
    quick.unavailable_timeout(ms(500)).unwrap();
    // An offer gets past the gate. Without one, the attempt has to wait there.
    if !server.url().starts_with("memory") {
        client(&server.url()).semaphore("gpu", 4, quick.clone()).unwrap().try_acquire().unwrap();
    }
    let begun = Instant::now();
    thread::scope(|scope| {
        for (permits, take) in [(1, 1), (1, 1), (4, 2)] {
            let permit =
                client(&server.url()).semaphore("gpu", permits, quick.take(take).unwrap().clone());
            scope.spawn(move || {
                let error = failure(permit.unwrap().try_acquire());
                assert!(
                    error.status() == Status::Locked && error.message().contains("plain"),
                    "{error}"
                );
            });
        }
    });
    assert!(begun.elapsed() < LONG / 2);
}

/// The example of docs/recipes.md, with a shorter time.
#[test]
fn permits_with_a_period_limit_the_rate() {
    let (server, period) = (Server::start(), ms(400));
    let (begun, (started, starts)) = (Instant::now(), channel());
    let limited = options("call").hold_at_least(period).unwrap().clone();
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let own = client(&server.url());
                for _ in 0..3 {
                    let permit = held(own.semaphore("api", 3, limited.clone()));
                    started.send(begun.elapsed()).unwrap();
                    permit.release().unwrap();
                }
            });
        }
    });
    let mut starts: Vec<_> = starts.try_iter().collect();
    starts.sort_unstable();
    assert!((0..).zip(&starts).all(|(number, at)| *at >= period * (number / 3)), "{starts:?}");
}

#[test]
fn the_largest_semaphore_and_the_largest_set_work() {
    let server = Server::start();
    let own = crate::sharing_client(&server.url());
    let names: Vec<_> = (0..256).map(|slot| format!("gpu-permit-{slot}")).collect();
    // Without optimisation, so many locks can keep the keep-alive thread of a busy machine for
    // seconds.
    let patient = LockOptions::new().fencing(true).session_timeout(LONG * 3).unwrap().clone();
    let first = |count| {
        let names = names[..count].iter().map(|name| (name, Mode::Exclusive));
        own.lock_set(names, patient.clone()).unwrap()
    };
    let most = first(255);
    most.acquire(Wait::For(LONG)).unwrap();
    let [last, late] =
        [(); 2].map(|()| client(&server.url()).semaphore("gpu", 256, patient.clone()).unwrap());
    last.acquire(Wait::For(LONG)).unwrap();
    assert_eq!((last.slot(), status(late.try_acquire())), (Some(255), Status::Locked));
    most.release().unwrap();
    last.release().unwrap();
    first(256).acquire(Wait::For(LONG)).unwrap();
}

#[test]
fn an_acquire_that_ends_without_a_grant_leaves_nothing_behind() {
    let server = Server::start();
    let (own, other) = (client(&server.url()), client(&server.url()));
    let in_use = || -> Vec<_> {
        other.list("*", LONG).unwrap().into_iter().map(|lock| (lock.name, lock.waiters)).collect()
    };
    for (holder, waiter) in [
        (lock(&other, "b"), set(&own, &["b", "a", "c"])),
        (semaphore(&other, "gpu", 1), semaphore(&own, "gpu", 1)),
    ] {
        holder.acquire(Wait::For(LONG)).unwrap();
        let is_waiting = || in_use().iter().any(|(_, waiters)| *waiters > 0);
        let is_alone = || in_use().iter().all(|(name, waiters)| name != "a" && *waiters == 0);
        assert_eq!(status(waiter.try_acquire()), Status::Locked);
        assert_eq!(status(waiter.acquire(wait(100))), Status::Timeout);
        assert!(wait_until(LONG, is_alone));
        thread::scope(|scope| {
            let cancelled = scope.spawn(|| status(waiter.acquire(Wait::Forever)));
            assert!(wait_until(LONG, is_waiting));
            assert_eq!(status(waiter.try_acquire()), Status::Active);
            waiter.cancel();
            assert_eq!(cancelled.join().unwrap(), Status::Cancelled);
        });
        let mut context = Context::from_waker(Waker::noop());
        assert!(pin!(waiter.hold_async(Wait::Forever)).poll(&mut context).is_pending());
        assert!(wait_until(LONG, is_alone));
        assert_eq!(status(waiter.release()), Status::NotHeld);

        own.event_descriptor().unwrap();
        waiter.start_acquire(None, Wait::Forever, None).unwrap();
        holder.release().unwrap();
        let event = own.next_event(Some(LONG)).unwrap().unwrap();
        assert!(matches!(event.kind, EventKind::Acquired(Ok(()))) && event.name == waiter.name());
        waiter.verify(LONG).unwrap();
        assert!(waiter.certain_for().is_some());
        drop(waiter);
        assert!(wait_until(LONG, || in_use().is_empty()), "{:?}", in_use());
    }
}

#[test]
fn a_repeated_name_has_the_stronger_mode() {
    let server = Server::start();
    let modes =
        [("a", Mode::Shared), ("a", Mode::Exclusive), ("b", Mode::Shared), ("a", Mode::Shared)];
    let set = client(&server.url()).lock_set(modes, LockOptions::new()).unwrap();
    set.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(status(lone_lock(&server.url(), "a").try_acquire_shared()), Status::Locked);
    lone_lock(&server.url(), "b").try_acquire_shared().unwrap();
}

/// One of the two locks is always in use.
#[test]
fn a_set_does_not_starve() {
    let server = Server::start();
    let (own, is_over, holds) =
        (client(&server.url()), AtomicBool::new(false), AtomicUsize::new(0));
    thread::scope(|scope| {
        let _end = SetAtEnd(&is_over);
        for name in ["a", "a", "b", "b"] {
            let (lock, is_over, holds) = (lock(&own, name), &is_over, &holds);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    let _hold = lock.hold(Wait::For(LONG)).unwrap();
                    holds.fetch_add(1, Ordering::Relaxed);
                    sleep(ms(50));
                }
            });
        }
        assert!(wait_until(LONG, || holds.load(Ordering::Relaxed) > 4));
        let (both, before) = (set(&own, &["b", "a"]), holds.load(Ordering::Relaxed));
        both.acquire(Wait::For(LONG)).unwrap();
        let passed = holds.load(Ordering::Relaxed) - before;
        assert!(passed <= 12, "{passed} holds came first");
    });
}

#[test]
fn the_loss_of_one_lock_ends_the_set_and_keeps_exclusion_for_the_grace() {
    let server = Server::start();
    let both = set(&client(&server.url()), &["a", "b"]);
    let losses = watch(&both);
    both.acquire(Wait::For(LONG)).unwrap();
    let member = server.member("b").unwrap();
    let killed = Instant::now();
    assert!(server.kill_client(&member));
    lone_lock(&server.url(), "a").acquire(Wait::For(LONG)).unwrap();
    assert!(killed.elapsed() >= GRACE && !both.is_held());
    let (_, loss) = losses.try_recv().unwrap();
    assert!(
        loss.reason == LossReason::Disconnected && loss.message.ends_with("(lock \"b\")"),
        "{loss:?}"
    );
    assert_eq!(status(both.check()), Status::Lost);

    // The next acquire ends the cover of a guard, which keeps the other lock.
    let hold = both.hold(Wait::For(LONG)).unwrap();
    assert!(server.kill_client(&server.member("b").unwrap()));
    losses.recv_timeout(LONG).unwrap();
    both.acquire(Wait::For(LONG)).unwrap();
    assert_eq!((status(hold.check()), status(hold.release())), (Status::Lost, Status::Lost));
    both.release().unwrap();
    assert!(losses.try_recv().is_err(), "a further loss");
}

#[test]
fn a_set_begins_again_if_it_loses_a_lock_while_it_waits() {
    let server = Server::start();
    let (holder, both) =
        (lone_lock(&server.url_without_fallback(), "b"), set(&client(&server.url()), &["a", "b"]));
    holder.acquire(Wait::For(LONG)).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| both.acquire(Wait::For(LONG)).unwrap());
        assert!(wait_until(LONG, || server.members("b") == 2 && server.members("a") == 1));
        let first = server.member("a").unwrap();
        assert!(server.kill_client(&first));
        assert!(wait_until(LONG, || server.member("a").is_some()));
        holder.release().unwrap();
    });
    both.verify(LONG).unwrap();
    assert_eq!([census(&server.url(), "a"), census(&server.url(), "b")], [(1, 0); 2]);
}

#[test]
fn a_lock_stays_taken_for_its_least_hold_unless_it_is_evicted() {
    let server = Server::start();
    let (own, other) = (client(&server.url()), client(&server.url()));
    let at_least = |span| options("cron").hold_at_least(span).unwrap().clone();
    for (first, second) in [
        (own.lock("a", at_least(ms(400))), other.lock("a", options("late"))),
        (own.semaphore("b", 1, at_least(ms(400))), other.semaphore("b", 1, options("late"))),
    ] {
        let (first, second, begun) = (first.unwrap(), second.unwrap(), Instant::now());
        first.try_acquire().unwrap();
        first.release().unwrap();
        assert_eq!(status(first.release()), Status::NotHeld);
        drop(first);
        second.acquire(Wait::For(LONG)).unwrap();
        assert!(begun.elapsed() >= ms(400));
    }
    own.lock("c", at_least(LONG * 10)).unwrap().try_acquire().unwrap();
    assert_eq!(status(lock(&other, "c").try_acquire()), Status::Locked);
    assert_eq!(other.evict("c", LONG).unwrap().holders.len(), 1);
    lock(&other, "c").acquire(Wait::For(LONG)).unwrap();
}

/// The grant may be on its way when the candidate resigns.
#[test]
fn a_candidate_that_has_resigned_does_not_lead() {
    let server = Server::start();
    let own = client(&server.url());
    let spin = |micros, check: &dyn Fn()| {
        let begun = Instant::now();
        while begun.elapsed().as_micros() < micros {
            check();
        }
    };
    for round in 0..500 {
        let election = own.campaign("leader", LockOptions::new(), Wait::Forever, |_| {}).unwrap();
        spin(round, &|| {});
        election.resign();
        spin(300, &|| assert!(!election.is_leader(), "round {round}"));
    }
}

#[test]
fn a_campaign_ends_with_its_timeout_and_a_watch_with_its_close() {
    let server = Server::start();
    let (own, (sender, terms)) = (client(&server.url()), channel());
    let holder = lock(&own, "leader");
    holder.acquire(Wait::For(LONG)).unwrap();
    let tell = move |term: &Term| sender.send(term.clone()).unwrap();
    let _election = own.campaign("leader", LockOptions::new(), wait(50), tell).unwrap();
    assert!(
        matches!(terms.recv_timeout(LONG), Ok(Term::Failed(error)) if error.status() == Status::Timeout)
    );

    let watch = own.watch_leader("leader").unwrap();
    assert_eq!(watch.next(Some(LONG)).unwrap().map(|leader| leader.id), holder.holder_id());
    assert_eq!(status(watch.next(Some(ms(600)))), Status::Timeout);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| status(watch.next(None)));
        watch.close();
        assert_eq!(waiting.join().unwrap(), Status::Cancelled);
    });
}

#[test]
fn the_list_stays_within_the_prefix() {
    let server = Server::start();
    let prefixed = portalock::ClientOptions::new().prefix("st*ge:").unwrap().clone();
    let inside = Client::new(&server.url(), prefixed).unwrap();
    let locks = [lock(&inside, "a b"), lone_lock(&server.url(), "stage:c")];
    for lock in &locks {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    assert!(inside.list("*", LONG).unwrap().iter().map(|lock| &lock.name).eq(["a b"]));
}

#[test]
fn a_slot_with_a_period_does_not_make_a_lone_client_choose_at_random() {
    let server = Server::start();
    let permit = |options| client(&server.url()).semaphore("gpu", 256, options).unwrap();
    let earlier =
        permit(LockOptions::new().hold_at_least(LONG * 10).unwrap().linger(false).clone());
    earlier.acquire(Wait::For(LONG)).unwrap();
    earlier.verify(LONG).unwrap();
    earlier.release_wait(LONG).unwrap();
    let lone = permit(LockOptions::new());
    let take = || {
        lone.acquire(Wait::For(LONG)).unwrap();
        let slot = lone.slot();
        lone.release_wait(LONG).unwrap();
        slot
    };
    assert_ne!(take(), Some(0));

    client(&server.url()).evict("gpu-permit-0", LONG).unwrap();
    assert_eq!([take(), take()], [Some(0); 2]);
}
