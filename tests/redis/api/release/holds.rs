//! Guards for one grant, and acquires that are awaited.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Poll, Wake, Waker};

use portalock::{Lock, LockOptions, Mode, Status, Wait};

use crate::support::locks::watch;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, fenced_lock, lock, lone_lock, sharing_client, status, wait};

const WAIT: Wait = Wait::For(LONG);

struct Notify(Sender<()>);

impl Wake for Notify {
    fn wake(self: Arc<Self>) {
        let _ = self.0.send(());
    }
}

/// The smallest runtime. It polls only after a wake.
fn block_on<T>(future: impl Future<Output = T> + Send) -> T {
    let (sender, woken) = channel();
    let (waker, mut future) = (Waker::from(Arc::new(Notify(sender))), pin!(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(outcome) => return outcome,
            Poll::Pending => woken.recv_timeout(LONG).expect("the task was not woken"),
        }
    }
}

fn pending<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    future
}

fn lose(server: &Server, lock: &Lock) {
    let losses = watch(lock);
    assert!(server.kill_client(&lock.client_name().unwrap()));
    losses.recv_timeout(LONG).unwrap();
}

#[test]
fn lost_guards_never_hold_or_release_the_next_grant() {
    let server = Server::start();
    let lock = fenced_lock(&client(&server.url()), "jobs");
    let lost = [(); 3].map(|()| lock.hold(WAIT).inspect(|_| lose(&server, &lock)).unwrap());
    assert_eq!(status(lock.release()), Status::Lost);
    assert_eq!(status(lost[2].check()), Status::Lost);
    let next = lock.hold(WAIT).unwrap();
    for hold in &lost {
        assert_eq!((hold.is_held(), hold.certain_for(), hold.fencing_token()), (false, None, None));
        assert_eq!([hold.check(), hold.verify(LONG)].map(status), [Status::Lost; 2]);
    }
    let [first, second, third] = lost;
    assert_eq!([first.release(), second.release_wait(LONG)].map(status), [Status::Lost; 2]);
    drop(third);
    next.verify(LONG).unwrap();
    assert!(next.is_held() && next.certain_for().is_some() && next.fencing_token().is_some());
    next.release().unwrap();
}

#[test]
fn an_awaited_acquire_ends_with_a_timeout_a_close_or_the_grant() {
    let server = Server::start();
    let [holder, waiter, closed] = [(); 3].map(|()| lone_lock(&server.url(), "jobs"));
    let reading = holder.hold_mode(Mode::Shared, WAIT).unwrap();
    block_on(waiter.hold_mode_async(Mode::Shared, WAIT)).unwrap().release().unwrap();
    assert_eq!(status(block_on(waiter.hold_async(wait(200)))), Status::Timeout);
    let [granted, cancelled] = [&waiter, &closed].map(|lock| pending(lock.hold_async(WAIT)));
    assert_eq!(status(block_on(waiter.hold_async(WAIT))), Status::Active);
    closed.close();
    assert_eq!(status(block_on(cancelled)), Status::Cancelled);
    drop(reading);
    block_on(granted).unwrap().verify(LONG).unwrap();
}

#[test]
fn dropped_futures_never_hold_the_lock_or_the_object() {
    let server = Server::start();
    for client in [client(&server.url()), sharing_client(&server.url())] {
        let [holder, waiter] = [(); 2].map(|()| lock(&client, "jobs"));
        for round in 0..60 {
            let hold = holder.hold(WAIT).unwrap();
            drop(pending(waiter.hold_async(Wait::Forever)));
            let future = pending(waiter.hold_async(Wait::Forever));
            drop(hold);
            // The first future is dropped after its grant, and the others at different times around
            // it.
            match round {
                0 => assert!(wait_until(LONG, || waiter.is_held())),
                _ => std::thread::sleep(std::time::Duration::from_micros(round * 20)),
            }
            drop(future);
            assert_eq!(waiter.holder_id(), None);
        }
        assert!(wait_until(LONG, || server.members("jobs") == 0));
    }
}

#[test]
fn the_messages_of_a_semaphore_name_no_lock_of_its_own() {
    let server = Server::start();
    let permit = || client(&server.url()).semaphore("gpu", 1, LockOptions::default()).unwrap();
    let (holder, waiter) = (permit(), permit());
    holder.acquire(WAIT).unwrap();
    let mut errors = Vec::from([Wait::Once, wait(200)].map(|limit| failure(waiter.acquire(limit))));
    server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    assert!(wait_until(LONG, || !holder.is_held()));
    errors.push(failure(holder.release()));
    for error in errors.iter().map(ToString::to_string) {
        assert!(error.contains("\"gpu\"") && !error.contains("gpu-"), "{error}");
    }
}

#[test]
fn a_process_that_waits_for_itself_is_told_so() {
    let server = Server::start();
    for client in [client(&server.url()), sharing_client(&server.url())] {
        let holder = lock(&client, "jobs");
        let _hold = holder.hold(WAIT).unwrap();
        for waiter in [lock(&client, "jobs"), lone_lock(&server.url(), "jobs")] {
            for limit in [Wait::Once, wait(200)] {
                let error = failure(waiter.acquire(limit)).to_string();
                assert!(error.contains("this process holds"), "{error}");
                assert!(limit == Wait::Once || error.contains("not reentrant"), "{error}");
                assert!(!error.contains("another client"), "{error}");
            }
        }
    }
}

/// The waker of a task that closes a lock at its end.
struct Closes {
    lock: Arc<Lock>,
    other: Lock,
}

#[expect(clippy::manual_noop_waker, reason = "the test needs the destructor")]
impl Wake for Closes {
    fn wake(self: Arc<Self>) {}
}

impl Drop for Closes {
    fn drop(&mut self) {
        self.lock.close();
        // This needs the callback thread, which first ends the future of the closed lock.
        block_on(self.other.hold_async(WAIT)).unwrap().release().unwrap();
    }
}

#[test]
fn a_waker_that_is_replaced_may_close_the_lock() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(WAIT).unwrap();
    let lock = Arc::new(lone_lock(&server.url(), "jobs"));
    let mut future = pin!(lock.hold_async(WAIT));
    let other = lone_lock(&server.url(), "other");
    let waker = Waker::from(Arc::new(Closes { lock: lock.clone(), other }));
    assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    drop(waker);
    assert_eq!(status(block_on(future)), Status::Cancelled);
}
