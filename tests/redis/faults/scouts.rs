//! Requests that give up too soon to reap leave that to a scout of their client.

use std::time::Instant;

use portalock::{Client, ClientOptions, EventKind, Lock, LockOptions, Mode, Status, Wait};

use crate::support::cut_off::side_by_side;
use crate::support::features::{Feature, has};
use crate::support::proxy::Proxy;
use crate::support::worker::{PATIENT, Worker};
use crate::support::{Server, wait_until};
use crate::{LONG, PASSED, client, lock, ms, sharing_client, wait};

fn channel_of_scouts(name: &str) -> String {
    format!("{name}-{:032x}", 1_u128 << 64 | 6 << 56)
}

fn scouts_at(server: &Server, name: &str) -> u64 {
    server.members(&channel_of_scouts(name))
}

fn stopped_holder(server: &Server, name: &str, options: &[&str]) -> Worker {
    let mut holder = Worker::spawn_with(&server.url(), name, options);
    holder.expect("x", "got x");
    holder.stop();
    holder
}

/// Cancels an acquire long before it could look for silent members. Tells whether it was granted.
fn ask_briefly(lock: &Lock) -> bool {
    let (sender, result) = std::sync::mpsc::channel();
    let report = Box::new(move |result: &portalock::Result<()>| _ = sender.send(result.is_ok()));
    lock.start_acquire(None, Wait::Forever, Some(report)).unwrap();
    let result = result.recv_timeout(ms(20)).or_else(|_| {
        lock.cancel();
        result.recv_timeout(LONG)
    });
    result.unwrap()
}

fn await_scout(server: &Server, lock: &Lock) {
    assert!(wait_until(LONG, || !ask_briefly(lock) && scouts_at(server, lock.name()) == 1));
}

#[test]
fn brief_requests_get_past_a_stalled_holder_after_its_time() {
    side_by_side(&["lock", "shared", "set", "semaphore"], |recipe, name| {
        let server = Server::start();
        let make = |url: &str| match recipe {
            "lock" => lock(&client(url), name),
            "shared" => lock(&sharing_client(url), name),
            "set" => {
                let parts = [(name, Mode::Exclusive), ("other", Mode::Exclusive)];
                client(url).lock_set(parts, LockOptions::new()).unwrap()
            }
            _ => client(url).semaphore(name, 1, LockOptions::new()).unwrap(),
        };
        let proxy = Proxy::before(server.port());
        let holder = make(&proxy.url());
        holder.acquire(Wait::Forever).unwrap();
        proxy.hold();
        let stalled_at = Instant::now();
        let rival = make(&server.url());
        assert!(wait_until(LONG * 2, || ask_briefly(&rival)));
        assert!(!holder.is_held());
        assert!(stalled_at.elapsed() >= PASSED.start);
    });
}

#[test]
fn one_brief_request_reaps_nobody() {
    let server = Server::start();
    let mut holder = stopped_holder(&server, "jobs", &["unavailable_ms=100"]);
    let mut options = LockOptions::new();
    options.unavailable_timeout(ms(1_000)).unwrap();
    let rival = client(&server.url()).lock("jobs", options).unwrap();
    assert!(!ask_briefly(&rival));
    assert!(!wait_until(ms(2_000), || scouts_at(&server, "jobs") > 0));
    holder.cont();
    holder.expect("r", "released");
}

#[test]
fn a_scout_is_not_listed_and_holds_nobody_up() {
    let server = Server::start();
    let mut holder = stopped_holder(&server, "jobs", PATIENT);
    let proxy = Proxy::before(server.port());
    let scouting = client(&proxy.url());
    let rival = lock(&scouting, "jobs");
    await_scout(&server, &rival);
    scouting.flush(LONG).unwrap();
    assert!(wait_until(LONG, || server.members("jobs") == 1));
    // The scout now stalls too, and so stays.
    proxy.hold();
    holder.cont();
    let other = client(&server.url());
    assert_eq!(other.holders("jobs", LONG).unwrap().len(), 1);
    holder.expect("r", "released");
    assert!(wait_until(LONG, || other.list("*", LONG).unwrap().is_empty()));
    lock(&other, "jobs").try_acquire().unwrap();
    scouting.flush(LONG).unwrap();
    drop(rival);
    drop(scouting);
    assert_eq!(scouts_at(&server, "jobs"), 1);
}

#[test]
fn a_request_that_waits_through_the_reap_of_a_scout_is_told() {
    let server = Server::start();
    let _holder = stopped_holder(&server, "jobs", &[]);
    let client = sharing_client(&server.url());
    client.event_descriptor().unwrap();
    let brief = lock(&client, "jobs");
    await_scout(&server, &brief);
    let patient = lock(&client, "jobs");
    patient.set_tag(7);
    patient.start_acquire(None, Wait::Forever, None).unwrap();
    assert!(wait_until(LONG, || !ask_briefly(&brief) && patient.is_held()));
    let mut events = std::iter::from_fn(|| client.next_event(Some(LONG)).unwrap());
    assert!(events.any(|event| event.tag == 7 && matches!(event.kind, EventKind::Reaped(_))));
}

#[test]
fn a_scout_allows_the_longest_unavailable_timeout_of_the_requests() {
    let server = Server::start();
    let _holder = stopped_holder(&server, "jobs", &["session_ms=1000"]);
    let client = client(&server.url());
    let [lenient, strict] = [300_000, 2_000].map(|time| {
        let mut options = LockOptions::new();
        options.unavailable_timeout(ms(time)).unwrap();
        client.lock("jobs", options).unwrap()
    });
    await_scout(&server, &lenient);
    assert!(!wait_until(ms(4_000), || ask_briefly(&strict) || ask_briefly(&lenient)));
}

#[test]
fn requests_that_get_their_answers_open_no_further_connection() {
    let server = Server::start();
    let holder = lock(&client(&server.url()), "jobs");
    holder.try_acquire().unwrap();
    let proxy = Proxy::before(server.port());
    let rival = lock(&sharing_client(&proxy.url()), "jobs");
    for _ in 0..20 {
        assert_eq!(rival.try_acquire().unwrap_err().status(), Status::Locked);
    }
    // A client needs one more connection at first to learn that a server lacks RESP3.
    let refused = usize::from(!has(Feature::Resp3));
    assert_eq!(proxy.connections(), server.connections_per_member() + refused);
}

#[test]
fn the_scouts_of_many_names_share_a_connection_that_ends_after_ten_idle_seconds() {
    let server = Server::start();
    let names = ["a", "b", "c"];
    let mut holders = names.map(|name| stopped_holder(&server, name, PATIENT));
    let client = client_with_idle_timeout(&server, 0);
    let subscribers =
        || server.run::<String>(&["CLIENT", "LIST", "TYPE", "pubsub"]).lines().count();
    for name in names {
        await_scout(&server, &lock(&client, name));
    }
    assert!(wait_until(LONG, || subscribers() == names.len() + 1));
    holders.iter_mut().for_each(Worker::kill);
    let since = Instant::now();
    assert!(wait_until(LONG * 2, || server.client_names().is_empty()));
    assert!(since.elapsed() >= ms(9_000));
}

fn client_with_idle_timeout(server: &Server, timeout: u64) -> Client {
    let mut options = ClientOptions::new();
    options.idle_timeout(ms(timeout)).unwrap();
    Client::new(&server.url(), options).unwrap()
}

#[test]
fn a_connection_of_scouts_that_a_semaphore_has_used_gets_the_idle_timeout_of_the_client() {
    let server = Server::start();
    let mut holder = stopped_holder(&server, "jobs", PATIENT);
    let client = client_with_idle_timeout(&server, 300_000);
    await_scout(&server, &lock(&client, "jobs"));
    let of_scouts = server.shared_connections();
    let permit = client.semaphore("gpu", 2, LockOptions::new()).unwrap();
    permit.acquire(Wait::For(LONG)).unwrap();
    permit.release_wait(LONG).unwrap();
    holder.kill();
    assert!(wait_until(LONG, || scouts_at(&server, "jobs") == 0));
    assert!(!wait_until(ms(11_000), || server.shared_connections() != of_scouts));
}

#[test]
fn a_refused_leave_of_a_scout_costs_no_hold() {
    needs!(Users);
    let server = Server::start();
    let mut holder = stopped_holder(&server, "jobs", PATIENT);
    let client = sharing_client(&server.url());
    let mut options = LockOptions::new();
    options.session_timeout(ms(300_000)).unwrap();
    let [rival, held] = ["jobs", "held"].map(|name| client.lock(name, options.clone()).unwrap());
    held.acquire(Wait::For(LONG)).unwrap();
    await_scout(&server, &rival);
    client.flush(LONG).unwrap();
    server.run::<()>(&["ACL", "SETUSER", "default", "-unsubscribe"]);
    holder.kill();
    let refusals = || server.run::<Vec<redis::Value>>(&["ACL", "LOG"]).len();
    assert!(wait_until(LONG, || refusals() > 0));
    held.verify(LONG).unwrap();
    server.run::<()>(&["ACL", "SETUSER", "default", "+unsubscribe"]);
    assert!(wait_until(LONG, || scouts_at(&server, "jobs") == 0));
    held.release_wait(LONG).unwrap();
}

#[test]
fn cancelled_reads_without_scripts_leave_a_stalled_reader_alone() {
    needs!(Users);
    let server = Server::start();
    server.run::<()>(&["ACL", "SETUSER", "default", "-@scripting"]);
    let mut stalled = Worker::spawn_with(&server.url(), "jobs", &["unavailable_ms=100"]);
    stalled.expect("s", "got s");
    stalled.stop();
    let proxy = Proxy::far(server.port(), ms(100));
    let mut options = LockOptions::new();
    options.mode(Mode::Shared);
    let reader = client(&proxy.url()).lock("jobs", options).unwrap();
    let until = Instant::now() + PASSED.end;
    while Instant::now() < until {
        if ask_briefly(&reader) {
            reader.release().unwrap();
        }
        std::thread::sleep(ms(300));
    }
    stalled.cont();
    stalled.expect("r", "released");
}

#[test]
fn a_timeout_behind_a_holder_that_has_stalled_names_the_silence() {
    let server = Server::start();
    let mut holder = Worker::spawn_with(&server.url(), "jobs", PATIENT);
    holder.expect("x", "got x");
    let rival = lock(&client(&server.url()), "jobs");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| rival.acquire(wait(5_000)));
        server.await_waiters("jobs", 1);
        server.await_answers("jobs");
        holder.stop();
        let error = waiting.join().unwrap().unwrap_err();
        assert_eq!(error.status(), Status::Timeout);
        assert!(error.message().contains("not answer"), "{error}");
    });
}

#[test]
fn clients_that_end_with_their_request_get_back_the_permit_of_a_stalled_holder() {
    let server = Server::start();
    let permit = |url: &str| client(url).semaphore("gpu", 3, LockOptions::new()).unwrap();
    let proxy = Proxy::before(server.port());
    let holder = permit(&proxy.url());
    holder.acquire(Wait::Forever).unwrap();
    let name = holder.client_name().unwrap();
    proxy.hold();
    side_by_side(&[(); 5], |(), _| {
        assert!(wait_until(LONG * 2, || {
            let own = permit(&server.url());
            own.acquire(Wait::For(LONG)).unwrap();
            std::thread::sleep(ms(30));
            !server.client_names().contains(&name)
        }));
    });
}

/// Lets the server refuse all new connections. Returns an open one.
fn fill(server: &Server) -> redis::Connection {
    let mut admin = server.connection();
    redis::cmd("CONFIG").arg(("SET", "maxclients", 1)).exec(&mut admin).unwrap();
    admin
}

#[test]
fn a_busy_semaphore_gets_back_a_permit_although_the_server_takes_no_further_connection() {
    let server = Server::start();
    let permit = |client: &Client| client.semaphore("gpu", 3, LockOptions::new()).unwrap();
    let proxy = Proxy::before(server.port());
    let holder = permit(&client(&proxy.url()));
    holder.acquire(Wait::Forever).unwrap();
    let client = sharing_client(&server.url());
    let bystander = lock(&client, "other");
    bystander.acquire(Wait::Forever).unwrap();
    let _admin = fill(&server);
    proxy.hold();
    side_by_side(&[(); 5], |(), _| {
        assert!(wait_until(LONG * 2, || {
            let own = permit(&client);
            own.acquire(Wait::For(LONG)).unwrap();
            std::thread::sleep(ms(30));
            client.stats().unwrap().reaps > 0
        }));
    });
    assert!(!holder.is_held());
    bystander.release().unwrap();
}

fn subscribers(admin: &mut redis::Connection, channel: &str) -> u64 {
    redis::cmd("PUBSUB").arg(("NUMSUB", channel)).query::<(String, u64)>(admin).unwrap().1
}

/// Lets the client of `rival` send a scout to `jobs`, while the server takes no further connection.
fn await_guest(server: &Server, rival: &Lock) -> redis::Connection {
    assert_eq!(rival.acquire(wait(1_000)).unwrap_err().status(), Status::Timeout);
    let mut admin = fill(server);
    let scouts = channel_of_scouts("jobs");
    assert!(wait_until(LONG, || !ask_briefly(rival) && subscribers(&mut admin, &scouts) == 1));
    admin
}

#[test]
fn a_scout_on_the_connection_of_the_locks_runs_beside_a_request() {
    let server = Server::start();
    let mut holder = stopped_holder(&server, "jobs", PATIENT);
    let rival = lock(&sharing_client(&server.url()), "jobs");
    let admin = &mut await_guest(&server, &rival);
    rival.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    assert!(wait_until(LONG, || subscribers(admin, "jobs") == 2));
    assert_eq!(subscribers(admin, &channel_of_scouts("jobs")), 1);
    assert!(!rival.is_held());
    holder.kill();
    assert!(wait_until(LONG, || rival.is_held()));
    rival.release_wait(LONG).unwrap();
    let mut channels = redis::cmd("PUBSUB");
    channels.arg(("CHANNELS", "jobs*"));
    assert!(wait_until(LONG, || channels.query::<Vec<String>>(admin).unwrap().is_empty()));
}

#[test]
fn a_flush_waits_for_a_release_but_not_for_a_scout_on_the_same_connection() {
    let server = Server::start();
    let _holder = stopped_holder(&server, "jobs", PATIENT);
    let proxy = Proxy::before(server.port());
    let client = sharing_client(&format!("{}?dial_timeout=300s", proxy.url()));
    let mut options = LockOptions::new();
    options.session_timeout(ms(300_000)).unwrap();
    let [rival, other] = ["jobs", "other"].map(|name| client.lock(name, options.clone()).unwrap());
    other.acquire(Wait::For(LONG)).unwrap();
    let _admin = await_guest(&server, &rival);
    client.flush(LONG).unwrap();
    proxy.hold();
    // The scout counts the members several times meanwhile.
    std::thread::sleep(ms(500));
    client.flush(LONG).unwrap();
    drop(other);
    assert_eq!(client.flush(ms(200)).unwrap_err().status(), Status::Timeout);
}
