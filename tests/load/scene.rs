//! One run of a row: the locks come to rest, are disturbed, come to rest again, and are closed.

use std::fmt;
use std::os::unix::net::UnixStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::neighbours;
use crate::program::{Kind, Program, lock_names};
use crate::servers::{Servers, Work};
use crate::table::Row;

/// Longer than any phase takes on a busy machine.
const LONG: Duration = Duration::from_secs(60);
/// A new waiter asks more often at first. After this time it has slowed down.
const SLOWING_DOWN: Duration = Duration::from_secs(2);
/// For how long the load at rest is measured.
const WINDOW: Duration = Duration::from_secs(1);
/// The descriptors that a program may keep without locks: its pool, those to sentinels, and those
/// of any process.
pub const SPARE_DESCRIPTORS: u64 = 32;

#[derive(Clone, Copy)]
pub struct Size {
    pub locks: u64,
    pub has_neighbours: bool,
}

/// What the servers and the programs have done in some time.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub seconds: f64,
    pub work: Work,
    /// New connections, also those that have failed.
    pub connects: u64,
    pub thread_starts: u64,
}

pub struct Outcome {
    pub locks: u64,
    /// From the beginning of the disturbance until the load is at its resting level.
    pub cost: Cost,
    /// The part of its time until all holders and waiters were back.
    pub recovery: Duration,
    pub losses: u64,
    /// The most that one program has had at any time.
    pub threads: u64,
    pub lookups: u64,
    pub descriptors: u64,
    /// The keys that are left at the end. Only those of a master's age may be without an expiry.
    pub keys: u64,
    /// The size of one list of all subscribers.
    pub list_bytes: u64,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { locks, cost, losses, threads, lookups, descriptors, keys, .. } = self;
        let Cost {
            seconds,
            work: Work { commands, bytes, client_lists, .. },
            connects,
            thread_starts,
        } = cost;
        write!(
            f,
            "{locks:4} locks, {seconds:4.1} s: {commands} commands, {client_lists} lists, {} kB, {connects} connects, \
             {thread_starts} thread starts, {threads} threads, {lookups} look-ups, {descriptors} descriptors, {losses} losses, {keys} keys",
            bytes / 1_000
        )
    }
}

pub struct Scene {
    /// The program that has the locks at first, and the one that waits for them.
    pub holder: Program,
    pub standby: Program,
    pub servers: Servers,
    pub size: Size,
    subscribers: Vec<UnixStream>,
    /// The work of killed servers.
    past_work: Work,
    begun: Instant,
}

impl Scene {
    pub fn play(row: &Row, kind: Kind, size: Size) -> Outcome {
        let mut scene = Self::start(row, kind, size);
        scene.await_queues();
        sleep(SLOWING_DOWN);
        let list: String = scene.servers.master().run(&["CLIENT", "LIST", "TYPE", "pubsub"]);
        let at_rest = scene.cost_at_rest();
        let (threads, descriptors) = (scene.sum("threads"), scene.sum("descriptors"));
        let mut recovery = Duration::ZERO;
        let cost = scene.cost_of(|scene| {
            let begun = Instant::now();
            (row.disturb)(scene);
            scene.await_queues();
            recovery = begun.elapsed();
            scene.await_rest(&at_rest);
        });
        // The first callback of the standby starts a thread.
        scene.await_at_most("threads", threads + 1, |scene| scene.sum("threads"));
        scene.await_at_most("descriptors", descriptors + 16, |scene| scene.sum("descriptors"));
        let subscribers = neighbours::subscribers_at(scene.servers.master());
        assert_eq!(
            subscribers,
            scene.subscribers.len() as u64,
            "other programs have lost connections"
        );
        let losses = scene.sum("losses");
        scene.close();
        Outcome {
            locks: size.locks,
            cost,
            recovery,
            losses,
            threads: scene.most("most threads"),
            lookups: scene.most("most look-ups"),
            descriptors: scene.most("most descriptors"),
            keys: scene.keys_left(),
            list_bytes: list.len() as u64,
        }
    }

    fn start(row: &Row, kind: Kind, size: Size) -> Self {
        let mut servers = (row.servers)();
        let mut subscribers = Vec::new();
        if size.has_neighbours {
            neighbours::store_keys(servers.master(), neighbours::keys_beside(size.locks));
            servers.master().run::<()>(&["SAVE"]);
            subscribers =
                neighbours::subscribe(servers.master(), neighbours::subscribers_beside(size.locks));
        }
        let url = servers.url().replace("127.0.0.1", row.host);
        let start = || Program::start(&url, kind, size.locks, row.session);
        let mut holder = start();
        await_at_most("free locks", 0, || size.locks - holder.count("held"));
        let standby = start();
        Self {
            holder,
            standby,
            servers,
            size,
            subscribers,
            past_work: Work::default(),
            begun: Instant::now(),
        }
    }

    pub fn tell_programs(&mut self, order: &str) {
        self.sum(order);
    }

    pub fn kill_master(&mut self) {
        self.past_work = self.past_work + Work::of(self.servers.master());
        self.servers.master().kill();
    }

    pub fn replace_master(&mut self) {
        self.servers.replace_master();
        self.reconnect_neighbours();
    }

    /// The subscribers of other programs come to the new master, too.
    pub fn reconnect_neighbours(&mut self) {
        let count = std::mem::take(&mut self.subscribers).len() as u64;
        self.subscribers = neighbours::subscribe(self.servers.master(), count);
    }

    pub fn await_at_most(&mut self, what: &str, limit: u64, count: impl Fn(&mut Self) -> u64) {
        await_at_most(what, limit, || count(self));
    }

    fn sum(&mut self, name: &str) -> u64 {
        self.holder.count(name) + self.standby.count(name)
    }

    fn most(&mut self, name: &str) -> u64 {
        self.holder.count(name).max(self.standby.count(name))
    }

    fn cost_of(&mut self, action: impl FnOnce(&mut Self)) -> Cost {
        let before = self.cost_so_far();
        action(self);
        let after = self.cost_so_far();
        Cost {
            seconds: after.seconds - before.seconds,
            work: after.work - before.work,
            connects: after.connects - before.connects,
            thread_starts: after.thread_starts - before.thread_starts,
        }
    }

    /// Measures again if the window has taken too long. The machine has then kept the test from
    /// running, and the load would seem so low that no later window could match it.
    fn cost_at_rest(&mut self) -> Cost {
        let end = Instant::now() + 5 * WINDOW;
        loop {
            let cost = self.cost_of(|_| sleep(WINDOW));
            if cost.seconds < 1.2 * WINDOW.as_secs_f64() || Instant::now() >= end {
                return cost;
            }
        }
    }

    fn cost_so_far(&mut self) -> Cost {
        Cost {
            work: self.past_work + self.servers.work(),
            seconds: self.begun.elapsed().as_secs_f64(),
            connects: self.sum("connects"),
            thread_starts: self.sum("thread starts"),
        }
    }

    /// Waits until each lock has one holder, and each acquire is on its lock channel.
    fn await_queues(&mut self) {
        let locks = self.size.locks;
        let names: Vec<_> = lock_names(locks).collect();
        self.await_at_most("missing or surplus holders and members", 0, |scene| {
            assert_eq!(scene.sum("failed"), 0, "acquires without a timeout have given up");
            let (held, waiting) = (scene.sum("held"), scene.sum("waiting"));
            held.abs_diff(locks) + scene.servers.members(&names).abs_diff(held + waiting)
        });
    }

    fn await_rest(&mut self, before: &Cost) {
        let (end, locks) = (Instant::now() + LONG, self.size.locks as f64);
        loop {
            let now = self.cost_of(|_| sleep(WINDOW));
            // On a busy machine the first window may have had less than the usual load of a lock.
            let is_level = |count: fn(&Work) -> u64, usual: f64| {
                let rate = |cost: &Cost| count(&cost.work) as f64 / cost.seconds;
                rate(&now) <= 1.5 * rate(before).max(usual)
            };
            let is_level = is_level(|work| work.commands, 7.0 * locks + 40.0)
                && is_level(|work| work.bytes, 700.0 * locks + 25e3);
            if is_level && now.connects + now.thread_starts == 0 {
                return;
            }
            assert!(Instant::now() < end, "the load stays at {now:?}, and was {before:?}");
        }
    }

    fn close(&mut self) {
        self.standby.close_locks();
        self.holder.close_locks();
        let names: Vec<_> = lock_names(self.size.locks).collect();
        self.await_at_most("members of closed locks", 0, |scene| scene.servers.members(&names));
        self.await_at_most("descriptors without locks", SPARE_DESCRIPTORS, |scene| {
            scene.most("descriptors")
        });
    }

    fn keys_left(&mut self) -> u64 {
        let (mut own, mut foreign) = (0, 0);
        for master in self.servers.masters() {
            let mut connection = master.connection();
            for key in master.run::<Vec<String>>(&["KEYS", "*"]) {
                if key.starts_with(neighbours::PREFIX) {
                    foreign += 1;
                    continue;
                }
                let life: i64 = redis::cmd("PTTL").arg(&key).query(&mut connection).unwrap();
                assert!(life != -1 || key.contains("portalock-master"), "{key} never expires");
                own += 1;
            }
        }
        if self.size.has_neighbours {
            assert_eq!(
                foreign,
                neighbours::keys_beside(self.size.locks),
                "other programs have lost keys"
            );
        }
        own
    }
}

/// It asks seldom, because its questions count as work of the servers.
fn await_at_most(what: &str, limit: u64, mut count: impl FnMut() -> u64) {
    let end = Instant::now() + LONG;
    loop {
        let count = count();
        if count <= limit {
            return;
        }
        assert!(Instant::now() < end, "there are still {count} {what}, and {limit} are allowed");
        sleep(Duration::from_millis(250));
    }
}
