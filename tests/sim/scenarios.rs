//! The kinds of runs. Random failures seldom come near the limits of a session timeout, so most
//! scenarios aim at one of them.

use portalock::Wait;
use portalock::protocol::HoldTimeouts;

use crate::agenda::{MS, Moment, SECOND, micros, span};
use crate::dice::Dice;
use crate::faults::Fault::{Block, Crawl, Partition, Pause, Stall, Vanish};
use crate::setup::{Expected, Role, Setup, WAKE};

/// Seeds that differ by this have the same scenario.
pub const PERIOD: u64 = 20;

/// By this time the first actor of [`one_holder`] has the lock.
pub const HELD: Moment = 300 * MS;
const FOR_GOOD: Moment = 600 * SECOND;

/// Returns the scenario of a seed.
pub fn of(seed: u64) -> fn(&mut Dice) -> Setup {
    match seed % PERIOD {
        0 | 1 => mixed_terms,
        2 | 3 => bad_network,
        4 => slow_then_silent,
        5 => short_pauses,
        6 => long_pause_alone,
        7 => dead_host,
        8 => dead_host_and_short_acquires,
        9 => dead_host_and_passing_readers,
        10 => dead_host_and_a_crowd,
        18 => hasty_waiters,
        _ => Setup::draw,
    }
}

pub fn session(timeout: Moment, grace: Moment) -> HoldTimeouts {
    HoldTimeouts::session(span(timeout), span(grace))
}

/// Any failure, and most locks have one of two session timeouts.
fn mixed_terms(dice: &mut Dice) -> Setup {
    let mut setup = Setup::draw(dice);
    setup.drifts = true;
    setup.delays_kills = dice.one_in(2);
    setup.is_resp2 = setup.slowest() <= 5 * MS && dice.one_in(2);
    setup.shares.fill_with(|| dice.one_in(2));
    // A healthy network must be able to meet every deadline.
    let least = 8 * setup.slowest_step() + 100 * MS;
    let timeouts = [(); 2]
        .map(|()| session(least + dice.skewed(0, SECOND), dice.pick(&[0, 50 * MS, 500 * MS])));
    for role in &mut setup.actors {
        role.session = (setup.is_resp2 || !dice.one_in(6)).then(|| dice.pick(&timeouts));
    }
    setup
}

/// Long holds of two locks, and only failures that the promise covers.
pub fn bad_network(dice: &mut Dice) -> Setup {
    let mut setup = mixed_terms(dice);
    setup.actors.truncate(6);
    for role in &mut setup.actors {
        role.lock = dice.index(2);
        role.section = (MS, dice.pick(&[100 * MS, 3 * SECOND]));
    }
    Setup {
        locks: 2,
        unavailable: vec![setup.unavailable[0]; 2],
        faults: vec![Pause, Partition, Block, Block, Crawl, dice.pick(&[Stall, Pause])],
        fault_every: dice.pick(&[100 * MS, 400 * MS]),
        longest_fault: 3 * SECOND,
        slowest_crawl: 600 * MS,
        ..setup
    }
}

/// The first actor holds until the end. The waiters have their own hosts, and shorter times.
fn one_holder(dice: &mut Dice, timeouts: HoldTimeouts, waiters: u64, end: Moment) -> Setup {
    let holder = Role {
        host: 0,
        lock: 0,
        reads: dice.pick(&[0, 0, 8]),
        waits: [Wait::Once; 2],
        section: (end, end),
        think: (MS, MS),
        starts: 0,
        session: Some(timeouts),
        health_every: 0,
        fencing: dice.one_in(3),
        cancels: 0,
        pace: None,
    };
    let hosts = 1 + waiters as usize;
    let waiter = |host| Role {
        host,
        reads: dice.pick(&[0, 8 - holder.reads]),
        waits: [Wait::Forever; 2],
        section: (MS, 10 * MS),
        think: (MS, 1_500 * MS),
        starts: HELD,
        session: Some(dice.pick(&[timeouts, session(300 * MS, 0)])),
        ..holder
    };
    Setup {
        hosts,
        locks: 1,
        actors: std::iter::once(holder.clone()).chain((1..hosts).map(waiter)).collect(),
        latency: dice.pick(&[(20, 200), (100, 2 * MS)]),
        spike: None,
        unavailable: vec![SECOND],
        skew: 0,
        faults: Vec::new(),
        faults_until: 0,
        acquires_until: end,
        drifts: true,
        is_resp2: dice.one_in(3),
        channel_waiters: 2,
        shares: (0..hosts).map(|_| dice.one_in(2)).collect(),
        ..Setup::draw(dice)
    }
}

/// Waiters leave between two commands of another one, and the answers of the holder come last.
fn hasty_waiters(dice: &mut Dice) -> Setup {
    let mut setup = one_holder(dice, session(4 * SECOND, 0), 5, 1_500 * MS);
    for role in &mut setup.actors[1..] {
        role.waits = [30 * MS, 100 * MS].map(|time| Wait::For(span(time)));
        role.reads = 0;
        role.think = (0, 20 * MS);
        role.session = None;
    }
    let planned = vec![(HELD, Crawl, FOR_GOOD)];
    Setup { latency: (100, 20 * MS), channel_waiters: 8, is_resp2: false, planned, ..setup }
}

/// Answers and pings are still on their way when the silence begins. Drift shows with long times.
fn slow_then_silent(dice: &mut Dice) -> Setup {
    let timeout = dice.pick(&[SECOND, 2 * SECOND, 2 * SECOND, 20 * SECOND]);
    let (timeouts, at) = (session(timeout, 200 * MS), dice.between(SECOND, 3 * SECOND));
    let slow = (at - dice.below(at - HELD), Crawl, 3 * SECOND);
    Setup {
        unavailable: vec![300 * MS],
        slowest_crawl: dice.pick(&[5 * MS, SECOND, SECOND]),
        planned: vec![slow, (at, Block, timeout + SECOND)],
        ..one_holder(dice, timeouts, 1, at + timeout + SECOND)
    }
}

/// Two pauses of three quarters of the timeout, less the time to answer pings and to check. A note
/// from the first one would be old at the second.
pub fn short_pauses(dice: &mut Dice) -> Setup {
    let (timeout, waiters) = (dice.pick(&[SECOND, 4 * SECOND]), dice.below(4));
    let starts = [HELD, HELD + 2 * timeout].map(|at| at + dice.below(timeout));
    let mut setup = one_holder(dice, session(timeout, 500 * MS), waiters, starts[1] + timeout);
    // A socket that takes no bytes can cost 20 ms.
    let recovery = 4 * (setup.slowest_step() + WAKE) + 40 * MS;
    let pause = timeout * 3 / 4 * 99 / 100 - recovery;
    setup.planned =
        starts.map(|at| (at, dice.pick(&[Pause, Partition, Block, Stall]), pause)).into();
    Setup { expected: Expected::NoLoss, ..setup }
}

/// The holder stands still for longer than its times, and nobody wants the lock.
fn long_pause_alone(dice: &mut Dice) -> Setup {
    let (at, pause) = (dice.between(HELD, 2 * SECOND), dice.between(5 * SECOND, 20 * SECOND));
    let setup = one_holder(dice, session(4 * SECOND, 500 * MS), 0, at + pause + 5 * SECOND);
    Setup { planned: vec![(at, Pause, pause)], expected: Expected::NoLoss, ..setup }
}

/// The holder falls silent at `at`, and is passed at most `more` after the time that it announces.
pub fn silent_holder(
    dice: &mut Dice,
    timeouts: HoldTimeouts,
    waiters: u64,
    at: Moment,
    more: Moment,
) -> Setup {
    let by = at + micros(timeouts.reap_after()) + more;
    let fault = dice.pick(&[Vanish, Partition, Block]);
    let setup = one_holder(dice, timeouts, waiters, by);
    // If only one of its two sockets is silent, the holder may answer one more ping.
    let by = if setup.is_resp2 && fault == Block { by + setup.unavailable[0] } else { by };
    Setup {
        planned: vec![(at, fault, FOR_GOOD)],
        expected: Expected::PassedBy(by),
        acquires_until: by,
        ..setup
    }
}

/// With the default options, the next grant comes within 6 s.
fn dead_host(dice: &mut Dice) -> Setup {
    let (waiters, at) = (dice.between(1, 4), dice.between(SECOND, 4 * SECOND));
    silent_holder(dice, session(4 * SECOND, 500 * MS), waiters, at, 1_500 * MS)
}

/// No acquire lasts as long as the holder may be silent.
fn dead_host_and_short_acquires(dice: &mut Dice) -> Setup {
    let waiters = dice.between(1, 2);
    let mut setup = silent_holder(dice, session(2 * SECOND, 500 * MS), waiters, HELD, 4 * SECOND);
    for role in &mut setup.actors[1..] {
        role.waits = [Wait::For(span(dice.between(250 * MS, SECOND))); 2];
        role.think = (100 * MS, 500 * MS);
    }
    setup
}

/// Short acquires overlap. Each comes to the lock channel only when the one before it gives up.
fn dead_host_and_a_crowd(dice: &mut Dice) -> Setup {
    let (waiters, hosts) = (dice.between(3, 16), dice.between(1, 3) as usize);
    let mut setup = silent_holder(dice, session(SECOND, 500 * MS), waiters, HELD, 3 * SECOND);
    let timeout = dice.pick(&[30 * MS, 100 * MS, 300 * MS]);
    for (n, role) in (0..).zip(&mut setup.actors[1..]) {
        role.host = 1 + dice.index(hosts);
        role.starts = HELD + n * timeout / waiters;
        role.reads = 0;
        role.think = (0, MS);
        role.waits = [Wait::For(span(timeout)); 2];
        role.session = Some(session(SECOND, 0));
    }
    Setup { step: 250 * MS, ..setup }
}

/// Healthy shared connections come and go during a reap scan. Readers do not hear each other.
fn dead_host_and_passing_readers(dice: &mut Dice) -> Setup {
    let mut setup = silent_holder(dice, session(400 * MS, 0), 6, HELD, SECOND);
    setup.actors[0].reads = 0;
    setup.actors[1].reads = 8;
    setup.actors[1].think = (100 * MS, 200 * MS);
    for role in &mut setup.actors[2..] {
        role.reads = 8;
        role.waits = [5 * MS, 15 * MS].map(|time| Wait::For(span(time)));
        role.think = (5 * MS, 60 * MS);
        role.session = Some(session(200 * MS, 0));
    }
    Setup { latency: (MS, 3 * MS), unavailable: vec![200 * MS], shares: vec![true; 7], ..setup }
}
