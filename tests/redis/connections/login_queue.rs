//! Acquires that wait for a connection while the server is slow to accept new ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::sleep;

use log::Level;
use portalock::{Client, ClientOptions, Error, Lock, LockOptions, Status, Wait};

use crate::support::locks::await_stall;
use crate::support::process::alone;
use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, failure, lock, logged, ms, wait};

const SLOW: &str = "the server is slow to accept connections";
/// More than the probes can admit during a test.
const WAITERS: usize = 300;

/// A client whose server answers on open connections, but no longer on new ones.
struct Clogged {
    waiters: Vec<Lock>,
    /// It was acquired before the logins became late.
    held: Lock,
    client: Client,
    admits_logins: Arc<AtomicBool>,
    proxy: Proxy,
    server: Server,
}

impl Clogged {
    fn new(options: ClientOptions) -> Self {
        let (server, admits_logins) = (Server::start(), Arc::new(AtomicBool::new(true)));
        let (admits, mut is_first) = (admits_logins.clone(), true);
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.is_request() && std::mem::take(&mut is_first) {
                wait_until(3 * LONG, || admits.load(SeqCst));
            }
        });
        let client = Client::new(&proxy.url(), options).unwrap();
        let mut patient = LockOptions::new();
        patient.session_timeout(3 * LONG).unwrap();
        let held = client.lock("held", patient).unwrap();
        held.acquire(Wait::For(LONG)).unwrap();
        admits_logins.store(false, SeqCst);
        let mut own = Self { waiters: Vec::new(), held, client, admits_logins, proxy, server };
        let has_queue = || {
            own.add_waiters(10);
            own.short_failure(LockOptions::new()).message().contains(SLOW)
        };
        assert!(wait_until(LONG, has_queue), "no acquire has had to wait for a connection");
        own.add_waiters(WAITERS);
        own
    }

    fn add_waiters(&mut self, count: usize) {
        for _ in 0..count {
            let waiter = lock(&self.client, &format!("job{}", self.waiters.len()));
            waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
            self.waiters.push(waiter);
        }
    }

    fn short_failure(&self, options: LockOptions) -> Error {
        failure(self.client.lock("held", options).unwrap().acquire(wait(1)))
    }

    fn granted(&self) -> usize {
        self.waiters.iter().filter(|waiter| waiter.is_held()).count()
    }

    fn admit_logins(&self) {
        self.admits_logins.store(true, SeqCst);
        assert!(wait_until(LONG, || self.granted() == self.waiters.len()), "{}", self.granted());
    }
}

#[test]
fn an_acquire_that_gives_up_in_the_queue_blames_the_server_and_not_the_holder() {
    alone(|| {
        logged::begin();
        let scene = Clogged::new(ClientOptions::new());
        let mut impatient = LockOptions::new();
        impatient.fail_when_locked(true);
        for options in [LockOptions::new(), impatient] {
            let error = scene.short_failure(options);
            assert_eq!(error.status(), Status::Unresponsive);
            assert!(error.message().contains(SLOW), "{error}");
            assert!(error.message().contains("shared_connection"), "{error}");
        }
        assert_eq!(logged::levels_of("acquires give up without a connection"), [Level::Warn]);
        let opened = scene.proxy.connections() / scene.server.connections_per_member();
        assert!(opened < WAITERS, "{opened} connections");
        scene.admit_logins();
    });
}

#[test]
fn an_acquire_whose_login_is_late_after_its_wait_in_the_queue_names_the_same_cause() {
    let scene = Clogged::new(ClientOptions::new());
    scene.waiters.iter().for_each(Lock::cancel);
    // The acquire is now first in the queue, so it becomes the next probe.
    let probe = lock(&scene.client, "probe");
    let mut error = None;
    let was_admitted = || {
        let message = error.insert(failure(probe.acquire(wait(1_500)))).message();
        message.contains("has not answered") && message.contains(SLOW)
    };
    assert!(wait_until(LONG, was_admitted), "{error:?}");
}

#[test]
fn a_release_hands_its_connection_to_an_acquire_in_the_queue() {
    let scene = Clogged::new(ClientOptions::new());
    assert_eq!(scene.granted(), 0);
    scene.held.release().unwrap();
    for _ in 0..20 {
        assert!(wait_until(LONG, || scene.granted() == 1));
        scene.waiters.iter().find(|waiter| waiter.is_held()).unwrap().release().unwrap();
    }
}

#[test]
fn a_nested_acquire_does_not_wait_behind_the_whole_queue() {
    let scene = Clogged::new(ClientOptions::new());
    let mut inner_locks = Vec::new();
    let mut holder = &scene.held;
    // The client has one usable connection, which passes from each holder to the next. A probe can
    // admit an inner acquire first, whose login then hangs. So this may need a few rounds.
    for round in 0..WAITERS / 10 {
        holder.release().unwrap();
        let inner_holds = || inner_locks.iter().any(Lock::is_held);
        assert!(wait_until(LONG, || scene.granted() == 1 || inner_holds()));
        let Some(outer) = scene.waiters.iter().find(|waiter| waiter.is_held()) else { return };
        let inner = lock(&scene.client, &format!("inner{round}"));
        inner.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
        inner_locks.push(inner);
        holder = outer;
    }
    panic!("only outer acquires have got the connection");
}

#[test]
fn with_a_pool_size_of_zero_no_connection_is_handed_over() {
    let mut options = ClientOptions::new();
    options.pool_size(0).unwrap();
    let scene = Clogged::new(options);
    scene.held.release().unwrap();
    assert!(!wait_until(ms(500), || scene.granted() > 0));
    scene.admit_logins();
}

#[test]
fn a_client_without_a_pool_adapts_to_logins_that_stay_slow() {
    let (server, is_slow) = (Server::start(), Arc::new(AtomicBool::new(false)));
    let (slows, mut is_first) = (is_slow.clone(), true);
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && std::mem::take(&mut is_first) && slows.load(SeqCst) {
            sleep(ms(400));
        }
    });
    let mut options = ClientOptions::new();
    options.pool_size(0).unwrap();
    let client = Client::new(&proxy.url(), options).unwrap();
    lock(&client, "first").acquire(Wait::Once).unwrap();
    is_slow.store(true, SeqCst);
    let mut requests = Vec::new();
    let mut arrive = |timeout| {
        let request = lock(&client, &format!("job{}", requests.len()));
        request.start_acquire(None, wait(timeout), Some(Box::new(|_| {}))).unwrap();
        requests.push(request);
        sleep(ms(20));
        client.stats().unwrap().acquires
    };
    // These give up before their logins are answered, so the connections close with the answer.
    for _ in 0..100 {
        arrive(1);
    }
    let before = client.stats().unwrap().acquires;
    assert!(wait_until(LONG, || arrive(600) > before + 50));
}

#[test]
fn cancelled_acquires_leave_nothing_in_the_queue() {
    let scene = Clogged::new(ClientOptions::new());
    // Unlike a drop, this has ended the acquire when it returns.
    for waiter in &scene.waiters {
        waiter.abandon();
    }
    // A leftover entry would take this connection, or one of the abandoned ones before it.
    scene.held.release().unwrap();
    scene.held.acquire(Wait::Once).unwrap();
}

#[test]
fn an_acquire_in_the_queue_reports_trouble_after_the_connect_timeout() {
    let mut options = ClientOptions::new();
    options.connect_timeout(ms(2_000)).unwrap();
    let scene = Clogged::new(options);
    await_stall(&scene.client);
    let stalled = || scene.client.stats().unwrap().stalled as usize;
    assert!(wait_until(LONG, || stalled() == scene.waiters.len()), "{}", stalled());
}

#[test]
fn acquires_in_the_queue_learn_that_the_server_has_gone() {
    let mut server = Server::start();
    let client = crate::client(&server.tcp_url());
    server.stop();
    let (sender, results) = std::sync::mpsc::channel();
    let mut tries = Vec::new();
    let has_queue = || {
        for _ in 0..50 {
            let (one, sender) = (lock(&client, &format!("job{}", tries.len())), sender.clone());
            let report = move |result: &portalock::Result<()>| _ = sender.send(result.clone());
            one.start_acquire(None, Wait::Once, Some(Box::new(report))).unwrap();
            tries.push(one);
        }
        failure(lock(&client, "short").acquire(wait(1))).message().contains(SLOW)
    };
    assert!(wait_until(LONG, has_queue));
    server.kill();
    let statuses = tries.iter().map(|_| failure(results.recv_timeout(LONG).unwrap()).status());
    assert!(statuses.filter(|status| *status == Status::Refused).count() >= 40);
}

#[test]
fn a_forked_child_can_free_acquires_that_wait_in_the_queue() {
    alone(|| {
        let mut scene = Clogged::new(ClientOptions::new());
        // SAFETY: the child uses only the library, which supports that, and ends with `_exit`.
        let child = unsafe { libc::fork() };
        if child == 0 {
            scene.waiters.clear();
            // SAFETY: a plain system call.
            unsafe { libc::_exit(0) };
        }
        let mut status = -1;
        // SAFETY: the status is a local variable.
        let has_ended = || unsafe { libc::waitpid(child, &raw mut status, libc::WNOHANG) } == child;
        assert!(wait_until(LONG, has_ended));
        assert_eq!(status, 0);
        scene.admit_logins();
    });
}
