//! A list of all subscribers is expensive for the server, so waiters send few, or none.

use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Instant;

use portalock::{Client, Lock, LockOptions, Wait};

use crate::support::cut_off::{Topology, side_by_side};
use crate::support::locks::census;
use crate::support::network::Network;
use crate::support::proxy::{BOTH_WAYS, Direction};
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, ms, sharing_client};

const LOCKS: usize = 16;

/// A host that holds all locks, and a network for waiters that counts their full lists.
struct Scene {
    held: Vec<Lock>,
    of_holder: Network,
    of_waiters: Network,
    lists: Arc<AtomicUsize>,
    server: Server,
}

impl Scene {
    fn new(connect: fn(&str) -> Client) -> Self {
        let server = Server::start();
        let [of_holder, of_waiters] = [(); 2].map(|()| Topology::of(&server).network());
        let holder = connect(&of_holder.url);
        let held: Vec<_> = names().map(|name| lock(&holder, &name)).collect();
        for lock in &held {
            lock.acquire(Wait::For(LONG)).unwrap();
        }
        let lists = Arc::new(AtomicUsize::new(0));
        let counted = lists.clone();
        of_waiters.on_data(move |_, text| {
            counted.fetch_add(text.matches("LIST\r\n$4\r\nTYPE").count(), SeqCst);
        });
        Self { held, of_holder, of_waiters, lists, server }
    }

    fn can_list_by_id(&self) -> bool {
        let mut connection = self.server.connection();
        redis::cmd("CLIENT").arg(&["LIST", "ID", "1"]).exec(&mut connection).is_ok()
    }

    fn is_taken_over_by(&self, waiters: &[Lock]) {
        let is_granted = |(new, old): (&Lock, &Lock)| {
            let is_held = new.is_held();
            assert!(!(is_held && old.is_held()), "two holders");
            is_held
        };
        assert!(wait_until(LONG, || waiters.iter().zip(&self.held).all(is_granted)));
    }

    fn has_at_most_a_list_a_second(&self, since: Instant) {
        let lists = self.lists.load(SeqCst);
        assert!((1..=since.elapsed().as_secs() as usize + 2).contains(&lists), "{lists} lists");
    }
}

fn names() -> impl Iterator<Item = String> {
    (0..LOCKS).map(|n| format!("shard {n}"))
}

fn standbys(client: &Client) -> Vec<Lock> {
    client.event_descriptor().unwrap();
    let locks: Vec<_> = names().map(|name| lock(client, &name)).collect();
    for lock in &locks {
        lock.begin_acquire(None, Wait::Forever).unwrap();
    }
    locks
}

fn resp2_client(url: &str) -> Client {
    client(&format!("{url}?protocol=resp2"))
}

fn with_each_kind(case: impl Fn(fn(&str) -> Client) + Sync) {
    side_by_side(&[client, sharing_client, resp2_client], |connect, _| case(connect));
}

#[test]
fn standbys_that_have_met_the_holder_need_no_full_list() {
    with_each_kind(|connect| {
        let scene = Scene::new(connect);
        let waiters = standbys(&connect(&scene.of_waiters.url));
        assert!(
            wait_until(LONG, || names().all(|name| census(&scene.server.url(), &name) == (1, 1)))
        );
        // On a busy machine a first pong can be late, so that a waiter wants a list. A client sends
        // at most one a second, so that list can come this much later.
        std::thread::sleep(ms(1_000));
        let begun = Instant::now();
        scene.lists.store(0, SeqCst);
        scene.of_holder.silence(BOTH_WAYS);
        scene.is_taken_over_by(&waiters);
        if scene.can_list_by_id() {
            assert_eq!(scene.lists.load(SeqCst), 0);
        } else {
            scene.has_at_most_a_list_a_second(begun);
        }
    });
}

#[test]
fn waiters_that_never_met_the_holder_share_their_full_lists() {
    with_each_kind(|connect| {
        let (scene, begun) = (Scene::new(connect), Instant::now());
        scene.of_holder.silence(BOTH_WAYS);
        scene.is_taken_over_by(&standbys(&connect(&scene.of_waiters.url)));
        scene.has_at_most_a_list_a_second(begun);
    });
}

#[test]
fn not_every_waiter_counts_all_shared_connections_of_the_server() {
    needs!(ClientListById);
    const OTHERS: u32 = 600;
    let scene = Scene::new(sharing_client);
    let other = |number: u32| {
        let mut socket = TcpStream::connect(("127.0.0.1", scene.server.port())).unwrap();
        write!(socket, "CLIENT SETNAME portalock-abcdef{number:026x}\r\nSUBSCRIBE other\r\n")
            .unwrap();
        socket
    };
    let _others: Vec<_> = (0..OTHERS).map(other).collect();
    assert!(wait_until(LONG, || scene.server.members("other") == u64::from(OTHERS)));
    let channels = Arc::new(AtomicUsize::new(0));
    let counted = channels.clone();
    scene.of_waiters.on_data(move |direction, text| {
        if direction == Direction::ToServer {
            counted.fetch_add(text.matches("-abcdef").count(), SeqCst);
        }
    });
    scene.of_holder.silence(BOTH_WAYS);
    scene.is_taken_over_by(&standbys(&sharing_client(&scene.of_waiters.url)));
    let sweeps = channels.load(SeqCst).div_ceil(OTHERS as usize);
    assert!((1..LOCKS).contains(&sweeps), "{sweeps} sweeps");
}

#[test]
fn a_dead_host_is_passed_on_a_server_that_accepts_no_more_connections() {
    let scene = Scene::new(client);
    let waiter = sharing_client(&scene.of_waiters.url);
    let own = lock(&waiter, "own");
    own.acquire(Wait::For(LONG)).unwrap();
    scene.server.run::<()>(&["CONFIG", "SET", "maxclients", "1"]);
    let begun = Instant::now();
    scene.of_holder.silence(BOTH_WAYS);
    scene.is_taken_over_by(&standbys(&waiter));
    scene.has_at_most_a_list_a_second(begun);
    own.release_wait(LONG).unwrap();
}

#[test]
fn single_attempts_of_new_clients_get_past_a_dead_host() {
    with_each_kind(|connect| {
        let (scene, name) = (Scene::new(connect), names().next().unwrap());
        scene.of_holder.silence(BOTH_WAYS);
        assert!(wait_until(LONG, || lock(&connect(&scene.of_waiters.url), &name)
            .try_acquire()
            .is_ok()));
        assert!(!scene.held[0].is_held());
    });
}

#[test]
fn acquires_without_a_timeout_that_are_cancelled_early_get_past_a_dead_host() {
    let (scene, name) = (Scene::new(client), names().next().unwrap());
    scene.of_holder.silence(BOTH_WAYS);
    let waiter = client(&scene.of_waiters.url);
    waiter.event_descriptor().unwrap();
    let patient = LockOptions::new().session_timeout(LONG).unwrap().clone();
    // On a busy machine, many of the acquires are cancelled before they have learnt anything.
    assert!(wait_until(3 * LONG, || {
        let lock = waiter.lock(&name, patient.clone()).unwrap();
        lock.begin_acquire(None, Wait::Forever).unwrap();
        wait_until(ms(700), || lock.is_held())
    }));
    assert!(!scene.held[0].is_held());
}

#[test]
fn an_eviction_that_finds_no_witness_keeps_to_the_limit_on_lists() {
    needs!(Subcommands);
    let server = Server::with(&[("requirepass", "old")]);
    let url = |password| server.tcp_url().replace("://", &format!("://:{password}@"));
    let holder = lock(&sharing_client(&url("old")), "job");
    holder.acquire(Wait::For(LONG)).unwrap();
    let mut admin = server.connection();
    let mut set = |password| {
        redis::cmd("CONFIG").arg(&["SET", "requirepass", password]).exec(&mut admin).unwrap()
    };
    set("new");
    let begun = Instant::now();
    client(&url("new")).evict("job", ms(3_000)).unwrap_err();
    set("old");
    let lists = server.command_counts()["client|list"];
    assert!(lists <= begun.elapsed().as_secs() + 3, "{lists} lists");
}

#[test]
fn a_reap_lists_nothing_if_all_members_answer() {
    let scene = Scene::new(client);
    let operator = client(&scene.of_waiters.url);
    for name in names() {
        assert_eq!(operator.reap_silent(&name, 5 * LONG).unwrap().alive, 1);
    }
    assert_eq!(scene.lists.load(SeqCst), 0);
}
