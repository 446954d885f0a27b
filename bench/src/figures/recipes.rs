//! Semaphores, watchers of a leader, and the list of all locks.
use std::sync::mpsc::channel;
use std::thread::sleep;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};

use super::{Bench, SAMPLES_OF_MEDIAN, quantile, side_by_side, time};
use crate::process::Server;
use crate::work::now;

const LONG: Duration = Duration::from_secs(60);

fn client(url: &str) -> Client {
    Client::new(url, ClientOptions::new()).unwrap()
}

fn permit(url: &str, name: &str, permits: u32) -> Lock {
    client(url).semaphore(name, permits, LockOptions::new()).unwrap()
}

fn connections_so_far(server: &Server) -> u64 {
    let info: redis::InfoDict =
        redis::cmd("INFO").arg("stats").query(&mut server.connection()).unwrap();
    info.get("total_connections_received").unwrap()
}

impl Bench {
    fn figure(&mut self, row: &str, value: String) {
        self.report.cell(row, "result", value);
    }

    fn detail(&mut self, row: &str, value: String) {
        self.figure(row, value);
        self.report.details(&[row]);
    }

    /// Measures the last free permit, over a slow network.
    pub fn free_permit(&mut self) {
        self.report.table("work");
        let delay = Duration::from_millis(40);
        let others: Vec<_> = (0..7).map(|_| permit(&self.server.url, "far", 8)).collect();
        for other in &others {
            other.acquire(Wait::Forever).unwrap();
        }
        let far = permit(&self.server.distant_url(delay), "far", 8);
        let acquire = |_| {
            let begin = now();
            far.acquire(Wait::Forever).unwrap();
            let span = now() - begin;
            far.release_wait(LONG).unwrap();
            span
        };
        let mut spans: Vec<_> = (0..self.pick(SAMPLES_OF_MEDIAN, 3)).map(acquire).collect();
        let trips = quantile(&mut spans, 0.5) as u128 / delay.as_nanos();
        self.figure("round trips for the last free permit of 8", trips.to_string());
        self.report.target("a free permit takes at most 2 round trips", trips <= 2);
    }

    pub fn busy_permits(&mut self) {
        const PERMITS: u32 = 8;
        let (clients, seconds) = self.pick((200, 10), (20, 1));
        let before = connections_so_far(&self.server);
        let from = Instant::now() + Duration::from_secs(1);
        let until = from + Duration::from_secs(seconds);
        let held = side_by_side(0..clients, |_| {
            let (permit, mut held) = (permit(&self.server.url, "busy", PERMITS), Duration::ZERO);
            while Instant::now() < until {
                let _hold = permit.hold(Wait::For(LONG)).unwrap();
                let begun = Instant::now();
                sleep(Duration::from_millis(20));
                held += Instant::now().min(until).saturating_duration_since(begun.max(from));
            }
            held
        });
        // One of them is that of the question.
        let opened = connections_so_far(&self.server) - before - 1;
        let used = held.iter().sum::<Duration>().div_duration_f64((until - from) * PERMITS) * 100.0;
        self.figure(
            &format!("how busy 8 permits are if {clients} clients each want one for 20 ms"),
            format!("{used:.1} %"),
        );
        self.detail("connections that these clients open", opened.to_string());
        self.report.target("8 busy permits are in use 90 % of the time", used >= 90.0);
        self.report.target(
            "at most a connection for each client and each permit",
            opened <= clients + u64::from(PERMITS),
        );
    }

    pub fn watchers(&mut self) {
        let (count, changes) = self.pick((1000, 10), (20, 1));
        let own = client(&self.server.url);
        let lead = || own.lock("leader", LockOptions::new()).unwrap();
        let mut leader = lead();
        leader.acquire(Wait::Forever).unwrap();
        let watches: Vec<_> = (0..count).map(|_| own.watch_leader("leader").unwrap()).collect();
        let mut slowest = Duration::ZERO;
        for change in 0..=changes {
            let begun = Instant::now();
            if change > 0 {
                leader.release().unwrap();
                leader = lead();
                leader.acquire(Wait::Forever).unwrap();
            }
            for watch in &watches {
                while watch.next(Some(LONG)).unwrap().map(|one| one.id) != leader.holder_id() {}
            }
            slowest = slowest.max(if change > 0 { begun.elapsed() } else { Duration::ZERO });
            sleep(Duration::from_millis(37 * change));
        }
        let published = || self.server.command_counts()["publish"];
        let (before, seconds) = (published(), self.pick(5, 1));
        sleep(Duration::from_secs(seconds));
        let rate = (published() - before) / seconds;
        self.figure(
            &format!("longest time until {count} watchers know a new leader"),
            time(slowest.as_nanos() as f64),
        );
        self.detail("messages that they and the leader publish", format!("{rate} /s"));
        self.report.target("all watchers learn of a change within a second", slowest.as_secs() < 1);
        self.report.target("watchers cost no term", own.stats().unwrap().losses == 0);
    }

    pub fn list(&mut self) {
        let (count, (granted, grants)) = (self.pick(10_000, 200), channel());
        let sharing =
            || Client::new(&self.server.url, ClientOptions::new().shared_connection(true).clone());
        let clients: Vec<_> = (0..10).map(|_| sharing().unwrap()).collect();
        let hold = |number: usize| {
            let lock =
                clients[number % 10].lock(&format!("listed-{number}"), LockOptions::new()).unwrap();
            let granted = granted.clone();
            let done = Box::new(move |outcome: &portalock::Result<()>| {
                drop(granted.send(outcome.clone()))
            });
            lock.start_acquire(None, Wait::Forever, Some(done)).unwrap();
            lock
        };
        let _locks: Vec<_> = (0..count).map(hold).collect();
        for grant in grants.iter().take(count) {
            grant.unwrap();
        }
        let begun = Instant::now();
        let listed = client(&self.server.url).list("listed-*", LONG).unwrap();
        let took = begun.elapsed();
        assert_eq!(listed.iter().filter(|lock| lock.holders.len() == 1).count(), count);
        self.figure(&format!("listing {count} locks"), time(took.as_nanos() as f64));
        self.report.target("10,000 locks are listed within 5 s", took.as_secs() < 5);
    }
}
