//! The properties that must hold, and the checks.

use std::collections::BTreeMap;

use portalock::protocol::{HolderId, Mode};

use crate::agenda::{MS, Moment};
use crate::faults::Fault;
use crate::setup::{ASK_AGAIN, BACKOFF, Setup, WAKE};

/// The number of members that may join the lock channel before a called waiter is there.
const NEWCOMERS: u64 = 2;

/// The longest time between two looks of a waiter in the line at the waiters ahead.
const LOOK: Moment = 3_000 * MS;

/// Clocks that differ by less than this count as equal.
const CLOCKS_AGREE: Moment = 10 * MS;

/// The time that a busy machine and a few packets may add to a limit.
pub const MARGIN: Moment = 20 * MS;

/// An acquire at its start.
#[derive(Clone, Copy)]
pub struct Begun {
    pub lock: usize,
    pub mode: Mode,
    pub begun_ms: u64,
    pub at: Moment,
}

/// An acquire that has not ended.
pub struct Wait {
    pub begun: Begun,
    pub id: HolderId,
    pub conn: usize,
    /// Whether all members that it has asked have answered. Then they know it.
    pub queued: bool,
    /// Whether it has left the lock channel since: for a foreign member, or for the line.
    pub stepped_aside: bool,
    /// Whether the protocol has granted it the lock.
    pub decided: bool,
    /// The number of acquires whose critical sections may come first.
    pub ahead: u64,
    /// When the current attempt started. Each attempt has its own place in the queue.
    pub since: Moment,
    /// The number of later attempts that were served before this one.
    pub overtaken: u64,
}

/// A lock that an actor holds, as far as it knows.
#[derive(Clone, Copy)]
pub struct Hold {
    pub lock: usize,
    pub mode: Mode,
    pub conn: usize,
}

struct Trouble {
    host: Option<usize>,
    from: Moment,
    to: Moment,
    /// Whether it excuses a lost hold, and not only a long wait.
    excuses_loss: bool,
}

pub struct Judge {
    pub violation: Option<String>,
    pub waits: BTreeMap<usize, Wait>,
    pub holds: BTreeMap<usize, Hold>,
    troubles: Vec<Trouble>,
    /// The highest fencing token so far, for each lock.
    tokens: Vec<u64>,
    /// The hosts that use each lock.
    hosts: Vec<Vec<usize>>,
    /// The longest time for a critical section and the hand-over after it, for each lock.
    turn: Vec<Moment>,
    /// The longest time for which a failure has effects after its end, for each lock.
    recovery: Vec<Moment>,
    /// Whether an actor may have to wait inside its process, where members of other processes do
    /// not know it. Each acquire before it there may be overtaken once, and so may it.
    pub in_line: Vec<bool>,
    /// The longest time until all members know an acquire.
    arrival: Moment,
    /// The largest part of its time limit that any acquire has used.
    pub tightest: f64,
    /// The most later attempts that were served before an earlier one.
    pub most_overtaken: u64,
    /// The longest time by which an attempt began before one that was served earlier.
    pub overtaken_by: Moment,
    /// The longest time for which no actor held a lock while one attempt waited.
    pub longest_idle: Moment,
    /// When the latest hold ended.
    pub freed_at: Moment,
}

impl Judge {
    pub fn new(setup: &Setup) -> Self {
        let hosts_of = |lock| {
            let roles = setup.actors.iter().filter(|role| role.lock == lock);
            roles.map(|role| role.host).collect()
        };
        // A waiter from the line is called, joins and pings.
        let hand_over = 16 * setup.slowest_step() + 16 * WAKE + ASK_AGAIN;
        Self {
            violation: None,
            waits: BTreeMap::new(),
            holds: BTreeMap::new(),
            troubles: Vec::new(),
            tokens: vec![0; setup.locks],
            hosts: (0..setup.locks).map(hosts_of).collect(),
            turn: (0..setup.locks).map(|lock| setup.longest_section(lock) + hand_over).collect(),
            recovery: (0..setup.locks).map(|lock| recovery(setup, lock)).collect(),
            in_line: setup.actors.iter().map(|role| setup.shares[role.host]).collect(),
            arrival: 24 * setup.slowest_step() + 12 * WAKE,
            tightest: 0.0,
            most_overtaken: 0,
            overtaken_by: 0,
            longest_idle: 0,
            freed_at: 0,
        }
    }

    pub fn violates(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub fn trouble_begins(&mut self, host: Option<usize>, now: Moment) {
        self.trouble(host, now, Moment::MAX / 2);
    }

    pub fn trouble_ends(&mut self, host: Option<usize>, now: Moment) {
        let open = |t: &&mut Trouble| t.host == host && t.to == Moment::MAX / 2;
        if let Some(trouble) = self.troubles.iter_mut().find(open) {
            trouble.to = now;
        }
    }

    pub fn trouble(&mut self, host: Option<usize>, from: Moment, to: Moment) {
        self.troubles.push(Trouble { host, from, to, excuses_loss: true });
    }

    /// Records a time in which the server refuses commands. That may delay acquires, but must end
    /// no hold.
    pub fn refusals(&mut self, from: Moment, to: Moment) {
        self.troubles.push(Trouble { host: None, from, to, excuses_loss: false });
    }

    /// Tells whether a host, its network and the server have had no failure since this time.
    pub fn is_healthy_since(&self, host: usize, since: Moment) -> bool {
        let mut recent = self.troubles.iter().filter(|t| t.excuses_loss && t.to >= since);
        !recent.any(|trouble| trouble.host.is_none_or(|troubled| troubled == host))
    }

    /// Returns the part of this time span in which a failure was there or still had effects.
    pub fn excused(&self, lock: usize, from: Moment, to: Moment) -> Moment {
        let concerns = |t: &&Trouble| t.host.is_none_or(|host| self.hosts[lock].contains(&host));
        let (mut sum, mut reached) = (0, from);
        for trouble in self.troubles.iter().filter(concerns) {
            let start = trouble.from.max(reached);
            let end = (trouble.to + self.recovery[lock]).min(to);
            sum += end.saturating_sub(start);
            reached = reached.max(end);
        }
        sum
    }

    pub fn begun(&mut self, actor: usize, begun: Begun) {
        let mut ahead = self.holds.values().filter(|hold| hold.lock == begun.lock).count() as u64;
        let arrival = self.arrival;
        for wait in self.waits.values_mut().filter(|wait| wait.begun.lock == begun.lock) {
            ahead += 1;
            // The clocks may decide the order only if they differ by little.
            let later = wait.begun.begun_ms.checked_sub(begun.begun_ms);
            let overtakes = later.is_some_and(|ms| ms * MS <= arrival + CLOCKS_AGREE);
            if overtakes || begun.at < wait.begun.at + arrival {
                wait.ahead += 1;
            }
        }
        let id = HolderId(0);
        let (queued, stepped_aside, decided) = (false, false, false);
        let (since, overtaken) = (begun.at, 0);
        let wait =
            Wait { begun, id, conn: 0, queued, stepped_aside, decided, ahead, since, overtaken };
        self.waits.insert(actor, wait);
    }

    pub fn attempted(&mut self, actor: usize, id: HolderId, conn: usize, now: Moment) {
        if let Some(wait) = self.waits.get_mut(&actor) {
            wait.id = id;
            wait.conn = conn;
            wait.since = now;
            wait.overtaken = 0;
            wait.queued = false;
            wait.decided = false;
            wait.stepped_aside = false;
        }
    }

    pub fn queued(&mut self, actor: usize) {
        if let Some(wait) = self.waits.get_mut(&actor) {
            wait.queued = true;
        }
    }

    /// Records that an acquire has left the lock channel for a foreign member. So it gives up its
    /// place.
    pub fn stepped_aside(&mut self, actor: usize) {
        if let Some(wait) = self.waits.get_mut(&actor) {
            wait.stepped_aside = true;
        }
    }

    /// Records that the protocol has granted the lock. Returns `false` if that was already known.
    pub fn decided(&mut self, actor: usize) -> bool {
        match self.waits.get_mut(&actor) {
            Some(wait) => !std::mem::replace(&mut wait.decided, true),
            None => false,
        }
    }

    pub fn left(&mut self, actor: usize, now: Moment) {
        if self.holds.remove(&actor).is_some() {
            self.freed_at = now;
        }
    }

    pub fn crashed(&mut self, actor: usize, now: Moment) {
        self.left(actor, now);
        self.waits.remove(&actor);
    }

    /// Ends an acquire, and checks that it has not waited too long.
    pub fn ended(&mut self, actor: usize, now: Moment) -> Option<Wait> {
        self.must_not_wait_longer(actor, now);
        // Each grant ends an acquire before it begins a hold.
        let first = self.waits.values().map(|wait| wait.since).min();
        if let Some(since) = first
            && self.holds.is_empty()
        {
            self.longest_idle = self.longest_idle.max(now - since.max(self.freed_at));
        }
        self.waits.remove(&actor)
    }

    /// Checks that no waiting acquire has waited too long.
    pub fn look(&mut self, now: Moment) {
        let waiting: Vec<usize> = self.waits.keys().copied().collect();
        for actor in waiting {
            self.must_not_wait_longer(actor, now);
        }
    }

    fn must_not_wait_longer(&mut self, actor: usize, now: Moment) {
        let Some(wait) = self.waits.get(&actor) else { return };
        let Begun { lock, at, .. } = wait.begun;
        let waited = now - at;
        // A waiter that finds room on the lock channel may be served before a few waiters that are
        // called from the line.
        let turns = if self.in_line[actor] { 2 * wait.ahead + 2 } else { wait.ahead + 1 };
        let turns = turns + NEWCOMERS;
        let least = turns * self.turn[lock] + MARGIN;
        if waited <= least {
            return;
        }
        let excused = self.excused(lock, at, now);
        let bound = least + excused;
        self.tightest = self.tightest.max(waited as f64 / bound as f64);
        if waited > bound {
            self.violates(format!(
                "actor {actor} has waited {} ms, {} ms of them because of failures, for {} \
                 acquires before it: {} ms too long",
                waited / MS,
                excused / MS,
                wait.ahead,
                (waited - bound) / MS
            ));
        }
    }

    /// Counts this grant for each attempt that started clearly earlier and still waits.
    /// `is_placed` tells whether an attempt has not lost its place.
    pub fn overtakes(&mut self, served: &Wait, is_placed: impl Fn(&Wait) -> bool) {
        let (lock, arrival) = (served.begun.lock, self.arrival);
        let first = self.waits.values().filter(|wait| wait.begun.lock == lock && is_placed(wait));
        let first = first.map(|wait| wait.since).min().unwrap_or(served.since);
        // A further attempt has the id, and so the place, of the first one.
        self.overtaken_by = self.overtaken_by.max(served.begun.at.saturating_sub(first));
        let earlier = |wait: &&mut Wait| wait.since + arrival < served.since;
        for wait in self.waits.values_mut().filter(|wait| wait.begun.lock == lock).filter(earlier) {
            wait.overtaken += 1;
            self.most_overtaken = self.most_overtaken.max(wait.overtaken);
        }
    }

    pub fn token(&mut self, actor: usize, lock: usize, token: u64) {
        let highest = self.tokens[lock];
        if token <= highest {
            self.violates(format!("actor {actor} draws token {token} after {highest}"));
        }
        self.tokens[lock] = highest.max(token);
    }
}

/// Returns how long a failure may have effects after its end. Silent members have to be found and
/// ended, and the k-th waiter waits k times as long before it looks for them.
fn recovery(setup: &Setup, lock: usize) -> Moment {
    use Fault::{Block, Crawl, Partition, Pause, Stall, Vanish};
    let unavailable = setup.allowed_silence(lock);
    let crowd = setup.actors.iter().filter(|role| role.lock == lock).count() as u64;
    let silent = [Block, Crawl, Partition, Pause, Stall, Vanish];
    let is_silent =
        !setup.planned.is_empty() || setup.faults.iter().any(|fault| silent.contains(fault));
    let found_out = if is_silent { (crowd + 3) * unavailable } else { 2 * unavailable };
    // Waiters in the line look every three seconds at least. Silent waiters among them are found
    // one after the other.
    let looks = 2 * LOOK;
    found_out + looks + BACKOFF + 12 * setup.slowest_step()
}
