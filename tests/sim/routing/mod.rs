//! The library's router, between its lock objects and simulated DNS, sentinels and clusters. The
//! other worlds judge what happens at a server. This one judges which server a lock reaches, and
//! when. `PORTALOCK_SIM_ROUTES` sets the number of seeds.

mod deployment;
mod workers;
mod world;

use portalock::simulation::Sharing;
use portalock::simulation::Topology::{self, Cluster, Sentinels, Single};

use self::deployment::Health::{Refusing, Silent, Unresolved, Up};
use self::deployment::{DNS_TIMEOUT, DOWN_AFTER, MASTERS, PATIENCE, SENTINELS, SERVERS};
use self::world::{TICK, World};
use crate::agenda::{MS, Moment, SECOND};
use crate::driver::NO_SHARING;
use crate::effort::share_of;
use crate::runs::setting;

const SEEDS: u64 = 16;
/// The time between two questions to a sentinel, with the round trips for it and for DNS.
const POLL: Moment = SECOND + 100 * MS;

/// Runs a scenario for each seed. After it, the client has to come to rest.
fn check(topology: Topology, scenario: impl Fn(&mut World)) {
    for seed in 1..=setting("PORTALOCK_SIM_ROUTES").unwrap_or(share_of(SEEDS)) {
        println!("{topology:?}, seed {seed}");
        let mut world = World::new(topology, seed, None);
        if seed.is_multiple_of(3) {
            world.sharing = Sharing::ALWAYS;
        }
        scenario(&mut world);
        world.close();
        assert!(world.reaches(3 * DNS_TIMEOUT, |world| world.workers.is_idle()), "work goes on");
    }
}

/// Takes lock 0 through sentinels. One of them may be down, and the client may be collecting the
/// votes of all.
fn hold(world: &mut World) {
    world.deployment.sentinels[world.dice.index(SENTINELS)].health =
        world.dice.pick(&[Up, Refusing, Silent]);
    assert_eq!(world.acquire(0, 2 * SECOND), Some(0));
    if world.dice.one_in(2) {
        world.request(None, true);
    }
    world.run_for_up_to(2 * SECOND);
}

fn is_lost(world: &World) -> bool {
    world.locks[0].held_at.is_none()
}

/// Returns how long it takes to get a lock from the server with its number.
fn time_acquire(world: &mut World, lock: usize) -> Moment {
    let begun = world.now;
    assert_eq!(world.acquire(lock, SECOND), Some(lock));
    let time = world.now - begun;
    world.release(lock);
    world.run_for(world.deployment.round_trip);
    time
}

/// Stalls master 0, at which acquires keep failing. Returns the longest acquire at the others.
fn stall_master(world: &mut World) -> Moment {
    for lock in 0..MASTERS {
        time_acquire(world, lock);
    }
    world.run_for_up_to(2 * SECOND);
    world.deployment.servers[0] = Silent;
    let (end, mut longest) = (world.now + 12 * SECOND, 0);
    while world.now < end {
        let lock = 1 + world.dice.index(MASTERS - 1);
        longest = longest.max(time_acquire(world, lock));
        if world.locks[0].job.is_none() {
            world.start_acquire(0, 300 * MS);
        }
        world.run_for_up_to(600 * MS);
    }
    longest
}

fn stall_beside_open_connections(world: &mut World) {
    let longest = stall_master(world);
    assert!(longest <= world.deployment.round_trip + TICK, "an acquire is delayed: {longest} µs");
}

#[test]
fn a_stalled_master_delays_no_acquire_on_an_open_connection_to_another() {
    check(Cluster, stall_beside_open_connections);
}

#[test]
fn a_stalled_master_delays_a_new_connection_to_another_by_100_ms_at_most() {
    check(Cluster, |world| {
        world.keeps_connections = false;
        world.sharing = NO_SHARING;
        let usual = time_acquire(world, 1);
        let longest = stall_master(world);
        assert!(longest <= usual + 100 * MS, "{longest} µs instead of {usual}");
    });
}

#[test]
fn one_failed_acquire_is_enough_to_find_the_successor_of_a_stalled_master() {
    check(Cluster, |world| {
        time_acquire(world, 0);
        world.deployment.servers[0] = Silent;
        world.deployment.slots[0] = 3;
        assert_eq!(world.acquire(0, 300 * MS).or_else(|| world.acquire(0, 300 * MS)), Some(3));
    });
}

fn redirect_to_new_master(world: &mut World) {
    time_acquire(world, 0);
    world.run_for_up_to(2 * SECOND);
    world.deployment.outdated_slots = world.dice.one_in(2).then_some(world.deployment.slots);
    world.deployment.slots[0] = 3;
    assert_eq!(world.acquire(0, SECOND), Some(3));
    assert_eq!(world.unmapped_connections, 0, "a connection cannot learn the age of its node");
}

#[test]
fn a_redirect_to_an_unknown_master_refreshes_the_map_first() {
    check(Cluster, redirect_to_new_master);
}

#[test]
fn a_redirect_is_followed_although_no_node_tells_the_map() {
    check(Cluster, |world| {
        time_acquire(world, 0);
        world.deployment.servers = [Refusing; SERVERS];
        world.workers.router.moved(0, deployment::location(3));
        world.request(Some(0), false);
        assert!(world.reaches(SECOND, |world| world.routes == [Some(3)]));
    });
}

/// Takes lock 0, and waits for the votes of all sentinels.
fn hold_with_votes(world: &mut World) {
    assert_eq!(world.acquire(0, SECOND), Some(0));
    world.request(None, true);
    world.run_for(POLL);
}

fn has_no_majority(world: &World) -> bool {
    is_lost(world) || !world.is_vouched_for()
}

fn roll_out_announced_names(world: &mut World) {
    let before = world.dice.one_in(2);
    for sentinel in &mut world.deployment.sentinels {
        sentinel.announces_name = before;
    }
    hold_with_votes(world);
    let mut order = [0, 1, 2];
    world.dice.shuffle(&mut order);
    for index in order {
        world.deployment.sentinels[index].announces_name = !before;
        assert!(!world.reaches(DOWN_AFTER, has_no_majority), "votes for the master do not count");
    }
}

#[test]
fn votes_count_for_a_server_however_the_sentinels_spell_it() {
    check(Sentinels, roll_out_announced_names);
}

#[test]
fn a_dns_outage_ends_no_hold_while_the_sentinels_spell_the_master_differently() {
    check(Sentinels, |world| {
        for sentinel in &mut world.deployment.sentinels {
            sentinel.announces_name = world.dice.one_in(2);
        }
        hold_with_votes(world);
        world.deployment.dns = world.dice.pick(&[Refusing, Silent]);
        assert!(!world.reaches(3 * DOWN_AFTER, has_no_majority));
    });
}

#[test]
fn votes_for_an_address_do_not_follow_a_name_to_another_server() {
    check(Sentinels, |world| {
        for one in &mut world.deployment.sentinels[1..] {
            one.announces_name = false;
        }
        hold_with_votes(world);
        world.deployment.records[0] = 1;
        assert!(world.reaches(2 * POLL, is_lost));
        world.run_for(3 * POLL);
        assert!(!world.reaches(DOWN_AFTER, World::is_vouched_for));
    });
}

#[test]
fn votes_for_a_name_that_has_moved_do_not_count_for_the_old_address() {
    check(Sentinels, |world| {
        world.deployment.sentinels[0].announces_name = false;
        hold_with_votes(world);
        world.deployment.records[0] = 1;
        assert!(world.reaches(5 * POLL, has_no_majority), "the old server keeps its holder");
    });
}

#[test]
fn an_idle_client_asks_sentinels_without_a_majority_less_often() {
    check(Sentinels, |world| {
        time_acquire(world, 0);
        let reserves = world.dice.one_in(2);
        world.request(None, reserves);
        world.run_for(POLL);
        let healthy = world.deployment.sentinels;
        for one in &mut world.deployment.sentinels[..2] {
            one.health = Refusing;
        }
        world.deployment.sentinels[2].sees_majority = false;
        world.run_for(3 * SECOND);
        let before = world.workers.questions;
        world.run_for(10 * SECOND);
        let each = (world.workers.questions - before) / SENTINELS as u64;
        assert!(each <= 15, "{each} questions to each sentinel in 10 s");

        world.run_for_up_to(SECOND);
        world.deployment.sentinels = healthy;
        // A caller gets the latest failure for 200 ms.
        world.run_for(250 * MS);
        world.request(None, reserves);
        assert!(world.reaches(SECOND, |world| world.routes == [Some(0); 2]), "no recovery");
    });
}

fn dns_outage(world: &mut World) {
    hold(world);
    world.deployment.dns = world.dice.pick(&[Refusing, Silent]);
    assert!(!world.reaches(3 * DOWN_AFTER, is_lost), "a confirmed hold is lost");
    world.sharing = NO_SHARING;
    assert_eq!(world.acquire(1, SECOND), None, "a new connection needs DNS");
    world.deployment.dns = Up;
    assert_eq!(world.acquire(1, SECOND), Some(0));
}

#[test]
fn a_dns_outage_ends_no_hold_that_the_sentinels_confirm() {
    check(Sentinels, dns_outage);
}

#[test]
fn a_failover_or_a_new_process_under_the_old_name_ends_a_hold_with_the_next_question() {
    check(Sentinels, |world| {
        hold(world);
        if world.dice.one_in(2) {
            world.deployment.fail_over(1);
        } else {
            world.deployment.move_name(0, 1);
        }
        assert!(world.reaches(POLL, is_lost));
        assert_eq!(world.acquire(0, SECOND), Some(1));
    });
}

#[test]
fn the_other_pollers_take_over_from_one_that_hangs() {
    check(Sentinels, |world| {
        assert_eq!(world.acquire(0, SECOND), Some(0));
        world.deployment.sentinels[0].health = Unresolved;
        world.request(None, true);
        world.deployment.records[0] = 1;
        assert!(world.reaches(3 * POLL, is_lost));
    });
}

fn new_process_without_dns(world: &mut World) {
    hold(world);
    world.deployment.dns = world.dice.pick(&[Refusing, Silent]);
    world.deployment.move_name(0, 1);
    assert!(world.reaches(DOWN_AFTER, is_lost), "the old process keeps its holder");
}

#[test]
fn without_dns_a_new_process_under_the_old_name_confirms_no_hold() {
    check(Sentinels, new_process_without_dns);
}

#[test]
fn a_cached_address_does_not_let_a_new_process_confirm_the_old_one() {
    check(Sentinels, |world| {
        hold(world);
        world.deployment.move_name(0, 1);
        world.deployment.records[0] = 0;
        assert!(!world.reaches(2 * POLL, is_lost));
        world.deployment.dns = world.dice.pick(&[Refusing, Silent]);
        assert!(world.reaches(DOWN_AFTER, is_lost), "the old process keeps its holder");
    });
}

#[test]
fn without_dns_a_failover_ends_a_hold_one_question_later() {
    check(Sentinels, |world| {
        hold(world);
        world.deployment.dns = world.dice.pick(&[Refusing, Silent]);
        world.run_for_up_to(2 * DOWN_AFTER);
        world.deployment.fail_over(1);
        assert!(world.reaches(2 * POLL, is_lost));
    });
}

#[test]
fn a_hold_ends_when_the_sentinels_are_cut_off_or_silent() {
    check(Sentinels, |world| {
        hold(world);
        for sentinel in &mut world.deployment.sentinels {
            sentinel.sees_majority = false;
        }
        assert!(world.reaches(POLL + 2 * PATIENCE, is_lost));
    });
    check(Sentinels, |world| {
        hold(world);
        for sentinel in &mut world.deployment.sentinels {
            sentinel.health = Silent;
        }
        assert!(!world.reaches(DOWN_AFTER - POLL, is_lost));
        assert!(world.reaches(POLL, is_lost));
    });
}

#[test]
fn a_look_up_that_a_failover_overtakes_leads_nobody_to_the_old_master() {
    check(Sentinels, |world| {
        hold(world);
        world.deployment.dns_delay = 3 * SECOND;
        world.run_for(3 * SECOND);
        world.routes.clear();
        world.request(None, false);
        world.deployment.fail_over(1);
        world.run_for(8 * SECOND);
        assert_eq!(world.routes, [Some(1)]);
    });
}

#[test]
fn a_first_acquire_waits_for_slow_dns_only_once() {
    for topology in [Single, Sentinels, Cluster] {
        check(topology, |world| {
            world.deployment.dns_delay = 3 * SECOND;
            assert_eq!(world.acquire(0, 4 * SECOND), Some(0));
        });
    }
}

#[test]
fn acquires_follow_a_changed_host_name_within_two_seconds() {
    check(Single, |world| {
        for _ in 0..world.dice.between(1, 5) {
            world.run_for_up_to(SECOND);
            time_acquire(world, 0);
        }
        world.deployment.move_name(0, 1);
        let limit = world.now + 2 * SECOND;
        while world.now < limit {
            assert!(world.acquire(0, SECOND).is_some());
            world.release(0);
            world.run_for_up_to(300 * MS);
        }
        assert_eq!(world.acquire(0, SECOND), Some(1));
    });
}

#[test]
fn a_closed_client_without_callers_asks_no_sentinel() {
    check(Sentinels, |world| {
        time_acquire(world, 0);
        world.deployment.sentinels[world.dice.index(SENTINELS)].health = Silent;
        world.request(None, true);
        assert!(world.reaches(SECOND, |world| world.routes == [Some(0)]));
        let questions = world.workers.questions;
        world.close();
        world.run_for(POLL);
        assert_eq!((world.workers.questions, world.workers.running), (questions, 0));
    });
}

fn disturb(world: &mut World) {
    let World { dice, deployment, .. } = world;
    let (health, server) = (dice.pick(&[Up, Refusing, Silent]), dice.index(SERVERS));
    let sentinel = &mut deployment.sentinels[dice.index(SENTINELS)];
    match dice.below(8) {
        0 => deployment.dns = health,
        1 => sentinel.sees_majority ^= true,
        2 => {
            sentinel.name = server;
            sentinel.epoch = dice.below(4);
        }
        3 => {
            deployment.fail_over(server);
            deployment.slots[dice.index(MASTERS)] = server;
        }
        _ => {
            sentinel.health = health;
            deployment.servers[server] = health;
        }
    }
}

/// [`workers`] checks the number of workers, and the time of each answer.
#[test]
fn a_thousand_callers_get_one_answer_each_from_few_questions_whatever_fails() {
    for topology in [Sentinels, Cluster] {
        check(topology, |world| {
            if world.dice.one_in(2) {
                time_acquire(world, 0);
            }
            let (reserves, bursts) = (world.dice.one_in(2), world.dice.pick(&[1, 10, 40]));
            for _ in 0..bursts {
                disturb(world);
                for _ in 0..1_000 / bursts {
                    let slot = world.dice.pick(&[None, Some(0), Some(1), Some(2)]);
                    let reserves = reserves && world.dice.one_in(2);
                    world.request(slot, reserves);
                }
                world.run_for_up_to(SECOND);
            }
            assert!(world.reaches(3 * DNS_TIMEOUT, |world| world.routes.len() == 1_000));
            let (questions, seconds) = (world.workers.questions, world.now.div_ceil(SECOND));
            assert!(questions <= 20 * seconds, "{questions} questions in {seconds} s");

            world.deployment = deployment::Deployment::new(TICK);
            world.run_for(DNS_TIMEOUT + POLL);
            world.request(Some(0), reserves);
            assert!(world.reaches(POLL, |world| world.routes[1_000..] == [Some(0)]), "no recovery");
        });
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_scenarios_find_known_faults() {
    use portalock::protocol::Mutant::*;
    let is_caught = |mutant, topology, scenario: fn(&mut World), complaint: &str| {
        (1..=SEEDS).any(|seed| {
            let run = move || scenario(&mut World::new(topology, seed, Some(mutant)));
            std::panic::catch_unwind(run).is_err_and(|panic| {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                text.or(panic.downcast_ref().copied()).is_some_and(|text| text.contains(complaint))
            })
        })
    };
    assert!(is_caught(DoubtAllNodes, Cluster, stall_beside_open_connections, "is delayed"));
    assert!(is_caught(RedirectKeepsMap, Cluster, redirect_to_new_master, "cannot learn the age"));
    assert!(is_caught(VotesBySpelling, Sentinels, roll_out_announced_names, "do not count"));
    assert!(is_caught(ConfirmOnlyByDns, Sentinels, dns_outage, "hold is lost"));
    assert!(is_caught(ConfirmAnyProcess, Sentinels, new_process_without_dns, "keeps its holder"));
}
