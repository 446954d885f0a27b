//! Holds with the option `reconnect` when another server becomes the master.

use std::time::Duration;

use portalock::Wait;

use crate::support::netns::Cable;
use crate::support::reconnect::holds::{Hold, outlive_the_change, patient};
use crate::support::reconnect::split::Split;
use crate::support::reconnect::{lag, settle, tries};
use crate::support::sentinel::Estate;
use crate::{LONG, client};

fn settled(estate: Estate) -> Estate {
    settle(&estate.servers[0]);
    estate.with_one_candidate()
}

#[test]
fn exclusion_and_holds_outlive_a_manual_failover() {
    let estate = settled(Estate::start());
    let holds = Hold::all(&estate.url(), "jobs", &patient());
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    outlive_the_change(&estate.url(), "free", &holds);
}

#[test]
fn exclusion_and_holds_outlive_a_killed_master_whose_replica_lags() {
    let mut estate = settled(Estate::start());
    let holds = lag::holds(&estate.url(), "jobs", &estate.servers[0], &estate.servers[1]);
    estate.servers[0].kill();
    outlive_the_change(&estate.url(), "free", &holds);
}

#[test]
fn exclusion_holds_when_the_master_is_cut_off_with_holders_and_waiters() {
    let Some(cable) = Cable::try_new() else { return };
    let estate = settled(Estate::apart(&cable));
    let (master, replica) = (&estate.servers[0], &estate.servers[1]);
    let members = &|name: &str| master.members(name);
    Split { cable: &cable, url: estate.url(), stem: "jobs", master, replica, members }.check();
}

#[test]
fn no_single_attempt_is_refused_in_a_pause() {
    tries::are_not_refused(&Estate::start().url());
}

#[test]
fn holds_and_grants_go_on_while_the_sentinels_spell_the_master_differently() {
    let estate = settled(Estate::with_host_names(""));
    let holder = client(&estate.url()).lock("leader", patient()).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    for sentinel in &estate.sentinels[1..] {
        sentinel.ask::<()>(&["SENTINEL", "CONFIG", "SET", "announce-hostnames", "no"]).unwrap();
    }
    // The votes from before the change have to expire.
    std::thread::sleep(Duration::from_secs(3));
    holder.verify(LONG).unwrap();
    client(&estate.url()).lock("free", patient()).unwrap().acquire(Wait::For(LONG)).unwrap();
    assert!(holder.is_held());
}
