//! Proves that processes in C, C++, Go, Ruby and Rust, and portalocker 4.4.2, share one lock. They
//! run against one redis-server that the test starts.
//!
//! Each worker runs critical sections that show any overlap. It creates a folder that only one
//! process can create, writes to a journal when it enters and leaves, and in between increments a
//! number in a file. Two at the same time would lose an update. Its arguments are the same in every
//! language:
//!
//!   URL NAME FOLDER LABEL SECTIONS INSIDE_MS PAUSE_MS
//!
//! A worker prints `ready`, begins when it reads a line, and exits with a status other than 0 after
//! any fault.
//!
//! * [`crew`]: starts the workers.
//! * [`worker`]: the worker in Rust. The others are in worker.* and go/.
//! * [`check`]: checks the journal.
//!
//! Variables:
//!
//! * `PORTALOCK_PEERS`: the folder in which portalocker is installed (`./dev test` does that).
//! * `PORTALOCK_SERVER`: another server program.
//! * `PORTALOCK_SEED`: repeats the random times of an earlier run.
//! * `PORTALOCK_BEFORE`: the shared library of an earlier version (`./dev package test` sets it).

#[path = "../support/mod.rs"]
mod support;

mod check;
mod crew;
mod worker;

use std::time::Duration;

use check::Expected;
use crew::Language::{self, Before, C, Portalocker};
use crew::{OURS, Site, Task};
use support::dice::Dice;
use support::wait_until;
use support::worker::Worker;

/// The entry point of the worker in Rust.
#[test]
#[ignore = "other tests start it"]
fn worker_entry() {
    worker::serve();
}

/// The limit for everything, on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// Workers with their labels, and what should happen to them.
#[derive(Default)]
struct Crew {
    workers: Vec<(String, Worker)>,
    expected: Vec<(String, Expected)>,
}

impl Crew {
    fn add(&mut self, site: &Site, language: Language, name: &str, task: Task, expected: Expected) {
        let label = format!("{language:?}-{name}");
        self.workers.push((label.clone(), site.start_worker(language, &label, task)));
        self.expected.push((label, expected));
    }

    fn begin(&mut self) {
        for (_, worker) in &mut self.workers {
            worker.tell("begin");
        }
    }

    /// Waits until the remaining workers have ended, and checks their exit status.
    fn await_success(&mut self) {
        for (label, worker) in &mut self.workers {
            let status = worker.status(LIMIT);
            assert!(status.is_some_and(|status| status.success()), "{label}: {status:?}");
        }
    }
}

/// portalocker polls, and gets the lock only in a moment without a portalock member. The pauses of
/// our workers leave such moments. The two portalockers contend with each other when the others
/// have ended.
const OUR_TASK: Task = Task { sections: 36, inside: 2, pause: 25 };
const THEIR_TASK: Task = Task { sections: 12, inside: 2, pause: 5 };

#[test]
fn processes_in_all_languages_share_one_lock() {
    let site = Site::open();
    let mut crew = Crew::default();
    for language in OURS {
        crew.add(&site, language, "1", OUR_TASK, Expected::Serves(OUR_TASK.sections));
    }
    for name in ["1", "2"] {
        crew.add(&site, Portalocker, name, THEIR_TASK, Expected::Serves(THEIR_TASK.sections));
    }
    crew.begin();
    crew.await_success();
    let summary = site.check(&crew.expected);
    println!("{summary:?}");
    assert!(summary.sections >= 200);
    assert!(summary.contended * 2 > summary.sections, "too few sections with waiters: {summary:?}");
}

/// Enough workers for a line, whose rules the earlier version does not know.
/// `docs/compatibility.md` promises this.
#[test]
#[ignore = "./dev package test builds the earlier version"]
fn two_versions_share_one_lock() {
    let site = Site::open();
    let mut crew = Crew::default();
    for number in 0..16 {
        let language = [C, Before][number % 2];
        let expected = Expected::Serves(OUR_TASK.sections);
        crew.add(&site, language, &number.to_string(), OUR_TASK, expected);
    }
    crew.add(&site, Before, "victim", VICTIMS_TASK, Expected::IsKilled);
    crew.add(&site, C, "victim", VICTIMS_TASK, Expected::IsKilled);
    crew.begin();
    let mut dice = Dice::new();
    for _ in 0..2 {
        let (label, mut victim) = crew.workers.pop().unwrap();
        kill_inside(&site, &label, &mut victim, &mut dice);
    }
    crew.await_success();
    let summary = site.check(&crew.expected);
    println!("{summary:?}");
    assert!(summary.contended * 2 > summary.sections, "too few sections with waiters: {summary:?}");
    assert!(summary.after_deaths > 0, "no section after the last death: {summary:?}");
}

/// These sections are long enough to kill the worker in one, and do not end.
const VICTIMS_TASK: Task = Task { sections: 1_000_000, inside: 30, pause: 5 };
const SURVIVORS_TASK: Task = Task { sections: 30, inside: 2, pause: 5 };

#[test]
fn a_killed_holder_in_any_language_is_replaced() {
    let site = Site::open();
    let mut crew = Crew::default();
    for language in OURS {
        crew.add(&site, language, "victim", VICTIMS_TASK, Expected::IsKilled);
    }
    for language in OURS {
        crew.add(&site, language, "1", SURVIVORS_TASK, Expected::Serves(SURVIVORS_TASK.sections));
    }
    crew.add(&site, Portalocker, "1", THEIR_TASK, Expected::Serves(THEIR_TASK.sections));
    crew.begin();
    let mut dice = Dice::new();
    for left in (1..=OURS.len()).rev() {
        let (label, mut victim) = crew.workers.remove(dice.index(left));
        // Paces the kills.
        std::thread::sleep(Duration::from_millis(dice.below(200)));
        kill_inside(&site, &label, &mut victim, &mut dice);
    }
    crew.await_success();
    let summary = site.check(&crew.expected);
    println!("{summary:?}");
    assert!(summary.after_deaths > 0, "no section after the last death: {summary:?}");
}

/// Kills a worker in its section. Stops it first: the journal has to note the death, and the folder
/// has to go, before the lock can be free.
fn kill_inside(site: &Site, label: &str, victim: &mut Worker, dice: &mut Dice) {
    let is_inside = || check::is_inside(&site.read(), label);
    loop {
        assert!(wait_until(LIMIT, is_inside), "{label} does not get the lock");
        let inside = VICTIMS_TASK.inside * 1_000;
        // The stop meets any moment of the section.
        std::thread::sleep(Duration::from_micros(dice.below(inside)));
        victim.stop();
        if is_inside() {
            break;
        }
        victim.cont();
    }
    site.note_death(label);
    victim.kill();
}
