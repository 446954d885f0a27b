//! All verbs agree on who holds a name: for each kind of lock, in each state. What `reap` and
//! `evict` report is true.

mod gaps;
mod refusals;

use std::time::Duration;

use portalock::{Lock, LockOptions, Mode, Wait};
use serde_json::{Value, json};

use crate::process::{Ended, LONG, Program};
use crate::support::cluster::Cluster;
use crate::support::locks::client;
use crate::support::network::Network;
use crate::support::reconnect::{settled, store_pause};
use crate::support::{Server, field, wait_until};

const NAME: &str = "job";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Lock,
    Set,
    Semaphore,
    OnePlace,
    Places,
}

const KINDS: [Kind; 5] = [Kind::Lock, Kind::Set, Kind::Semaphore, Kind::OnePlace, Kind::Places];

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Held,
    Awaited,
    StoppedHolder,
    StoppedWaiter,
    Away,
    Period,
    Pause,
}

/// One cell of the table. A kind with two slots has two holders.
struct Cell<'a> {
    kind: Kind,
    state: State,
    url: &'a str,
    name: String,
}

impl Cell<'_> {
    fn slots(&self) -> usize {
        if matches!(self.kind, Kind::Semaphore | Kind::Places) { 2 } else { 1 }
    }

    fn object(&self, url: &str, label: &str) -> Lock {
        let is_stopped = matches!(
            (self.state, label),
            (State::StoppedHolder, "holder") | (State::StoppedWaiter, "waiter")
        );
        let mut options = LockOptions::new();
        options.label(label).unwrap().grace(Duration::from_millis(100)).unwrap();
        options.session_timeout(Duration::from_secs(if is_stopped { 2 } else { 50 })).unwrap();
        options.reconnect(self.state == State::Away && label == "holder");
        if self.state == State::Period && label == "holder" {
            options.hold_at_least(Duration::from_secs(600)).unwrap().linger(false);
        }
        let (client, name) = (client(url), self.name.as_str());
        client.event_descriptor().unwrap();
        match self.kind {
            Kind::Lock => client.lock(name, options),
            Kind::Set => client.lock_set([(name, Mode::Exclusive), (label, Mode::Shared)], options),
            Kind::Semaphore => client.semaphore(name, 2, options),
            Kind::OnePlace => client.places(name, 1, options),
            Kind::Places => client.places(name, 2, options),
        }
        .unwrap()
    }

    /// Takes all slots.
    fn fill(&self, url: &str, label: &str) -> Vec<Lock> {
        let all: Vec<_> = (0..self.slots()).map(|_| self.object(url, label)).collect();
        for lock in &all {
            lock.acquire(Wait::For(LONG)).unwrap();
            lock.verify(LONG).unwrap();
        }
        all
    }

    fn run(&self, words: &str, name: &str) -> Ended {
        let mut program = Program::new(env!("CARGO_BIN_EXE_portalock"));
        program.env("PORTALOCK_URL", self.url);
        program.args(&Vec::from_iter(words.split(' '))).arg(name).run()
    }

    fn json(&self, verb: &str) -> (i32, Value) {
        let ended = self.run(&format!("{verb} --json"), &self.name);
        (ended.code(), serde_json::from_str(&ended.out).unwrap_or_else(|_| panic!("{ended:?}")))
    }

    fn waiter(&self, url: &str) -> Lock {
        let waiter = self.object(url, "waiter");
        assert!(!waiter.begin_acquire(None, Wait::Forever).unwrap());
        assert!(wait_until(LONG, || self.json("list").1[0]["waiters"] == 1));
        waiter
    }

    /// Brings about a state that needs no fault.
    fn arrange(&self) -> Vec<Lock> {
        let mut locks = self.fill(self.url, "holder");
        match self.state {
            State::Awaited => locks.push(self.waiter(self.url)),
            State::Period => {
                for lock in locks.drain(..) {
                    lock.release().unwrap();
                }
            }
            _ => {}
        }
        locks
    }

    fn check_views(&self) {
        use State::*;
        let (is_away, is_silent) = (
            matches!(self.state, Away | Period),
            matches!(self.state, StoppedHolder | StoppedWaiter),
        );
        let holder = json!(["holder", "held", is_away, self.state == Period]);
        let holders =
            vec![
                holder;
                if matches!(self.state, StoppedHolder | Pause) { 0 } else { self.slots() }
            ];
        let waiters = Vec::from_iter(
            (self.state == Awaited).then(|| json!(["waiter", "waiting", false, false])),
        );
        let status = if is_silent { 2 } else { i32::from(self.state != Pause) };

        let (code, shown) = self.json("holders");
        assert_eq!(
            (code, brief(&shown[0]["members"])),
            (status, [&holders[..], &waiters].concat()),
            "{shown}"
        );
        assert_eq!(shown[0]["pause_stored"], self.state == Pause, "{shown}");
        let silent =
            if self.state == StoppedHolder { self.slots() } else { usize::from(is_silent) };
        assert_eq!(
            shown[0]["silent_connections"].as_array().map_or(0, Vec::len),
            silent,
            "{shown}"
        );
        assert_eq!(self.run("wait -n", &self.name).code(), status);

        let listed = self.json("list").1;
        assert_eq!(brief(&listed[0]["holders"]), holders, "{listed}");
        if self.state == Pause {
            assert!(self.run("list", &self.name).out.contains("paused"));
        } else {
            assert!(
                listed[0]["waiters"] == waiters.len() && listed[0]["silent"] == silent,
                "{listed}"
            );
        }

        // The leader is the holder of the plain lock, which the holder of a permit is not.
        let (code, leader) = self.json("leader");
        match (self.kind, self.state) {
            (Kind::Semaphore, StoppedWaiter) => assert_eq!(code, 2, "{leader}"),
            (Kind::Semaphore, _) | (_, Pause) => assert_eq!(code, 1, "{leader}"),
            (_, StoppedHolder) => assert_eq!(code, 2, "{leader}"),
            _ => assert_eq!(brief(&json!([leader["leader"]])), holders[..1], "{leader}"),
        }
    }

    fn check_reap(&self) {
        let (ended, alive) = match self.state {
            State::Held => (0, self.slots()),
            State::Awaited => (0, self.slots() + 1),
            State::StoppedHolder => (self.slots(), 0),
            State::StoppedWaiter => (1, self.slots()),
            State::Away | State::Period | State::Pause => (0, 0),
        };
        let reaped = self.run("reap", &self.name);
        assert_eq!((reaped.code(), reaped.out), (0, format!("{ended} ended, {alive} alive\n")));
        assert_ne!(self.json("holders").0, 2);
    }

    fn check_evict(&self, mut locks: Vec<Lock>) {
        // A waiter would take over.
        locks.truncate(self.slots());
        let mut targets = vec![self.name.clone()];
        if self.slots() > 1 && self.state != State::Pause {
            assert_eq!(self.run("evict", &self.name).code(), 64);
            let tag = if self.url.contains("cluster") {
                format!("{{{}}}", self.name)
            } else {
                String::new()
            };
            targets = (0..2).map(|slot| format!("{}-permit-{slot}{tag}", self.name)).collect();
        }
        for target in targets {
            let evicted = self.run("evict", &target);
            assert_eq!(
                evicted.code(),
                if self.state == State::Away { 2 } else { 0 },
                "{evicted:?}"
            );
        }
        if self.state != State::Away {
            assert!(locks.iter().all(|lock| !lock.is_held()));
            if self.state != State::StoppedWaiter {
                assert!(wait_until(LONG, || self.json("holders").0 == 0
                    && self.json("list").1 == json!([])));
            }
            self.fill(self.url, "next");
        }
    }
}

fn brief(members: &Value) -> Vec<Value> {
    let one = |one: &Value| json!([one["label"], one["state"], one["away"], one["period_only"]]);
    members.as_array().into_iter().flatten().map(one).collect()
}

/// Runs a check for each kind, on a thread whose name says the cell.
fn for_all_kinds(state: State, check: impl Fn(Kind) + Sync) {
    std::thread::scope(|scope| {
        for kind in KINDS {
            let (thread, check) =
                (std::thread::Builder::new().name(format!("{kind:?}, {state:?}")), &check);
            thread.spawn_scoped(scope, move || check(kind)).unwrap();
        }
    });
}

/// Brings about any state on one server. Clients behind the network stop when it falls silent.
fn arrange(cell: &Cell, server: &Server) -> (Vec<Lock>, Network) {
    let network = Network::to(&server.tcp_url(), &[server.port()]);
    let mut locks = match cell.state {
        State::StoppedHolder | State::Away => cell.fill(&network.url, "holder"),
        State::Pause => Vec::new(),
        _ => cell.arrange(),
    };
    if cell.state == State::StoppedWaiter {
        locks.push(cell.waiter(&network.url));
    }
    network.silence_at(|_, _| true);
    if cell.state == State::Away {
        server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    }
    let paused: &[&str] = match cell.kind {
        _ if cell.state != State::Pause => &[],
        Kind::Lock | Kind::Set => &[NAME],
        Kind::Semaphore => &["job-permit-0", "job-permit-1", "job-permits-2"],
        Kind::OnePlace => &[NAME, "job-permit-0"],
        Kind::Places => &[NAME, "job-permit-0", "job-permit-1", "job-places-2"],
    };
    for name in paused {
        store_pause(server, name);
    }
    (locks, network)
}

fn check(state: State) {
    for_all_kinds(state, |kind| {
        let server = settled();
        let cell = Cell { kind, state, url: &server.url_without_fallback(), name: NAME.to_owned() };
        let mut scene = arrange(&cell, &server);
        cell.check_views();
        cell.check_reap();
        if matches!(state, State::StoppedHolder | State::StoppedWaiter) {
            drop(scene);
            scene = arrange(&cell, &server);
        }
        cell.check_evict(scene.0);
    });
}

#[test]
fn the_verbs_agree_on_a_held_name() {
    check(State::Held);
}

#[test]
fn the_verbs_agree_on_a_waiter() {
    check(State::Awaited);
}

#[test]
fn the_verbs_agree_on_a_stopped_holder() {
    check(State::StoppedHolder);
}

#[test]
fn the_verbs_agree_on_a_stopped_waiter() {
    check(State::StoppedWaiter);
}

#[test]
fn the_verbs_agree_on_a_holder_that_is_away() {
    check(State::Away);
}

#[test]
fn the_verbs_agree_on_a_period() {
    check(State::Period);
}

#[test]
fn the_verbs_agree_on_a_pause() {
    check(State::Pause);
}

#[test]
fn the_verbs_agree_in_a_cluster() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    for state in [State::Awaited, State::Period] {
        for_all_kinds(state, |kind| {
            let cell =
                Cell { kind, state, url: &cluster.url(), name: format!("{kind:?}{state:?}") };
            let locks = cell.arrange();
            cell.check_views();
            cell.check_reap();
            cell.check_evict(locks);
        });
    }
}

fn cell(kind: Kind, state: State, url: &str) -> Cell<'_> {
    Cell { kind, state, url, name: NAME.to_owned() }
}

#[test]
fn a_plain_lock_beside_a_semaphore_is_held_and_has_no_permit() {
    let server = Server::start();
    let url = server.url_without_fallback();
    let [semaphore, plain] =
        [Kind::Semaphore, Kind::Lock].map(|kind| cell(kind, State::Held, &url));
    let _locks = (semaphore.arrange(), plain.fill(&url, "plain"));
    let (shown, listed) = (&plain.json("holders").1[0], &plain.json("list").1[0]);
    let holder = [json!(["plain", "held", false, false])];
    assert!(brief(&shown["members"])[2..] == holder && shown["permits_in_use"] == 2, "{shown}");
    assert!(brief(&listed["lock_holders"]) == holder && listed["waiters"] == 0, "{listed}");
    assert_eq!(plain.json("leader").1["leader"]["label"], "plain");
}

#[test]
fn holders_names_those_who_answer_and_the_address_of_a_silent_one() {
    let server = Server::start();
    let url = server.url_without_fallback();
    let cell = cell(Kind::Lock, State::StoppedWaiter, &url);
    let _scene = arrange(&cell, &server);
    let is_waiter = |line: &String| {
        field(line, "name").starts_with(NAME) && field(line, "addr").starts_with("127")
    };
    let waiter = server.clients().into_iter().find(is_waiter).unwrap();
    let out = cell.run("holders", NAME).out;
    assert!(out.contains("holder") && out.contains(field(&waiter, "addr")), "{out}");
}

#[test]
fn the_hold_of_a_holder_that_is_away_dates_from_its_grant() {
    let server = settled();
    let (url, network) =
        (server.url_without_fallback(), Network::to(&server.tcp_url(), &[server.port()]));
    let cell = cell(Kind::Lock, State::Away, &url);
    let begun = store_pause(&server, NAME) - 3_600_000;
    server.run::<()>(&["PEXPIRE", "job-lock-hold", "2000"]);
    let holder = cell.object(&network.url, "holder");
    holder.acquire(Wait::For(LONG)).unwrap();
    network.silence_at(|_, _| true);
    let leader = &cell.json("leader").1["leader"];
    assert!(
        leader["away"] == true && leader["since_ms"].as_u64() > Some(begun + 1_000),
        "{leader}"
    );
}

#[test]
fn a_refused_run_and_the_polls_of_wait_look_at_one_kind_on_one_connection() {
    let server = Server::start();
    let url = server.url_without_fallback();
    let cell = cell(Kind::Lock, State::Held, &url);
    let _holder = cell.arrange();
    let mut admin = server.connection();
    let mut cost = |words: &str| {
        redis::cmd("CONFIG").arg("RESETSTAT").exec(&mut admin).unwrap();
        assert_eq!(cell.run(words, NAME).code(), 1);
        let stats: redis::InfoDict = redis::cmd("INFO").query(&mut admin).unwrap();
        ["keyspace_misses", "total_connections_received"].map(|key| stats.get::<u64>(key).unwrap())
    };
    assert!(cost("run -n -c true")[0] < 50);
    let (once, polling) = (cost("wait -n"), cost("wait -w 1.2"));
    // A busy machine can miss the short time of the last poll, which then connects again.
    assert!(polling[0] < once[0] + 50 && polling[1] <= 2 * once[1], "{once:?}, {polling:?}");
}

#[test]
fn wait_does_not_call_a_name_free_that_has_changed_its_kind() {
    let server = Server::start();
    let url = server.url_without_fallback();
    let plain = cell(Kind::Lock, State::Held, &url).arrange();
    let polls = || server.command_counts().get("time").copied().unwrap_or(0);
    let mut waiting = crate::portalock(&server).args(&["wait", NAME]).start();
    assert!(wait_until(LONG, || polls() >= 2));
    let place = client(&url).places(NAME, 2, LockOptions::new()).unwrap();
    place.acquire(Wait::For(LONG)).unwrap();
    drop(plain);
    let before = polls();
    assert!(wait_until(LONG, || polls() >= before + 3) && !waiting.is_over());
    drop(place);
    assert_eq!(waiting.wait().code(), 0);
}
