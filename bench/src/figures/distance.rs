//! A busy lock whose server is far away.
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portalock::{Client, ClientOptions, LockOptions, Mode, Wait};

use super::{Bench, PING, SAMPLES_OF_MEDIAN, quantile, side_by_side, time};
use crate::faults::etcd;
use crate::postgres;
use crate::process::{Server, Worker};
use crate::work::{RECONNECT, THREE_KEYS, now, peer};

/// How the clients use portalock, and the most round trips for a hand-over.
#[derive(Clone, Copy)]
struct Usage {
    name: &'static str,
    kind: Kind,
    fencing: bool,
    reconnect: bool,
    new_objects: bool,
    shared: bool,
    most: f64,
}

/// What the clients hand over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Lock,
    /// One of [`PERMITS`]. Another client keeps the others.
    Permit,
    Set,
}

const PERMITS: u32 = 8;

const PLAIN: Usage = Usage {
    name: "portalock",
    kind: Kind::Lock,
    fencing: false,
    reconnect: false,
    new_objects: false,
    shared: false,
    most: 1.4,
};
const USAGES: [Usage; 8] = [
    PLAIN,
    Usage { name: "with a new lock object for each acquire", new_objects: true, ..PLAIN },
    Usage { name: "on shared connections", shared: true, ..PLAIN },
    Usage { name: "portalock with fencing", fencing: true, most: 2.4, ..PLAIN },
    Usage { name: RECONNECT, reconnect: true, most: 2.4, ..PLAIN },
    Usage { name: "portalock with both", fencing: true, reconnect: true, most: 3.4, ..PLAIN },
    Usage { name: "portalock, one permit of 8", kind: Kind::Permit, most: 2.4, ..PLAIN },
    Usage { name: "portalock, a set of 3 names", kind: Kind::Set, most: 2.3, ..PLAIN },
];

/// The time of each grant, and the client that got it.
type Grants = Vec<(u64, usize)>;

impl Bench {
    pub fn distance(&mut self) {
        self.report.table("round trips per hand-over");
        self.report.details(&[PING, USAGES[1].name, USAGES[2].name, "1 ms, 256 clients"]);
        self.server.settle();
        let (many, samples) = self.pick((256, 150), (20, 10));
        for (ms, clients) in
            self.pick(&[(1, 16), (1, many), (10, 16), (10, many)][..], &[(1, many)])
        {
            let url = self.server.distant_url(Duration::from_millis(*ms));
            let column = format!("{ms} ms, {clients} clients");
            let round_trip = round_trip(&url);
            // A set has a connection for each name, which would be too many for the proxy.
            for usage in USAGES.into_iter().filter(|it| it.kind == Kind::Lock || *clients < 256) {
                // All clients are in the queue before the measurement begins.
                let grants = closed_loop(&url, usage, *clients, clients / 2 + 16 + samples);
                let trips = hand_over(&grants[grants.len() - samples..]) / round_trip;
                self.report.cell(usage.name, &column, format!("{trips:.2}"));
                if *ms == 10 {
                    let words =
                        format!("at most {} round trips at 10 ms ({})", usage.most, usage.name);
                    self.report.target(&words, trips <= usage.most);
                }
            }
            if *clients == 16 {
                for (who, row) in [
                    ("SET NX", "SET NX, retried after 1 ms"),
                    (THREE_KEYS, THREE_KEYS),
                    ("python-redis-lock", "python-redis-lock"),
                ] {
                    let trips = hand_over(&processes(who, &url, *clients)) / round_trip;
                    self.report.cell(row, &column, format!("{trips:.2}"));
                }
            }
            self.report.cell(PING, &column, time(round_trip));
        }
        self.other_servers();
    }

    /// Their clients are in Python, whose own time would decide the figures at 1 ms.
    fn other_servers(&mut self) {
        let (ms, clients) = self.pick((10, 16), (1, 2));
        let (delay, column) = (Duration::from_millis(ms), format!("{ms} ms, {clients} clients"));
        let round_trip = round_trip(&self.server.distant_url(delay));
        for (who, row, server) in [
            ("etcd", "etcd", Server::of(etcd::launch_without_fsync)),
            ("PostgreSQL", "PostgreSQL's advisory lock", Server::of(postgres::launch)),
        ] {
            let trips =
                hand_over(&processes(who, &server.distant_url(delay), clients)) / round_trip;
            self.report.cell(row, &column, format!("{trips:.2}"));
            server.shut_down();
        }
    }
}

fn round_trip(url: &str) -> f64 {
    let mut ping = peer("ping", url, "");
    let one = |_| {
        let begin = now();
        ping.acquire();
        now() - begin
    };
    quantile(&mut (0..SAMPLES_OF_MEDIAN).map(one).collect::<Vec<_>>(), 0.5)
}

/// Returns the mean time from one grant to the next. Only a change of the client counts.
fn hand_over(grants: &[(u64, usize)]) -> f64 {
    let changes = grants.windows(2).filter(|pair| pair[0].1 != pair[1].1).count();
    (grants[grants.len() - 1].0 - grants[0].0) as f64 / changes as f64
}

/// Each client has a thread, releases at once and acquires again. Returns the first `count` grants.
fn closed_loop(url: &str, usage: Usage, clients: usize, count: usize) -> Grants {
    let (grants, inside) = (Mutex::new(Grants::new()), AtomicBool::new(false));
    let keeper = Client::new(url, ClientOptions::new()).unwrap();
    let keep = |_| {
        let permit = keeper.semaphore("distance-permit", PERMITS, LockOptions::new()).unwrap();
        permit.acquire(Wait::Forever).unwrap();
        permit
    };
    let _kept = (usage.kind == Kind::Permit).then(|| Vec::from_iter((1..PERMITS).map(keep)));
    side_by_side(0..clients, |number| {
        let (mut of_client, mut of_lock) = (ClientOptions::new(), LockOptions::new());
        of_client.shared_connection(usage.shared);
        of_lock.fencing(usage.fencing);
        of_lock.reconnect(usage.reconnect);
        let client = Client::new(url, of_client).unwrap();
        let names = ["distance-a", "distance-b", "distance-c"].map(|name| (name, Mode::Exclusive));
        let new = || match usage.kind {
            Kind::Lock => client.lock("distance", of_lock.clone()).unwrap(),
            Kind::Permit => client.semaphore("distance-permit", PERMITS, of_lock.clone()).unwrap(),
            Kind::Set => client.lock_set(names, of_lock.clone()).unwrap(),
        };
        let mut lock = new();
        while grants.lock().unwrap().len() < count {
            if usage.new_objects {
                lock = new();
            }
            lock.acquire(Wait::Forever).unwrap();
            assert!(!inside.swap(true, Ordering::SeqCst), "two clients hold the lock");
            grants.lock().unwrap().push((now(), number));
            inside.store(false, Ordering::SeqCst);
            lock.release().unwrap();
        }
        // The proxy drops what is under way when a connection ends.
        client
    });
    let mut grants = grants.into_inner().unwrap();
    grants.truncate(count);
    grants
}

/// Does the same with a process for each client. Returns the grants until the first one has
/// finished, without the first quarter, in which the clients connect.
fn processes(who: &str, url: &str, clients: usize) -> Grants {
    const EACH: usize = 20;
    let start = |_| Worker::start(who, "contend", url, who, EACH, 0);
    let mut workers: Vec<_> = (0..clients).map(start).collect();
    for worker in &mut workers {
        assert_eq!(worker.line(), "ready");
    }
    for worker in &mut workers {
        worker.go();
    }
    let stays: Vec<Vec<[u64; 3]>> = workers.iter_mut().map(Worker::json).collect();
    let end = stays.iter().map(|own| own[EACH - 1][0]).min().unwrap();
    let of_worker =
        |(number, own): (usize, Vec<[u64; 3]>)| own.into_iter().map(move |[at, ..]| (at, number));
    let mut grants: Grants = stays.into_iter().enumerate().flat_map(of_worker).collect();
    grants.retain(|(at, _)| *at <= end);
    grants.sort_unstable();
    grants.split_off(grants.len() / 4)
}
