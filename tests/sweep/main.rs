//! Plays a scene again and again, and fails another system call each time.
//!
//! A run takes a fixed sample of the calls, and with `PORTALOCK_SOAK` all of them.
//! `PORTALOCK_SWEEP_ONLY` chooses the faults with this text in their names.
#![cfg(target_os = "linux")]

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod calls;
mod injector;
mod library;
mod run;

use std::sync::Mutex;

use injector::{Fault, Record};

/// How many plays of one scene run together. They mostly wait.
const AT_ONCE: usize = 12;

/// Plays a scene without a fault to count its calls, and then once for each chosen call.
fn sweep(play: impl Fn(Option<Fault>) -> Record + Sync) {
    if !injector::is_possible() {
        return;
    }
    let only = std::env::var("PORTALOCK_SWEEP_ONLY").unwrap_or_default();
    let mut faults = Vec::new();
    for (site, count) in play(None).counts {
        let chosen = (1..=count).filter(|number| is_chosen(*number, count));
        faults.extend(chosen.map(|number| Fault::new(site, number..=number)));
    }
    faults.retain(|fault| fault.to_string().contains(&only));
    let planned = faults.len();
    let reached = play_all(faults, play);
    println!("{planned} plays, of which {reached} have reached their faults");
    // The number of calls varies with the timing, so a play can end before its fault.
    assert!(reached * 2 >= planned, "most faults have not happened");
}

/// The sample has the first calls of each site, which start things, and two later ones.
fn is_chosen(number: usize, count: usize) -> bool {
    std::env::var_os("PORTALOCK_SOAK").is_some() || [1, 2, count / 2, count].contains(&number)
}

/// Returns how many plays have reached their faults. Panics at the end if any has failed.
fn play_all(faults: Vec<Fault>, play: impl Fn(Option<Fault>) -> Record + Sync) -> usize {
    let faults = Mutex::new(faults);
    let next = || faults.lock().unwrap().pop();
    let outcomes = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some(fault) = next() {
                    // A panic's message has the name of its thread.
                    let name = fault.to_string();
                    let thread = std::thread::Builder::new().name(name.clone());
                    let outcome = thread.spawn_scoped(scope, || play(Some(fault))).unwrap().join();
                    outcomes.lock().unwrap().push(outcome.map_err(|_| name));
                }
            });
        }
    });
    let outcomes = outcomes.into_inner().unwrap();
    let failed = Vec::from_iter(outcomes.iter().filter_map(|outcome| outcome.as_ref().err()));
    assert!(failed.is_empty(), "repeat these with PORTALOCK_SWEEP_ONLY: {failed:#?}");
    outcomes.iter().flatten().filter(|record| record.failed > 0).count()
}
