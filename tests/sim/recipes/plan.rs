//! What one run simulates.

use std::sync::Arc;

use portalock::ClientOptions;
use portalock::protocol::{Mode, Mutant, Names};
use portalock::simulation::Sharing;
use portalock::simulation::{self, Refusals, plan_places, plan_semaphore, plan_set};
use portalock::{LockOptions, Wait};

use crate::agenda::{MS, Moment, SECOND, span};
use crate::arrivals::Pace;
use crate::dice::Dice;
use crate::scripts::Engine;

pub const NAME: &str = "gpu";
pub const SESSION: Moment = 4 * SECOND;
pub const GRACE: Moment = 500 * MS;

/// What a thread acquires.
#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Semaphore {
        permits: u32,
        take: u32,
    },
    Places(u32),
    /// The numbers of its locks, in rising order.
    Set(Vec<u32>),
    /// A read of the lock with this number. It takes no unit.
    Read(u32),
}

#[derive(Clone, Debug)]
pub struct Role {
    pub host: usize,
    pub kind: Kind,
    pub wait: Wait,
    /// The mean time of a hold, and that between two acquires.
    pub work: Moment,
    pub think: Moment,
    pub starts: Moment,
    /// Replaces `think`.
    pub pace: Option<Pace>,
}

impl Role {
    /// A thread that wants one permit all the time.
    pub fn busy(host: usize, permits: u32, work: Moment) -> Self {
        Self {
            host,
            kind: Kind::Semaphore { permits, take: 1 },
            wait: Wait::Forever,
            work,
            think: 0,
            starts: 0,
            pace: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    Crash(usize),
    /// The connections of a process end.
    Reset(usize),
    /// The connection ends on which this thread holds the first lock of its set. The locks must
    /// have a connection each.
    ResetFirstLock(usize),
    /// A process stalls for this time.
    Stop(usize, Moment),
    StallServer(Moment),
    /// No holder finishes its work for this time.
    StallWork(Moment),
    /// The server loses the queue for offers.
    LoseQueue,
    /// The slot of all locks moves away and back, which ends all subscriptions. The notices of that
    /// are late by this time, so with RESP2 the replies on the other socket overtake them.
    MoveSlot(Moment),
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// The time of a packet of each host.
    pub distances: Vec<Moment>,
    pub roles: Vec<Role>,
    pub faults: Vec<(Moment, Fault)>,
    /// No acquire begins after this time.
    pub end: Moment,
    /// The server refuses the script for offers to so many of the first hosts. They use only the
    /// gate, as earlier releases do.
    pub without_offers: usize,
    pub is_resizable: bool,
    pub reconnects: bool,
    pub period: Moment,
    /// `hold_at_most`, or zero.
    pub time_limit: Moment,
    pub is_resp2: bool,
    /// Whether the server is the node of a cluster that has all slots.
    pub is_cluster: bool,
    /// Without it, `sharing` chooses the connection for each lock of a set.
    pub shares: bool,
    pub sharing: Sharing,
    /// Whether the server refuses the connections of scouts, as at its `maxclients`.
    pub is_full: bool,
    pub mutant: Option<Mutant>,
    pub engine: Engine,
}

impl Plan {
    /// Eight hosts with a round trip of about 10 ms, and no failure.
    pub fn calm(roles: impl IntoIterator<Item = Role>, end: Moment) -> Self {
        Self {
            seed: 1,
            distances: vec![4 * MS; 8],
            roles: roles.into_iter().collect(),
            faults: Vec::new(),
            end,
            without_offers: 0,
            is_resizable: false,
            reconnects: false,
            period: 0,
            time_limit: 0,
            is_resp2: false,
            is_cluster: false,
            shares: true,
            sharing: Sharing::of(&ClientOptions::new()),
            is_full: false,
            mutant: None,
            engine: Engine::Rust,
        }
    }

    pub fn draw(seed: u64) -> Self {
        let dice = &mut Dice::with_seed(seed);
        let (hosts, most, end) =
            (dice.between(2, 6) as usize, dice.pick(&[1, 2, 3, 5, 8]), 3 * SECOND);
        let (differs, takes, work) =
            (dice.one_in(4), dice.one_in(3), dice.pick(&[20 * MS, 200 * MS, 600 * MS]));
        let role = |dice: &mut Dice| {
            let permits = if differs { most + dice.below(2) as u32 } else { most };
            let take =
                if takes && dice.one_in(3) { dice.between(1, permits.into()) as u32 } else { 1 };
            let kind = match seed % 6 {
                0 => Kind::Places(permits),
                1 => {
                    Kind::Set((0..6).filter(|_| dice.one_in(3)).chain([6 + permits % 2]).collect())
                }
                _ => Kind::Semaphore { permits, take },
            };
            let wait =
                dice.pick(&[Wait::Forever, Wait::Forever, Wait::Once, Wait::For(span(400 * MS))]);
            Role {
                host: dice.index(hosts),
                kind,
                wait,
                work,
                think: dice.pick(&[50 * MS, 500 * MS]),
                starts: 0,
                pace: None,
            }
        };
        let fault = |dice: &mut Dice| {
            let (host, time) = (dice.index(hosts), dice.pick(&[300 * MS, 2 * SECOND, 7 * SECOND]));
            let all = [
                Fault::Crash(host),
                Fault::Reset(host),
                Fault::Stop(host, time),
                Fault::StallServer(time),
                Fault::LoseQueue,
            ];
            (dice.below(end), dice.pick(&all))
        };
        Self {
            seed,
            distances: (0..hosts).map(|_| dice.pick(&[MS, MS, 4 * MS])).collect(),
            faults: (0..dice.pick(&[0, 0, 1, 3])).map(|_| fault(dice)).collect(),
            without_offers: dice.pick(&[0, 0, 0, 1, hosts]),
            is_resizable: differs && dice.one_in(2),
            reconnects: dice.one_in(4),
            period: dice.pick(&[0, 0, 0, 500 * MS]),
            is_resp2: dice.one_in(8),
            is_full: seed.is_multiple_of(5),
            time_limit: if seed % 7 == 3 { 550 * MS } else { 0 },
            ..Self::calm((0..dice.between(2, 14)).map(|_| role(dice)), end)
        }
    }

    /// The longest round trip. With RESP2, a pipeline takes several, and those of a process wait
    /// for each other.
    pub fn round_trip(&self) -> Moment {
        let trip = 2 * (self.distances.iter().max().unwrap() + MS);
        if self.is_resp2 { 12 * trip } else { trip }
    }

    pub fn options(&self) -> LockOptions {
        let mut options = LockOptions::new();
        options.session_timeout(span(SESSION)).unwrap().grace(span(GRACE)).unwrap();
        options.hold_at_least(span(self.period)).unwrap().linger(self.seed % 4 < 2);
        options.hold_at_most(span(self.time_limit)).unwrap().reconnect(self.reconnects);
        options
    }

    /// Makes the library's recipe for a thread.
    pub fn recipe(&self, kind: &Kind, refusals: Arc<Refusals>) -> simulation::Plan {
        let names_of = if self.is_cluster { Names::in_one_slot } else { Names::new };
        let names = names_of(NAME).unwrap();
        let lock = |number, mode| (names_of(&format!("{NAME}-{number}")).unwrap(), mode);
        let mut options = self.options();
        match kind {
            Kind::Semaphore { permits, take } => {
                options.take(*take).unwrap().resizable(self.is_resizable);
                plan_semaphore(NAME, names, *permits, options, refusals).unwrap()
            }
            Kind::Places(places) => plan_places(NAME, names, *places, options, refusals).unwrap(),
            Kind::Set(locks) => {
                plan_set(locks.iter().map(|one| lock(one, Mode::Exclusive)).collect(), options)
            }
            Kind::Read(number) => plan_set(vec![lock(number, Mode::Shared)], options),
        }
    }
}
