//! Runs of the simulator: a fixed number of seeds, a single seed, or as many seeds as time allows.

use std::env;
use std::io::Write as _;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use portalock::protocol::Mutant;
use portalock::simulation::Sharing;

use crate::agenda::SECOND;
use crate::dice::Dice;
use crate::effort::share_of;
use crate::faults::ALL_FAULTS;
use crate::scenarios;
use crate::scripts::{CacheFault, Engine};
use crate::setup::Setup;
use crate::trace::repeated_seed;
use crate::world::{Outcome, Stats, World};

const SEEDS: u64 = 1_600;
const LONG_LINES: u64 = 40;
const MISCOUNTS: u64 = 60;

pub fn world(seed: u64, mutant: Option<Mutant>) -> World {
    let mut dice = Dice::with_seed(seed);
    let mut setup = Setup { mutant, ..scenarios::of(seed)(&mut dice) };
    // Some runs stand for commands, which share no connection, and need notes in place of scouts.
    setup.has_lasting_clients = setup.shares.contains(&true) || seed / scenarios::PERIOD % 2 == 1;
    setup.is_full = seed / scenarios::PERIOD % 4 == 2;
    let mut world = World::new(setup, dice);
    world.node.engine = Engine::of_seed(seed);
    world.node.scripts.fault = CacheFault::of_seed(seed);
    world
}

pub fn run(seed: u64, mutant: Option<Mutant>) -> Outcome {
    world(seed, mutant).run()
}

pub fn setting(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} is not a number: {value}")))
}

impl Stats {
    fn add(&mut self, other: &Stats) {
        self.events += other.events;
        self.commands += other.commands;
        self.acquires += other.acquires;
        self.sections += other.sections;
        self.timeouts += other.timeouts;
        self.failures += other.failures;
        self.losses += other.losses;
        self.kills += other.kills;
        self.connections += other.connections;
        self.virtual_time += other.virtual_time;
        for (sum, more) in self.faults.iter_mut().zip(other.faults) {
            *sum += more;
        }
    }

    /// Writes to the standard error directly, because the test harness hides the output of tests
    /// that pass. The number of runs shows how much a passed test means.
    fn report(&self, seeds: u64, spent: Duration, tightest: f64) {
        let rate = seeds as f64 / spent.as_secs_f64();
        let faults: Vec<_> = ALL_FAULTS.iter().zip(self.faults).collect();
        let hours = self.virtual_time as f64 / SECOND as f64 / 3600.0;
        let line = format!(
            "sim: {seeds} seeds, {:.1} s, {rate:.0} a second; {hours:.1} h of virtual time, {} \
             events, {} commands, {} connections, {} acquires, {} sections, {} gave up, {} failed, \
             {} losses, {} reaped, waits of up to {:.0}% of their limit; faults {faults:?}\n",
            spent.as_secs_f64(),
            self.events,
            self.commands,
            self.connections,
            self.acquires,
            self.sections,
            self.timeouts,
            self.failures,
            self.losses,
            self.kills,
            tightest * 100.0,
        );
        let _ = std::io::stderr().write_all(line.as_bytes());
    }
}

/// A seed with a violation, and the text of the violation.
type Broken = (u64, String);

/// Runs seeds on all processors, starting with `first`. It stops at the first violation, or when
/// `goes_on` returns `false`.
fn run_many(
    first: u64,
    goes_on: impl Fn(u64) -> bool + Sync,
    mutant: Option<Mutant>,
) -> Result<(), Broken> {
    let begun = Instant::now();
    let (next, broken) = (AtomicU64::new(first), Mutex::new(None::<Broken>));
    let (sum, stop) = (Mutex::new((0, Stats::default(), 0.0)), AtomicBool::new(false));
    let work = || {
        while !stop.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if !goes_on(seed) {
                break;
            }
            let Outcome { violation, stats, tightest, .. } = run(seed, mutant);
            let mut sum = sum.lock().unwrap();
            sum.0 += 1;
            sum.1.add(&stats);
            sum.2 = tightest.max(sum.2);
            drop(sum);
            if let Some(what) = violation {
                stop.store(true, Ordering::Relaxed);
                let mut broken = broken.lock().unwrap();
                if broken.as_ref().is_none_or(|(other, _)| seed < *other) {
                    *broken = Some((seed, what));
                }
            }
        }
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    // The record of fingerprints knows a test by the name of its thread.
    let test = thread::current().name().unwrap_or_default().to_owned();
    thread::scope(|scope| {
        for _ in 0..threads {
            thread::Builder::new().name(test.clone()).spawn_scoped(scope, work).unwrap();
        }
    });
    let (done, sum, tightest) = sum.into_inner().unwrap();
    sum.report(done, begun.elapsed(), tightest);
    broken.into_inner().unwrap().map_or(Ok(()), Err)
}

fn must_hold(outcome: Result<(), Broken>) {
    if let Err((seed, what)) = outcome {
        panic!(
            "seed {seed}: {what}\nreplay it with: PORTALOCK_SIM_SEED={seed} cargo core --test sim \
             replay -- --nocapture"
        );
    }
}

#[test]
fn the_first_seeds_have_no_violation() {
    must_hold(run_many(1, |seed| seed <= share_of(SEEDS), None));
}

/// If all members on the lock channel are killed, waiters from the middle of the line may notice it
/// first. The others must not lose their turns. `PORTALOCK_SIM_LINES` sets the number of seeds.
#[test]
fn a_long_line_is_served_in_order() {
    for seed in 1..=setting("PORTALOCK_SIM_LINES").unwrap_or(share_of(LONG_LINES)) {
        let mut dice = Dice::with_seed(seed);
        let outcome = World::new(Setup::long_line(&mut dice), dice).run();
        assert_eq!(outcome.violation, None, "seed {seed}");
        assert!(outcome.most_overtaken <= 2, "seed {seed}: {} overtakes", outcome.most_overtaken);
    }
}

#[test]
fn a_server_that_counts_too_high_causes_no_violation() {
    for seed in 1..=share_of(MISCOUNTS) {
        let mut dice = Dice::with_seed(seed);
        let outcome = World::new(Setup::miscounting(&mut dice), dice).run();
        assert_eq!(outcome.violation, None, "seed {seed}");
    }
}

#[test]
#[ignore = "long: ./dev soak sim"]
fn soak_finds_no_violation() {
    let span = Duration::from_secs(setting("PORTALOCK_SIM_SECONDS").unwrap_or(600));
    let first = setting("PORTALOCK_SIM_FIRST").unwrap_or(SEEDS + 1);
    let begun = Instant::now();
    must_hold(run_many(first, |_| begun.elapsed() < span, None));
}

/// If `PORTALOCK_SIM_SEED` is set, the test prints the trace of that seed.
#[test]
fn a_replay_of_a_seed_has_the_same_trace() {
    let seed = repeated_seed();
    if let Some(seed) = seed {
        let outcome = world(seed, None).traced(|line| println!("{line}")).run();
        return must_hold(outcome.violation.map_or(Ok(()), |what| Err((seed, what))));
    }
    for seed in 1..=20 {
        assert!(trace_of(seed) == trace_of(seed), "seed {seed} has another trace in each run");
    }
}

fn trace_of(seed: u64) -> Vec<String> {
    let (send, lines) = std::sync::mpsc::channel();
    world(seed, None).traced(move |line| send.send(line).unwrap()).run();
    lines.try_iter().collect()
}

/// Few seeds have an overload, so they would seldom have heirs.
#[test]
fn heirs_keep_the_promises_under_all_faults() {
    let mutant = Some(Mutant::InheritWithoutOverload);
    assert_eq!(run_many(1, |seed| seed <= share_of(SEEDS / 8), mutant), Ok(()));
}

/// These processes have few threads, so they share from their second or third lock on.
#[test]
fn processes_with_both_kinds_of_connection_keep_all_promises() {
    for seed in 1..=share_of(SEEDS) {
        let mut world = world(seed, None);
        if world.setup.shares.contains(&true) {
            world.setup.sharing = Sharing { above: 1 + seed as usize % 2 };
            assert_eq!(world.run().violation, None, "seed {seed}");
        }
    }
}
