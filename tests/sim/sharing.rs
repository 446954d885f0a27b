//! Many locks on one connection. The traffic of one lock, or a command that is refused to it, must
//! not cost another lock its hold.
//!
//! `PORTALOCK_SIM_SEED` prints the trace of one seed, and `PORTALOCK_SIM_SHARING` sets the number
//! of seeds.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, Moment, SECOND, span};
use crate::dice::Dice;
use crate::faults::{ALL_FAULTS, Fault};
use crate::network::Buffers;
use crate::order::CommandOrder;
use crate::runs::setting;
use crate::scenarios::session;
use crate::setup::{Role, Setup};
use crate::trace::repeated_seed;
use crate::world::World;

const FOR_GOOD: Moment = 600 * SECOND;
/// The hosts of [`standbys`]. Planned failures strike the first one.
const ACTIVE: usize = 0;
const STANDBY: usize = 1;

/// What a run has measured, or what is wrong with it.
type Verdict = Result<String, String>;

#[derive(Clone, Copy)]
struct Trial {
    seed: u64,
    mutant: Option<Mutant>,
}

impl Trial {
    fn start(self, scenario: impl FnOnce(&mut Dice) -> Setup) -> World {
        let mut dice = Dice::with_seed(self.seed);
        let mut world = World::new(Setup { mutant: self.mutant, ..scenario(&mut dice) }, dice);
        if repeated_seed().is_some() {
            world = world.traced(|line| println!("{line}"));
        }
        world.start();
        world
    }
}

/// The way between the standby's host and the server, and how long the names on it are.
#[derive(Clone, Copy)]
struct Path {
    is_resp2: bool,
    round_trip: Moment,
    bits_a_second: Option<u64>,
    name_padding: usize,
}

const RESP3: Path =
    Path { is_resp2: false, round_trip: 10 * MS, bits_a_second: None, name_padding: 0 };
const RESP2: Path = Path { is_resp2: true, ..RESP3 };
const DISTANT_RESP2: Path = Path { round_trip: 200 * MS, ..RESP2 };
const NARROW: Path = Path { bits_a_second: Some(2_000_000), ..RESP3 };
/// Here one poll for each of 300 locks takes longer than a session.
const OVERLOADED: Path = Path { name_padding: 1_000, ..NARROW };

/// A writer with the default options that never releases.
fn keeper(host: usize, lock: usize, starts: Moment) -> Role {
    Role {
        host,
        lock,
        reads: 0,
        waits: [Wait::Forever; 2],
        section: (FOR_GOOD, FOR_GOOD),
        think: (0, 20 * MS),
        starts,
        session: Some(session(4 * SECOND, 500 * MS)),
        health_every: 0,
        fencing: false,
        cancels: 0,
        pace: None,
    }
}

/// Three hosts with shared connections, and no failure.
fn shared(dice: &mut Dice, actors: Vec<Role>) -> Setup {
    let locks = actors.iter().map(|role| role.lock + 1).max().unwrap_or(0);
    Setup {
        hosts: 3,
        locks,
        actors,
        spike: None,
        buffers: Buffers::REAL,
        answer_timeout: 5 * SECOND,
        unavailable: vec![SECOND; locks],
        skew: 0,
        faults: Vec::new(),
        faults_until: 0,
        acquires_until: FOR_GOOD,
        channel_waiters: 3,
        shares: vec![true; 3],
        ..Setup::draw(dice)
    }
}

/// By this time the first holders of [`standbys`] have their locks, and the waiters begin.
const WAITS_BEGIN: Moment = 5 * SECOND;

/// One host holds `count` locks, and another waits for them all. The latter holds one more lock,
/// for which the third host waits.
fn standbys(dice: &mut Dice, count: usize, path: Path) -> Setup {
    let mut actors = vec![keeper(STANDBY, 0, 0), keeper(2, 0, WAITS_BEGIN)];
    for lock in 1..=count {
        actors.extend([keeper(ACTIVE, lock, 0), keeper(STANDBY, lock, WAITS_BEGIN)]);
    }
    Setup {
        is_resp2: path.is_resp2,
        name_padding: path.name_padding,
        latency: (path.round_trip / 2, path.round_trip / 2),
        bandwidth: path.bits_a_second.map(|limit| (STANDBY, limit)).into_iter().collect(),
        ..shared(dice, actors)
    }
}

/// Runs until a time, or until `is_done`. Fails at the first violation.
fn advance(
    world: &mut World,
    until: Moment,
    is_done: impl Fn(&World) -> bool,
) -> Result<(), String> {
    world.run_until(until, |world| world.judge.violation.is_some() || is_done(world));
    match &world.judge.violation {
        Some(what) => Err(format!("at {} ms: {what}", world.now / MS)),
        None => Ok(()),
    }
}

fn must_have_holds(world: &World, host: usize, count: usize) -> Result<(), String> {
    let held =
        world.judge.holds.values().filter(|hold| world.network[hold.conn].host == host).count();
    if held != count {
        return Err(format!("at {} ms: host {host} holds {held} locks of {count}", world.now / MS));
    }
    Ok(())
}

fn hold_and_wait(trial: Trial, count: usize, path: Path) -> Verdict {
    let mut world = trial.start(|dice| standbys(dice, count, path));
    advance(&mut world, WAITS_BEGIN + 15 * SECOND, |_| false)?;
    must_have_holds(&world, ACTIVE, count)?;
    must_have_holds(&world, STANDBY, 1)?;
    Ok(format!("{} commands", world.node.commands))
}

fn take_over(trial: Trial, count: usize, path: Path, within: Moment) -> Verdict {
    let mut world = trial.start(|dice| standbys(dice, count, path));
    let stop = WAITS_BEGIN + world.dice.between(3 * SECOND, 6 * SECOND);
    advance(&mut world, stop, |_| false)?;
    must_have_holds(&world, ACTIVE, count)?;
    world.inflict(Fault::Vanish, ACTIVE, FOR_GOOD);
    advance(&mut world, stop + within, |world| world.judge.holds.len() > count)?;
    must_have_holds(&world, STANDBY, count + 1)?;
    Ok(format!("all are granted after {} ms", (world.now - stop) / MS))
}

/// Reads and writes in turn, often without a pause between a release and the next acquire.
fn worker(dice: &mut Dice, host: usize, lock: usize) -> Role {
    let timed = Wait::For(span(dice.between(10 * MS, 400 * MS)));
    Role {
        reads: dice.pick(&[0, 4, 4, 4, 8]),
        waits: [Wait::Forever, dice.pick(&[Wait::Forever, Wait::Once, timed])],
        section: (0, dice.pick(&[10 * MS, 100 * MS, 300 * MS])),
        think: (0, dice.pick(&[0, 0, 200 * MS])),
        fencing: dice.one_in(4),
        cancels: dice.pick(&[0, 0, 3]),
        pace: None,
        ..keeper(host, lock, 0)
    }
}

/// Workers on a few locks. Two hosts also hold a lock of their own throughout. The third one does
/// not, so it is free to end its connection.
fn refusing_server(dice: &mut Dice) -> Setup {
    let bystander = |host| Role { section: (4 * SECOND, 4 * SECOND), ..keeper(host, host, 0) };
    let mut actors = vec![bystander(0), bystander(1)];
    for lock in 2..dice.between(3, 5) as usize {
        for _ in 0..dice.pick(&[1, 2, 3, 4, 7]) {
            let host = dice.index(3);
            actors.push(worker(dice, host, lock));
        }
    }
    // All refusals together are shorter than half of this, so no deadline passes for lack of health
    // checks.
    for role in &mut actors {
        role.session = Some(session(8 * SECOND, 200 * MS));
    }
    let both = [Fault::Busy, Fault::RefusedLeaves];
    Setup {
        is_resp2: dice.one_in(2),
        latency: dice.pick(&[(100, 2 * MS), (MS, 5 * MS)]),
        faults: dice.pick(&[&[Fault::Busy][..], &[Fault::RefusedLeaves], &both]).to_vec(),
        fault_every: dice.pick(&[100 * MS, 400 * MS]),
        longest_fault: dice.pick(&[30 * MS, 300 * MS, 1_400 * MS]),
        faults_until: 2_500 * MS,
        acquires_until: 4 * SECOND,
        ..shared(dice, actors)
    }
}

/// Runs until all acquires and holds have ended.
fn serve_all(world: &mut World) -> Result<(), String> {
    let end = world.setup.acquires_until;
    let is_over = |world: &World| world.judge.waits.is_empty() && world.judge.holds.is_empty();
    advance(world, end, |_| false)?;
    advance(world, end + 30 * SECOND, is_over)?;
    if !is_over(world) {
        return Err(format!("the actors {:?} are never served", world.judge.waits.keys()));
    }
    Ok(())
}

fn work_under_refusals(trial: Trial) -> Verdict {
    let mut world = trial.start(refusing_server);
    serve_all(&mut world)?;
    let settled = world.now + SECOND;
    advance(&mut world, settled, |_| false)?;
    if let Some(channel) = world.node.channels().find(|channel| channel.starts_with(b"lock-")) {
        return Err(format!("{} stays subscribed", String::from_utf8_lossy(channel)));
    }
    let (stats, leaves) = (&world.stats, world.node.refusals.leaves);
    Ok(format!("{} sections, {leaves} refused leaves, {} losses", stats.sections, stats.losses))
}

/// With names of this length, a dozen joins fill the send window.
fn long_names(dice: &mut Dice) -> Setup {
    let mut actors = Vec::new();
    for lock in 0..32 {
        for host in [0, 1, dice.index(3)] {
            actors.push(worker(dice, host, lock));
        }
    }
    Setup {
        name_padding: 1_000,
        queueing: 200 * MS,
        is_resp2: dice.one_in(3),
        latency: (10 * MS, 20 * MS),
        faults: (0..3).map(|_| dice.pick(&ALL_FAULTS)).collect(),
        fault_every: 500 * MS,
        longest_fault: dice.pick(&[SECOND, 8 * SECOND]),
        faults_until: 2 * SECOND,
        acquires_until: 3 * SECOND,
        ..shared(dice, actors)
    }
}

fn work_with_full_window(trial: Trial) -> Verdict {
    let mut world = trial.start(long_names);
    world.node.order = Some(CommandOrder::new(world.setup.is_resp2));
    serve_all(&mut world)?;
    if let Some(what) = world.node.order.and_then(|order| order.violation) {
        return Err(what);
    }
    Ok(format!("{} sections, {} bytes in flight", world.stats.sections, world.stats.most_in_flight))
}

fn must_pass(seeds: u64, scene: impl Fn(Trial) -> Verdict) {
    let all = 1..=setting("PORTALOCK_SIM_SHARING").unwrap_or(seeds);
    let mut violations = Vec::new();
    for seed in repeated_seed().map_or(all, |seed| seed..=seed) {
        match scene(Trial { seed, mutant: None }) {
            Ok(measured) => println!("seed {seed}: {measured}"),
            Err(what) => violations.push(format!("seed {seed} fails: {what}")),
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn a_hold_is_kept_beside_100_waits_with_resp2() {
    must_pass(3, |trial| hold_and_wait(trial, 100, RESP2));
}

#[test]
fn a_hold_is_kept_beside_100_waits_far_from_the_server() {
    must_pass(3, |trial| hold_and_wait(trial, 100, DISTANT_RESP2));
}

#[test]
fn a_hold_is_kept_beside_500_waits_on_a_narrow_link() {
    must_pass(2, |trial| hold_and_wait(trial, 500, NARROW));
}

#[test]
fn a_hold_is_kept_beside_1000_waits() {
    must_pass(1, |trial| hold_and_wait(trial, 1_000, RESP2));
}

#[test]
fn a_hold_is_kept_while_polls_overload_the_link() {
    must_pass(2, |trial| hold_and_wait(trial, 300, OVERLOADED));
}

#[test]
fn all_of_100_standbys_take_over_within_20_seconds_with_resp2() {
    must_pass(3, |trial| take_over(trial, 100, RESP2, 20 * SECOND));
}

#[test]
fn all_of_500_standbys_take_over_on_a_narrow_link() {
    must_pass(2, |trial| take_over(trial, 500, NARROW, 30 * SECOND));
}

#[test]
fn refused_commands_cost_no_other_hold_and_leave_no_subscription() {
    must_pass(60, work_under_refusals);
}

#[test]
fn failures_cause_no_violation_while_the_send_window_is_full() {
    must_pass(5, work_with_full_window);
}

#[cfg(feature = "mutants")]
mod known_faults {
    use super::*;

    fn must_catch(mutant: Mutant, seeds: u64, scene: impl Fn(Trial) -> Verdict) {
        let fails = |seed| Some((seed, scene(Trial { seed, mutant: Some(mutant) }).err()?));
        let caught = (1..=seeds).find_map(fails);
        let (seed, what) = caught.unwrap_or_else(|| panic!("{mutant:?} is not found"));
        println!("{mutant:?}: seed {seed}: {what}");
    }

    #[test]
    fn sending_without_a_window_is_found() {
        must_catch(Mutant::SendWithoutWindow, 2, |trial| hold_and_wait(trial, 300, OVERLOADED));
    }

    #[test]
    fn a_queue_without_priorities_is_found() {
        must_catch(Mutant::NoPriorities, 2, |trial| hold_and_wait(trial, 300, OVERLOADED));
    }

    #[test]
    fn a_pong_that_passes_commands_of_its_own_lock_is_found() {
        must_catch(Mutant::OvertakeOwnCommands, 10, work_with_full_window);
    }

    #[test]
    fn resp2_without_waves_is_found() {
        must_catch(Mutant::NoWaves, 2, |trial| take_over(trial, 100, RESP2, 20 * SECOND));
    }

    #[test]
    fn wrong_reactions_to_a_refused_leave_are_found() {
        must_catch(Mutant::IgnoreRefusedLeave, 100, work_under_refusals);
        must_catch(Mutant::CloseAtRefusedLeave, 100, work_under_refusals);
    }
}
