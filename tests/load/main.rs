//! Proves that a disturbance of many locks does not become a storm. One process holds the locks,
//! and another one waits for each. Every row of [`table`] runs with each [`Kind`] of lock, beside
//! the clients and keys of other programs. [`verdict`] judges the counts. From 200 locks on, as in
//! `./dev soak load`, it also compares them with a tenth of the locks on empty servers.
//! [`arrivals`] has the cases in which requests keep arriving.
//!
//! * `PORTALOCK_LOAD_LOCKS` sets the number of locks.
//! * `PORTALOCK_LOAD_AT_ONCE` says how many locks the cases that run side by side may have
//!   together.
//! * `PORTALOCK_LOAD_ONLY` chooses the cases with this text in their names, such as
//!   `restart, shared`.

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod arrivals;
mod neighbours;
mod program;
mod scene;
mod servers;
mod system_calls;
mod table;
mod verdict;

use std::thread::{Builder, scope};

use program::Kind;
use scene::{Scene, Size};
use table::{ROWS, Row};

const LOCKS: u64 = 20;
/// With more locks at once, a library that is not optimised keeps two cores busy.
const AT_ONCE: u64 = 280;

struct Case {
    name: String,
    row: &'static Row,
    kind: Kind,
}

impl Case {
    /// Returns what is wrong.
    fn run(&self, locks: u64) -> Vec<String> {
        let mut sizes = vec![Size { locks, has_neighbours: true }];
        // The cost of fewer locks depends too much on chance to be compared with.
        if locks / 10 >= LOCKS {
            sizes.push(Size { locks: locks / 10, has_neighbours: false });
        }
        let outcomes: Vec<_> = scope(|scope| {
            let start = |size: Size| {
                let thread = Builder::new().name(format!("{}, {} locks", self.name, size.locks));
                thread.spawn_scoped(scope, move || Scene::play(self.row, self.kind, size)).unwrap()
            };
            let threads: Vec<_> = sizes.into_iter().map(start).collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        let Ok(outcomes) = outcomes.into_iter().collect::<Result<Vec<_>, _>>() else {
            return vec![format!("{}: see its panic above", self.name)];
        };
        for outcome in &outcomes {
            println!("{}\n  {outcome}", self.name);
        }
        let faults = verdict::faults(self.row, self.kind, &outcomes[0], outcomes.get(1));
        for fault in &faults {
            println!("  TOO HIGH: {fault}");
        }
        faults.iter().map(|fault| format!("{}: {fault}", self.name)).collect()
    }
}

#[test]
fn the_cost_of_a_disturbance_grows_only_with_the_locks_and_passes() {
    // Without it each search for a silent member lists all clients, so its cost grows with them.
    needs!(ClientListById);
    // The limits are those for one connection for each member.
    needs!(Resp3);
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let locks = number("PORTALOCK_LOAD_LOCKS", LOCKS);
    assert!(locks >= LOCKS, "the limits are for {LOCKS} locks or more");
    let only = std::env::var("PORTALOCK_LOAD_ONLY").unwrap_or_default();
    let cases_of = |row: &'static Row| {
        row.kinds.iter().map(move |&kind| Case { name: format!("{}, {kind}", row.name), row, kind })
    };
    let mut cases: Vec<_> =
        ROWS.iter().flat_map(cases_of).filter(|case| case.name.contains(&only)).collect();
    assert!(!cases.is_empty(), "no case has {only:?} in its name");
    cases.retain(|case| !case.row.needs.is_some_and(support::features::skips_without));
    if !system_calls::allow_descriptors(16_000) {
        return support::skip("a process may not open 16,000 files");
    }
    let at_once = (number("PORTALOCK_LOAD_AT_ONCE", AT_ONCE) / locks).max(1) as usize;
    let mut faults = Vec::new();
    for cases in cases.chunks(at_once) {
        scope(|scope| {
            let threads: Vec<_> =
                cases.iter().map(|case| scope.spawn(|| case.run(locks))).collect();
            faults.extend(threads.into_iter().flat_map(|thread| thread.join().unwrap()));
        });
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

/// The entry point of the processes with the locks; see [`program`].
#[test]
#[ignore = "the other test starts it"]
fn worker_entry() {
    program::serve();
}
