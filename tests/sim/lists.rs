//! What a reap costs in full lists, and that it works whatever the server tells of its connections.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, SECOND, span};
use crate::dice::Dice;
use crate::effort::share_of;
use crate::faults::Fault;
use crate::node::{Ids, Lists};
use crate::operator::NO_LINE;
use crate::scenarios::{self, HELD, session, silent_holder};
use crate::setup::{Expected, Role, Setup};
use crate::world::{Outcome, World};

const SEEDS: u64 = 12;
const LOCKS: usize = 8;

impl World {
    /// Checks that a process sends about one full list a second. Two may follow each other, and one
    /// may be held up.
    pub fn was_listed(&mut self, conn: usize) {
        if self.network[conn].line == NO_LINE {
            return;
        }
        self.stats.full_lists += 1;
        let host = self.network[conn].host;
        let lists = &mut self.hosts[host].full_lists;
        lists.push(self.now);
        if lists.iter().rev().take_while(|at| self.now - **at < 2 * SECOND).count() > 5 {
            self.judge.violates(format!("host {host} sends more than five full lists in 2 s"));
        }
    }
}

fn all_servers() -> Vec<Lists> {
    let mut all = Vec::new();
    for ids in [Ids::True, Ids::Untold, Ids::Shifted, Ids::NotListed] {
        let usual = Lists { ids, ..Lists::default() };
        all.extend([usual, Lists { is_full: true, ..usual }, Lists { has_twin: true, ..usual }]);
    }
    all
}

/// One process holds several locks and falls silent at `at`. Another one waits for all of them.
fn standbys(dice: &mut Dice, at: u64, more: u64) -> Setup {
    let mut setup = silent_holder(dice, session(4 * SECOND, 500 * MS), 1, at, more);
    setup.planned[0].1 = Fault::Vanish;
    setup.actors[1].think = (MS, 500 * MS);
    setup.actors[1].session = setup.actors[0].session;
    let pair = std::mem::take(&mut setup.actors);
    for lock in 0..LOCKS {
        setup.actors.extend(pair.iter().map(|role| Role { lock, ..role.clone() }));
    }
    Setup { locks: LOCKS, unavailable: vec![SECOND; LOCKS], latency: (20, 200), ..setup }
}

fn met(dice: &mut Dice) -> Setup {
    standbys(dice, 2 * SECOND, 1_500 * MS)
}

fn never_met(dice: &mut Dice) -> Setup {
    standbys(dice, HELD, 4 * SECOND)
}

fn short_attempts(dice: &mut Dice) -> Setup {
    let mut setup = silent_holder(dice, session(2 * SECOND, 500 * MS), 1, HELD, 8 * SECOND);
    setup.actors[1].waits = [Wait::For(span(400 * MS)); 2];
    setup.actors[1].think = (100 * MS, 500 * MS);
    setup
}

fn runs(
    scenario: fn(&mut Dice) -> Setup,
    lists: Lists,
    mutant: Option<Mutant>,
) -> impl Iterator<Item = Outcome> {
    (1..=SEEDS).map(move |seed| {
        let mut dice = Dice::with_seed(seed);
        World::new(Setup { lists, mutant, ..scenario(&mut dice) }, dice).traced_for(seed).run()
    })
}

fn must_hold(scenario: fn(&mut Dice) -> Setup, lists: Lists, most_lists: u64) {
    for (seed, outcome) in (1..=share_of(SEEDS)).zip(runs(scenario, lists, None)) {
        assert_eq!(outcome.violation, None, "{lists:?}, seed {seed}");
        let count = outcome.stats.full_lists;
        assert!(count <= most_lists, "{lists:?}, seed {seed}: {count} full lists");
    }
}

#[test]
fn a_holder_that_has_answered_once_is_reaped_without_a_full_list() {
    must_hold(met, Lists::default(), 0);
}

#[test]
fn one_full_list_serves_all_waiters_of_a_client() {
    must_hold(never_met, Lists::default(), 2);
}

#[test]
fn few_of_the_processes_that_arrive_during_a_stall_fetch_a_full_list() {
    const JOBS: usize = 30;
    fn arrivals(dice: &mut Dice) -> Setup {
        let mut setup = silent_holder(dice, session(4 * SECOND, 500 * MS), JOBS as u64, HELD, 0);
        let holder = Role { section: (3 * SECOND, 3 * SECOND), ..setup.actors[0].clone() };
        let job = Role {
            think: (MS, 300 * MS),
            session: Some(session(10 * SECOND, 10 * SECOND)),
            ..setup.actors[1].clone()
        };
        let pair =
            |lock| [Role { lock, ..holder.clone() }, Role { lock, host: 1 + lock, ..job.clone() }];
        setup.actors = (0..JOBS).flat_map(pair).collect();
        Setup {
            locks: JOBS,
            unavailable: vec![SECOND; JOBS],
            planned: vec![(HELD, Fault::Pause, 1_500 * MS)],
            expected: Expected::NoLoss,
            acquires_until: SECOND,
            ..setup
        }
    }
    let most = JOBS as u64 / 3;
    must_hold(arrivals, Lists::default(), most);
    let mut hasty = runs(arrivals, Lists::default(), Some(Mutant::ListAtOnce));
    assert!(hasty.any(|run| run.stats.full_lists > 2 * most));
}

#[test]
fn only_a_waiter_with_time_to_spare_puts_off_its_list_and_by_three_seconds_at_most() {
    fn waiter(dice: &mut Dice, wait: Wait, more: u64) -> Setup {
        let mut setup = silent_holder(dice, session(4 * SECOND, 500 * MS), 1, HELD, more);
        // A holder that answers the first ping needs no list.
        setup.planned[0].1 = Fault::Vanish;
        setup.actors[1].waits = [wait; 2];
        setup.actors[1].think = (MS, MS);
        setup.actors[1].session = setup.actors[0].session;
        setup
    }
    must_hold(|dice| waiter(dice, Wait::For(span(5 * SECOND)), 500 * MS), Lists::default(), 2);
    must_hold(|dice| waiter(dice, Wait::Forever, 500 * MS), Lists::default(), 2);
    must_hold(|dice| waiter(dice, Wait::For(span(60 * SECOND)), 3_500 * MS), Lists::default(), 2);
}

#[test]
fn a_dead_host_is_passed_on_every_kind_of_server() {
    for lists in all_servers() {
        must_hold(|dice| standbys(dice, 2 * SECOND, 4 * SECOND), lists, 8);
        must_hold(never_met, lists, 8);
        must_hold(short_attempts, lists, 12);
    }
}

#[test]
fn a_distant_waiter_passes_a_dead_host() {
    fn distant(dice: &mut Dice) -> Setup {
        let mut setup = silent_holder(dice, session(8 * SECOND, 0), 1, 4 * SECOND, 20 * SECOND);
        setup.planned[0].1 = Fault::Vanish;
        setup.actors[0].waits = [Wait::Forever; 2];
        // The second list of a shared connection takes two round trips, which is too long at this
        // distance.
        setup.shares[0] = false;
        setup.actors[1].starts = 4 * SECOND;
        setup.actors[1].session = setup.actors[0].session;
        Setup {
            latency: (300 * MS, 350 * MS),
            answer_timeout: 5 * SECOND,
            is_resp2: false,
            ..setup
        }
    }
    for ids in [Ids::True, Ids::NotListed] {
        must_hold(distant, Lists { ids, ..Lists::default() }, 3);
    }
}

#[test]
fn no_kind_of_server_lets_a_member_be_reaped_early() {
    for lists in all_servers() {
        for scenario in [scenarios::bad_network, scenarios::short_pauses] {
            must_hold(scenario, lists, u64::MAX);
        }
    }
}

#[test]
fn the_simulator_finds_faults_in_the_use_of_lists() {
    let usual = Lists::default();
    assert!(runs(met, usual, Some(Mutant::ForgetClientIds)).all(|run| run.stats.full_lists > 0));
    for (mutant, lists) in [
        (Mutant::NeverFindMembers, usual),
        (Mutant::ListWithoutLimit, Lists { ids: Ids::NotListed, ..usual }),
        (Mutant::ListOnlySeparately, Lists { is_full: true, ..usual }),
        (Mutant::AnyServersList, Lists { has_twin: true, ..usual }),
    ] {
        let is_found = runs(never_met, lists, Some(mutant)).any(|run| run.violation.is_some());
        assert!(is_found, "{mutant:?} is not found");
    }
}
