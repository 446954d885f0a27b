//! Short requests of every kind behind a frozen holder.

use portalock::Wait;
use portalock::protocol::Mutant;

use super::plan::{Fault, Kind, Plan, Role};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND, span};
use crate::arrivals::{Pace, Patience};
use crate::effort::sample_of;

const HOLDER: usize = 7;
const FOR_EVER: Moment = 600 * SECOND;
/// The session timeout and the grace.
const HOLDERS_TIME: Moment = 4_500 * MS;
const FROZEN_AT: Moment = 2 * SECOND;
const SEMAPHORE: Kind = Kind::Semaphore { permits: 4, take: 1 };

#[derive(Clone, Copy, Debug)]
enum End {
    Try,
    Timeout,
    /// As in Go: the library knows a timeout just after the cancel.
    Cancel,
}

#[derive(Clone, Debug)]
struct Cell {
    kind: Kind,
    shares: bool,
    end: End,
    is_flood: bool,
}

/// The holder has lock 1, or all permits.
fn kinds() -> [Kind; 4] {
    [Kind::Set(vec![1]), Kind::Read(1), SEMAPHORE, Kind::Set(vec![0, 1])]
}

fn cells() -> Vec<Cell> {
    let mut cells = Vec::new();
    for kind in kinds() {
        for end in [End::Try, End::Timeout, End::Cancel] {
            for [shares, is_flood] in [[false, false], [false, true], [true, false], [true, true]] {
                cells.push(Cell { kind: kind.clone(), shares, end, is_flood });
            }
        }
    }
    cells
}

impl Cell {
    /// The round trip is 40 ms.
    fn plan(&self, seed: u64, deadline: Moment) -> Plan {
        let holder = Role::busy(HOLDER, 4, FOR_EVER);
        let mut roles = match self.kind {
            SEMAPHORE => vec![holder; 4],
            _ => vec![Role { kind: Kind::Set(vec![1]), ..holder }],
        };
        let (wait, cancel_after) = match self.end {
            End::Try => (Wait::Once, None),
            End::Timeout => (Wait::For(span(deadline)), None),
            End::Cancel => (Wait::For(span(deadline + 20 * MS)), Some(deadline)),
        };
        let (rate, hosts) = if self.is_flood { (50, 2) } else { (1, 1) };
        for (n, (_, pace, first)) in Patience::Timeout(deadline).stream(rate, 0).enumerate() {
            roles.push(Role {
                kind: self.kind.clone(),
                wait,
                pace: Some(Pace { cancel_after, ..pace }),
                starts: SECOND + seed * 137 * MS + first,
                ..Role::busy(n % hosts, 4, 10 * MS)
            });
        }
        let mut distances = vec![19 * MS; 8];
        distances[HOLDER] = MS;
        let faults = vec![(FROZEN_AT, Fault::Stop(HOLDER, FOR_EVER))];
        Plan { seed, distances, faults, shares: self.shares, ..Plan::calm(roles, FOR_EVER) }
    }
}

/// Returns how long the holder was frozen until its reap, if that comes `within` this time.
fn time_to_reap(plan: Plan, within: Moment) -> Option<Moment> {
    let mut world = World::new(plan);
    world.judge.reclaim_within = FOR_EVER;
    world.run_until(FROZEN_AT + MS);
    assert!(!world.judge.with_the_dead.is_empty(), "the frozen host holds nothing");
    while world.reaps.is_empty() && world.now < FROZEN_AT + within {
        world.run_until(world.now + MS);
        assert_eq!(world.judge.violation, None);
    }
    assert!(world.reaps.iter().all(|(_, host)| *host == HOLDER));
    world.reaps.first().map(|(at, _)| at - FROZEN_AT)
}

fn assert_all_pass(seeds: &[u64], change: fn(&mut Plan)) {
    let mut misses = Vec::new();
    for cell in sample_of(cells()) {
        for &seed in seeds {
            let mut plan = cell.plan(seed, if seed % 2 == 1 { SECOND } else { 50 * MS });
            change(&mut plan);
            let took = time_to_reap(plan, 10 * SECOND);
            if took < Some(HOLDERS_TIME) {
                misses.push(format!("{cell:?}, seed {seed}: {took:?}"));
            }
        }
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

#[test]
fn all_short_requests_pass_a_frozen_holder_after_its_time() {
    assert_all_pass(&[1, 2, 3, 4], |_| ());
}

#[test]
fn all_short_requests_pass_a_frozen_holder_with_reconnect() {
    assert_all_pass(&[5, 6], |plan| plan.reconnects = true);
}

#[test]
fn all_short_requests_pass_a_frozen_holder_with_resp2() {
    assert_all_pass(&[3, 4], |plan| plan.is_resp2 = true);
}

#[test]
fn all_short_requests_pass_a_frozen_holder_in_a_cluster() {
    assert_all_pass(&[1, 2], |plan| plan.is_cluster = true);
}

#[test]
fn all_short_requests_on_shared_connections_pass_a_frozen_holder_at_a_full_server() {
    assert_all_pass(&[1, 2], |plan| {
        plan.is_full = plan.shares;
    });
}

fn sparse_cancels_until(end: Moment, kind: Kind) -> Plan {
    Plan { end, ..Cell { kind, shares: true, end: End::Cancel, is_flood: false }.plan(1, 50 * MS) }
}

#[test]
fn a_scout_reaps_nobody_once_the_requests_have_stopped() {
    for kind in kinds() {
        let plan = sparse_cancels_until(FROZEN_AT + 3 * SECOND, kind);
        assert_eq!(time_to_reap(plan.clone(), 20 * SECOND), None);
        let mutant = Some(Mutant::ScoutReapsUnwanted);
        assert!(time_to_reap(Plan { mutant, ..plan }, 20 * SECOND).is_some());
    }
}

#[test]
fn scouts_end_some_time_after_the_last_request() {
    let mut world = World::new(sparse_cancels_until(FROZEN_AT + 3 * SECOND, SEMAPHORE));
    world.run_until(FROZEN_AT + 10 * SECOND);
    assert_eq!(world.hosts[0].running_scouts.len(), 4);
    world.run_until(FROZEN_AT + 15 * SECOND);
    assert!(world.hosts[0].running_scouts.is_empty());
}

#[test]
fn the_scout_of_a_reader_leaves_a_frozen_reader_alone() {
    let mut plan = sparse_cancels_until(FOR_EVER, Kind::Read(1));
    plan.roles[0].kind = Kind::Read(1);
    plan.roles[1].pace = Some(Pace { every: SECOND, cancel_after: Some(20 * MS) });
    let mut world = World::new(plan);
    world.run_until(20 * SECOND);
    assert!(world.parts.iter().any(|part| part.machine.settings().scout_task.is_some()));
    assert_eq!((world.judge.violation, world.reaps), (None, Vec::new()));
}

#[test]
fn cancelled_requests_leave_a_frozen_holder_alone_while_a_permit_is_free() {
    let mut plan = sparse_cancels_until(FOR_EVER, SEMAPHORE);
    plan.roles.remove(0);
    for role in &mut plan.roles[3..] {
        role.pace = role.pace.map(|pace| Pace { cancel_after: Some(20 * MS), ..pace });
    }
    assert_eq!(time_to_reap(plan, 20 * SECOND), None);
}
