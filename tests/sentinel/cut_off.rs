//! A holder with default options that is cut off from the master and from the sentinels.

use crate::support::cut_off::Topology;
use crate::support::features::{Feature, has};
use crate::support::sentinel::{Estate, MASTER, Sentinel};

/// Sentinels that begin no failover during a short pause.
fn patient_estate(settings: &[(&str, &str)]) -> Estate {
    Estate::with(settings, &format!("sentinel down-after-milliseconds {MASTER} 5000"))
}

fn topology(estate: &Estate) -> Topology<'_> {
    let sentinels: Vec<_> = estate.sentinels.iter().map(Sentinel::port).collect();
    Topology::new(estate.url(), &estate.servers[..1], &sentinels)
}

#[test]
fn two_never_hold_when_the_network_falls_silent() {
    topology(&patient_estate(&[])).check_silence();
}

#[test]
fn short_pauses_lose_nothing_and_waiters_never_hold_meanwhile() {
    topology(&patient_estate(&[])).check_pauses();
}

#[test]
fn a_default_acquire_passes_a_dead_host() {
    topology(&patient_estate(&[])).check_default_acquire();
}

#[test]
fn short_acquires_pass_a_dead_host_and_never_hold_beside_it() {
    topology(&patient_estate(&[])).check_short_acquires();
}

#[test]
fn two_never_hold_after_pauses_and_silence_with_resp2() {
    let estate = patient_estate(
        has(Feature::Hello).then_some(("rename-command", "HELLO hidden")).as_slice(),
    );
    topology(&estate).check_pauses();
    topology(&estate).check_silence();
}
