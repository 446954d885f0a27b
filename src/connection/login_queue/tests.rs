use std::collections::BTreeSet;

use super::*;
use crate::protocol::Mode;

const FAST: Duration = Duration::from_millis(1);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A queue whose requests are numbered in the order of their arrival. Connections are numbers too.
struct Scene {
    queue: LoginQueue<u64, u64>,
    now: Instant,
    requests: u64,
    client_id: u64,
    /// How many logins of other clients the server accepts before each of ours.
    rivals: u64,
    /// How many different locks the requests want, and in which mode.
    locks: (u64, Mode),
}

impl Scene {
    fn cold() -> Self {
        let now = Instant::now();
        let locks = (u64::MAX, Mode::Exclusive);
        Self { queue: LoginQueue::new(now), now, requests: 0, client_id: 0, rivals: 1_000, locks }
    }

    fn warm(login_time: Duration) -> Self {
        let mut scene = Self::cold();
        let first = scene.arrive(1);
        scene.finish_after(login_time, &first);
        scene
    }

    /// Returns the late logins too. The requests from 10 on wait.
    fn clogged(waiters: u64) -> (Self, Vec<Admission>) {
        let mut scene = Self::warm(FAST);
        let late = scene.arrive(MANY_LOGINS as u64);
        scene.now += ms(30);
        assert_eq!(scene.arrive(waiters), []);
        (scene, late)
    }

    fn ask(&mut self, request: u64) -> QueueAnswer<u64> {
        let wanted = Wanted { lock: request % self.locks.0, mode: self.locks.1 };
        self.queue.ask((request, 0), wanted, &request, self.now)
    }

    fn admitted(&mut self, requests: impl IntoIterator<Item = u64>) -> Vec<Admission> {
        let answers = requests.into_iter().map(|request| self.ask(request));
        answers
            .filter_map(|it| if let QueueAnswer::LogIn(it) = it { Some(it) } else { None })
            .collect()
    }

    /// Returns the admissions that the new requests get at once.
    fn arrive(&mut self, count: u64) -> Vec<Admission> {
        self.requests += count;
        self.admitted(self.requests - count + 1..=self.requests)
    }

    fn fetch(&mut self) -> Vec<Admission> {
        let mut woken = self.queue.take_woken();
        // A request that is woken twice asks only once.
        let mut seen = BTreeSet::new();
        woken.retain(|request| seen.insert(*request));
        self.admitted(woken)
    }

    /// Returns the admissions that follow.
    fn end(&mut self, logins: &[Admission], outcome: LoginOutcome) -> Vec<Admission> {
        for login in logins {
            self.queue.end_login(*login, outcome, self.now);
        }
        self.fetch()
    }

    fn finish_after(&mut self, took: Duration, logins: &[Admission]) -> Vec<Admission> {
        self.now = self.now.max(logins[0].at + took);
        for login in logins {
            self.client_id += self.rivals + 1;
            let outcome = LoginOutcome::Answered { took, client_id: Some(self.client_id) };
            self.queue.end_login(*login, outcome, self.now);
        }
        self.fetch()
    }

    /// Lets the last request look at the queue after this time.
    fn probe_after(&mut self, span: Duration) -> Vec<Admission> {
        self.now += span;
        assert!(matches!(self.ask(self.requests), QueueAnswer::Wait(Some(_))));
        self.fetch()
    }

    fn release(&mut self, count: u64, last_use: LastUse) {
        for connection in 0..count {
            assert_eq!(self.queue.offer(connection, last_use), None);
        }
        assert_eq!(self.fetch(), []);
    }
}

#[test]
fn any_number_of_logins_may_be_under_way_while_they_are_in_time() {
    for (mut scene, login_time) in [(Scene::cold(), ms(450)), (Scene::warm(ms(100)), ms(190))] {
        assert_eq!(scene.arrive(1_000).len(), 1_000);
        scene.now += login_time;
        assert_eq!(scene.arrive(1_000).len(), 1_000);
        scene.now += ms(50);
        assert_eq!(scene.arrive(1_000), []);
    }
}

#[test]
fn a_few_late_logins_hold_nobody_up() {
    let mut scene = Scene::warm(FAST);
    scene.arrive(MANY_LOGINS as u64 - 1);
    scene.now += ms(1_000);
    assert_eq!(scene.arrive(100).len(), 100);
}

#[test]
fn a_server_is_first_expected_to_be_as_fast_as_the_previous_one() {
    let mut scene = Scene::warm(FAST);
    scene.queue = scene.queue.for_other_server(scene.now);
    let first = scene.arrive(MANY_LOGINS as u64);
    scene.now += ms(30);
    assert_eq!(scene.arrive(100), []);
    assert_eq!(scene.finish_after(ms(300), &first).len(), 2 * MANY_LOGINS);
}

#[test]
fn connections_and_admissions_go_to_the_oldest_request() {
    let (mut scene, late) = Scene::clogged(5);
    assert_eq!(scene.queue.offer(77, LastUse::Served), None);
    assert_eq!(scene.queue.take_woken(), [10]);
    assert_eq!(scene.ask(10), QueueAnswer::Reuse(77));
    assert!(matches!(scene.ask(1), QueueAnswer::Wait(None)), "a retry keeps its rank");
    let admitted = scene.finish_after(FAST, &late[..1]);
    assert_eq!(Vec::from_iter(admitted.iter().map(|login| login.rank.0)), [1, 11]);
}

#[test]
fn logins_double_only_while_they_are_in_time() {
    let (mut scene, late) = Scene::clogged(100);
    let mut logins = scene.finish_after(ms(1_000), &late);
    for count in [1, 2, 4, 8] {
        assert_eq!(logins.len(), count);
        logins = scene.finish_after(FAST, &logins);
    }
    assert_eq!(scene.finish_after(ms(1_000), &logins), []);
}

#[test]
fn late_logins_double_only_if_the_logins_ahead_cannot_explain_their_delay() {
    for (took, rivals, admitted) in
        [(100, 20, 2), (100, 30, 1), (350, 80, 2), (450, 80, 1), (450, 3, 2), (450, 4, 1)]
    {
        let (mut scene, late) = Scene::clogged(100);
        scene.rivals = rivals;
        assert_eq!(scene.finish_after(ms(took), &late[..1]).len(), admitted, "{took}, {rivals}");
    }
}

#[test]
fn late_logins_double_only_if_at_most_half_of_the_queue_gets_a_connection() {
    for (releases, last_use, admitted) in
        [(50, LastUse::Served, 2), (60, LastUse::InVain, 0), (60, LastUse::Served, 0)]
    {
        let (mut scene, late) = Scene::clogged(100);
        scene.rivals = 0;
        scene.release(releases, last_use);
        assert_eq!(scene.finish_after(ms(100), &late[..1]).len(), admitted, "{releases}");
    }
}

#[test]
fn late_logins_admit_no_contenders_whom_releases_will_soon_serve() {
    for (requests, locks, took, releases, give_up, admitted) in [
        (100, (10, Mode::Exclusive), 100, 12, 0, 0),
        (30, (1, Mode::Exclusive), 100, 2, 0, 0),
        (20, (1, Mode::Exclusive), 100, 2, 0, 2),
        (90, (10, Mode::Exclusive), 200, 24, 0, 2),
        (110, (10, Mode::Exclusive), 200, 24, 0, 0),
        (500, (10, Mode::Exclusive), 100, 12, 0, 2),
        (100, (10, Mode::Exclusive), 100, 12, 1, 2),
        (100, (10, Mode::Shared), 100, 12, 0, 2),
        (100, (70, Mode::Exclusive), 100, 12, 0, 2),
    ] {
        let (mut scene, late) = Scene::clogged(0);
        (scene.rivals, scene.locks) = (0, locks);
        scene.arrive(requests);
        scene.release(releases, LastUse::Served);
        for request in 50..50 + give_up {
            scene.queue.leave((request, 0), scene.now);
        }
        let case = format!("{requests}, {locks:?}, {took}, {releases}, {give_up}");
        assert_eq!(scene.finish_after(ms(took), &late[..1]).len(), admitted, "{case}");
    }
}

#[test]
fn probes_are_rarer_while_releases_shorten_the_queue() {
    for (releases, probes) in [(1, 10), (2, 2)] {
        let (mut scene, _) = Scene::clogged(100);
        scene.probe_after(TOLERABLE_DELAY);
        let mut count = 0;
        for _ in 0..10 {
            scene.release(releases, LastUse::Served);
            scene.arrive(1);
            count += scene.probe_after(TOLERABLE_DELAY).len();
        }
        assert_eq!(count, probes);
    }
}

#[test]
fn one_login_follows_the_other_unless_other_clients_disturb_them() {
    for (rivals, probes) in [(0, 1), (1_000, 0)] {
        let (mut scene, late) = Scene::clogged(100);
        scene.rivals = rivals;
        scene.release(60, LastUse::Served);
        assert_eq!(scene.finish_after(ms(500), &late[..7]), [], "one is still under way");
        let probe = scene.finish_after(ms(500), &late[7..]);
        assert_eq!(probe.len(), probes, "{rivals}");
    }
}

#[test]
fn a_program_that_needs_one_connection_at_a_time_never_waits() {
    let mut scene = Scene::warm(FAST);
    for _ in 0..3 * MANY_LOGINS {
        let login = scene.arrive(1);
        assert_eq!(login.len(), 1);
        scene.finish_after(ms(250), &login);
    }
    assert_eq!(scene.arrive(100).len(), 1);
}

/// A retry has to meet the refusal again, or its acquire would end by blaming a slow server.
#[test]
fn a_retry_after_a_refusal_does_not_wait_for_a_probe() {
    use LoginOutcome::{Abandoned, Failed, Refused, TimedOut};
    for (outcome, admitted) in [(Refused, 1), (Failed, 1), (TimedOut, 0), (Abandoned, 0)] {
        let (mut scene, _) = Scene::clogged(0);
        scene.now += TOLERABLE_DELAY;
        let probe = scene.arrive(1);
        scene.now += ms(50);
        scene.queue.end_login(probe[0], outcome, scene.now);
        assert_eq!(scene.arrive(1).len(), admitted, "{outcome:?}");
    }
}

#[test]
fn the_youngest_request_keeps_the_time_of_the_probes() {
    let (mut scene, _) = Scene::clogged(3);
    assert_eq!(scene.ask(11), QueueAnswer::Wait(None));
    scene.queue.leave((12, 0), scene.now);
    assert_eq!(scene.queue.take_woken(), [11]);
    assert!(matches!(scene.ask(11), QueueAnswer::Wait(Some(_))));
}

#[test]
fn a_request_that_goes_ahead_passes_on_the_time_of_the_probes() {
    let (mut scene, _) = Scene::clogged(3);
    scene.queue.note_grant(0, 0, scene.now);
    scene.arrive(1);
    scene.queue.offer(77, LastUse::Served);
    assert_eq!(scene.queue.take_woken(), [12, 13]);
    assert_eq!(scene.ask(13), QueueAnswer::Reuse(77));
    assert!(matches!(scene.ask(12), QueueAnswer::Wait(Some(_))));
}

#[test]
fn a_request_that_leaves_passes_on_what_it_was_given() {
    let (mut scene, late) = Scene::clogged(4);
    scene.queue.offer(77, LastUse::Served);
    scene.queue.end_login(late[0], LoginOutcome::Unused, scene.now);
    assert_eq!(scene.queue.take_woken(), [10, 11]);
    assert_eq!(scene.queue.leave((10, 0), scene.now), Some(77));
    assert_eq!(scene.queue.leave((11, 0), scene.now), None);
    assert_eq!(scene.queue.take_woken(), [12]);
    for request in [13, 12] {
        scene.queue.leave((request, 0), scene.now);
    }
    assert_eq!((scene.queue.waiters(), scene.queue.logins.len()), (0, MANY_LOGINS - 1));
}

#[test]
fn abandoned_logins_count_for_a_bounded_time_while_requests_keep_arriving() {
    let (mut scene, late) = Scene::clogged(0);
    assert_eq!(scene.end(&late, LoginOutcome::Abandoned), []);
    let begun = scene.now;
    while scene.now + ms(100) < begun + COUNTS_FOR {
        scene.now += ms(10);
        assert!(scene.arrive(2).len() < 2, "only a probe goes ahead");
        for request in [scene.requests - 1, scene.requests] {
            scene.queue.leave((request, 0), scene.now);
        }
    }
    scene.now += ms(100);
    scene.arrive(1);
    assert!(late.iter().all(|login| !scene.queue.logins.contains_key(login)));
}

#[test]
fn logins_that_were_abandoned_early_do_not_hold_up_a_burst_after_a_pause() {
    for (took, pause, admitted) in [(10, 300, 100), (100, 150, 0), (300, 300, 1)] {
        let mut scene = Scene::warm(ms(100));
        let earlier = scene.arrive(12);
        scene.now += ms(took);
        scene.end(&earlier, LoginOutcome::Abandoned);
        scene.now += ms(pause);
        assert_eq!(scene.arrive(100).len(), admitted, "{took} ms, {pause} ms");
    }
}

#[test]
fn late_logins_that_were_answered_do_not_hold_up_a_burst_after_a_longer_pause() {
    for (pause, admitted) in [(900, 0), (1_000, 100)] {
        let (mut scene, late) = Scene::clogged(0);
        scene.finish_after(ms(300), &late);
        scene.now += ms(pause);
        assert_eq!(scene.arrive(101).len() - 1, admitted, "{pause} ms");
    }
}

#[test]
fn a_login_in_time_shows_that_earlier_ones_are_lost() {
    let (mut scene, _) = Scene::clogged(2);
    let probe = scene.probe_after(TOLERABLE_DELAY);
    assert_eq!(scene.finish_after(FAST, &probe).len(), 1);
    assert_eq!(scene.arrive(100).len(), 100);
}

#[test]
fn only_quick_failures_double_the_logins() {
    let (mut scene, late) = Scene::clogged(100);
    assert_eq!(scene.end(&late[3..], LoginOutcome::TimedOut), []);
    let next = scene.end(&late[..3], LoginOutcome::Refused);
    assert_eq!(next.len(), 3);
    for (login, outcome, admitted) in [
        (next[0], LoginOutcome::Refused, 2),
        (next[1], LoginOutcome::Failed, 2),
        (next[2], LoginOutcome::Abandoned, 0),
    ] {
        assert_eq!(scene.end(&[login], outcome).len(), admitted, "{outcome:?}");
    }
}

#[test]
fn failures_stop_doubling_the_logins_while_many_admissions_are_not_fetched() {
    for outcome in [LoginOutcome::Refused, LoginOutcome::Failed] {
        let (mut scene, late) = Scene::clogged(100);
        let next = scene.end(&late, LoginOutcome::Refused);
        assert_eq!(next.len(), 8);
        // The first four are replaced by two each, and the others by one.
        assert_eq!(scene.end(&next, outcome).len(), 12, "{outcome:?}");
    }
}

#[test]
fn a_slow_spell_does_not_outlast_an_outage() {
    use LoginOutcome::{Failed, Refused};
    for (outcome, failures) in [(Refused, 7), (Refused, 8), (Failed, 7), (Failed, 8)] {
        let (mut scene, late) = Scene::clogged(100);
        scene.rivals = 0;
        let mut logins = scene.finish_after(ms(100), &late[..1]);
        for _ in 0..failures {
            logins = scene.end(&logins[..1], outcome);
        }
        scene.arrive(1_000);
        let admitted = scene.finish_after(ms(100), &logins[..1]).len();
        let has_risen = scene.queue.times.expected() > FAST;
        let rises = failures < MANY_LOGINS;
        assert_eq!([has_risen, admitted > 100], [rises; 2], "{failures} times {outcome:?}");
    }
}

/// A load balancer has one dead server among four, and the others are slow to authenticate.
#[test]
fn occasional_failures_do_not_keep_a_client_from_adapting_to_slow_logins() {
    use LoginOutcome::{Failed, Refused};
    for (outcome, delay) in [(Refused, 0), (Failed, 0), (Failed, 40), (Failed, 1_000)] {
        let (mut scene, late) = Scene::clogged(100);
        scene.finish_after(ms(300), &late);
        for _ in 0..10 {
            scene.arrive(10);
            let Some(probe) = scene.probe_after(PROBE_INTERVAL).pop() else { break };
            scene.now += ms(delay);
            let replacements = scene.end(&[probe], outcome);
            scene.arrive(10);
            scene.finish_after(ms(300), &replacements);
            if scene.queue.times.expected() > FAST {
                break;
            }
        }
        assert_eq!(scene.queue.times.expected(), ms(300), "{outcome:?} after {delay} ms");
    }
}

#[test]
fn a_login_that_breaks_off_is_replaced_unless_it_may_have_met_an_overload() {
    for (took, answer, admitted) in
        [(199, None, 7), (200, None, 0), (600, Some(FAST), 7), (600, Some(ms(300)), 0)]
    {
        let (mut scene, late) = Scene::clogged(100);
        if let Some(answer) = answer {
            let probe = scene.probe_after(TOLERABLE_DELAY);
            scene.finish_after(answer, &probe);
        }
        scene.now = late[0].at + ms(took);
        let next = scene.end(&late[..7], LoginOutcome::Failed);
        assert_eq!(next.len(), admitted, "{took} ms, {answer:?}");
    }
}

/// A distant server is full, or is down behind a proxy.
#[test]
fn logins_that_are_turned_away_after_their_usual_time_hold_nobody_up() {
    let mut scene = Scene::warm(ms(250));
    let logins = scene.arrive(100);
    scene.now += ms(250);
    scene.end(&logins, LoginOutcome::Failed);
    assert_eq!(scene.arrive(1).len(), 1);
    scene.now += ms(250);
    assert_eq!(scene.arrive(100).len(), 100);
}

#[test]
fn a_probe_follows_at_once_when_a_stalled_server_breaks_off_the_latest_login() {
    let (mut scene, late) = Scene::clogged(100);
    scene.now = late[0].at + TOLERABLE_DELAY;
    assert_eq!(scene.end(&late[..7], LoginOutcome::Failed), []);
    assert_eq!(scene.end(&late[7..], LoginOutcome::Failed).len(), 1);
    assert_eq!(scene.probe_after(TOLERABLE_DELAY).len(), 1, "the probes have not slowed down");
}

#[test]
fn only_a_handshake_that_explains_the_delay_empties_the_queue() {
    for (after, round_trip, admitted) in [(570, 600, 100), (570, 1, 0), (570, 100, 0), (0, 1, 0)] {
        let (mut scene, _) = Scene::clogged(100);
        scene.now += ms(after);
        scene.queue.note_handshake(ms(round_trip), scene.now);
        assert_eq!(scene.fetch().len(), admitted, "{round_trip} ms");
    }
}

#[test]
fn an_urgent_request_goes_ahead_only_while_the_server_keeps_up() {
    for (took, since, admitted) in [(FAST, 0, 1), (FAST, 300, 0), (ms(1_000), 0, 0)] {
        let (mut scene, late) = Scene::clogged(100);
        scene.finish_after(took, &late[..1]);
        scene.now += ms(since);
        scene.queue.admit_urgent((50, 0), scene.now);
        assert_eq!(scene.admitted([50]).len(), admitted);
    }
}

#[test]
fn the_clients_own_logins_keep_an_urgent_request_out_only_once_they_take_a_step() {
    for (took, rivals, admitted) in [(100, 0, 1), (100, 1, 0), (200, 0, 0)] {
        let mut scene = Scene::warm(ms(5));
        scene.rivals = rivals;
        let late = scene.arrive(30);
        scene.now += ms(30);
        assert_eq!(scene.arrive(100), []);
        scene.finish_after(ms(took), &late);
        scene.queue.admit_urgent((100, 0), scene.now);
        assert_eq!(scene.admitted([100]).len(), admitted, "{took}, {rivals}");
    }
}

impl Scene {
    /// The logins of a client without rivals have taken 300 ms once. Returns those that follow.
    fn after_slow_logins() -> (Self, Vec<Admission>) {
        let (mut scene, late) = Self::clogged(1_000);
        scene.rivals = 0;
        let next = scene.finish_after(ms(300), &late[..2]);
        assert_eq!(next.len(), 4);
        (scene, next)
    }

    /// The client expects logins of 300 ms. Returns some that are under way.
    fn raised() -> (Self, Vec<Admission>) {
        let (mut scene, next) = Self::after_slow_logins();
        let next = scene.finish_after(ms(300), &next[..1]);
        assert_eq!((next.len(), scene.expects_slow_logins()), (MANY_LOGINS, true));
        scene.rivals = 1_000;
        (scene, next)
    }

    fn expects_slow_logins(&self) -> bool {
        !self.queue.times.is_late(ms(300))
    }
}

#[test]
fn slow_logins_that_may_have_met_one_stall_raise_nothing() {
    let (mut scene, next) = Scene::after_slow_logins();
    assert_eq!(scene.finish_after(FAST, &next[..1]).len(), 2);
    assert!(!scene.expects_slow_logins());
}

#[test]
fn a_login_that_others_may_have_delayed_neither_raises_the_expected_time_nor_admits_more() {
    for (rivals, admitted) in [(60, 100), (80, 0)] {
        let (mut scene, next) = Scene::after_slow_logins();
        scene.rivals = rivals;
        scene.arrive(100);
        assert_eq!(scene.finish_after(ms(300), &next[..1]).len(), admitted);
        assert_eq!(scene.expects_slow_logins(), admitted > 0);
    }
}

#[test]
fn a_client_whose_releases_serve_most_of_the_queue_admits_only_urgent_requests_of_a_burst() {
    for (arrivals, admitted) in [(0, 1), (10, 0)] {
        let (mut scene, next) = Scene::after_slow_logins();
        scene.arrive(arrivals);
        scene.release(6, LastUse::Served);
        assert_eq!(scene.finish_after(ms(300), &next[..1]), []);
        assert!(!scene.expects_slow_logins());
        scene.queue.admit_urgent((500, 0), scene.now);
        assert_eq!(scene.admitted([500]).len(), admitted, "{arrivals}");
    }
}

#[test]
fn beside_rivals_only_a_severe_and_lasting_shortage_raises_the_expected_time() {
    for (backlog, then, releases, rivals, rises) in [
        (450, 450, 25, 40, true),
        (450, 450, 26, 40, false),
        (450, 450, 0, 100, false),
        (800, 450, 0, 40, false),
        (420, 1_500, 0, 40, false),
        (900, 900, 0, 40, false),
    ] {
        let (mut scene, late) = Scene::clogged(100);
        scene.rivals = rivals;
        assert_eq!(scene.finish_after(ms(backlog), &late).len(), 1);
        scene.arrive(100);
        scene.release(releases, LastUse::Served);
        let probe = scene.probe_after(PROBE_INTERVAL);
        scene.finish_after(ms(then), &probe);
        let case = format!("{backlog}, {then}, {releases}, {rivals}");
        assert_eq!(scene.queue.times.expected() > FAST, rises, "{case}");
    }
}

#[test]
fn a_mild_shortage_raises_the_expected_time_only_if_open_connections_are_much_quicker() {
    for (granted, grant_time, rises) in [(0, 50, true), (0, 60, false), (7, 50, false)] {
        let (mut scene, late) = Scene::clogged(100);
        scene.rivals = 3;
        scene.release(60, LastUse::Served);
        scene.finish_after(ms(450), &late);
        let probe = scene.probe_after(PROBE_INTERVAL);
        scene.arrive(100);
        scene.release(60, LastUse::Served);
        scene.queue.note_grant(0, granted, scene.now + ms(grant_time));
        scene.finish_after(ms(450), &probe);
        assert_eq!(scene.expects_slow_logins(), rises, "{granted}, {grant_time} ms");
    }
}

#[test]
fn beside_rivals_a_client_whose_connections_are_used_in_vain_opens_no_more() {
    for (rivals, served, in_vain, grant_time, grows) in [
        (3, 100, 5, 100, false),
        (0, 100, 5, 100, true),
        (3, 10, 5, 100, true),
        (3, 100, 0, 100, true),
        (3, 100, 5, 10, true),
    ] {
        let (mut scene, next) = Scene::after_slow_logins();
        scene.rivals = rivals;
        scene.arrive(300);
        scene.release(served, LastUse::Served);
        scene.release(in_vain, LastUse::InVain);
        scene.queue.note_grant(0, 0, scene.now + ms(grant_time));
        scene.finish_after(ms(300), &next[..1]);
        scene.queue.admit_urgent((500, 0), scene.now);
        let has_grown = [scene.expects_slow_logins(), !scene.admitted([500]).is_empty()];
        assert_eq!(has_grown, [grows; 2], "{rivals}, {served}, {in_vain}, {grant_time} ms");
    }
}

#[test]
fn any_number_of_rivals_delays_a_raise_only_for_a_bounded_time() {
    let (mut scene, late) = Scene::clogged(100);
    scene.finish_after(ms(300), &late);
    scene.arrive(100);
    let probe = scene.probe_after(ms(2_700));
    scene.finish_after(ms(300), &probe);
    assert!(scene.expects_slow_logins());
}

#[test]
fn a_shortage_that_releases_have_begun_to_relieve_raises_nothing() {
    let (mut scene, late) = Scene::clogged(100);
    scene.finish_after(ms(300), &late);
    scene.arrive(100);
    let probe = scene.probe_after(PROBE_INTERVAL);
    scene.release(1, LastUse::Served);
    scene.rivals = 10;
    scene.finish_after(ms(300), &probe);
    assert!(!scene.expects_slow_logins());
    let probe = scene.probe_after(PROBE_INTERVAL);
    scene.finish_after(ms(300), &probe);
    assert!(scene.expects_slow_logins(), "the shortage has returned");
}

#[test]
fn beside_rivals_uneven_logins_raise_the_expected_time_to_their_average() {
    let (mut scene, late) = Scene::clogged(100);
    for (login, took) in late.iter().zip([40, 440, 40, 440, 40]) {
        scene.finish_after(ms(took), &[*login]);
    }
    scene.arrive(100);
    let probe = scene.probe_after(PROBE_INTERVAL);
    scene.rivals = 10;
    scene.finish_after(ms(440), &probe);
    assert_eq!(scene.queue.times.expected(), ms(240));
}

#[test]
fn the_logins_that_have_met_a_stall_do_not_count_toward_a_raised_time() {
    let (mut scene, late) = Scene::clogged(100);
    // A server that resumes reads its connections in any order.
    for (login, took) in late.iter().zip([1_000, 120, 1_000, 1_000, 1_000]) {
        scene.finish_after(ms(took), &[*login]);
    }
    let probe = scene.probe_after(PROBE_INTERVAL);
    scene.arrive(100);
    scene.rivals = 0;
    scene.finish_after(ms(125), &probe);
    assert_eq!(scene.queue.times.expected(), ms(125));
}

#[test]
fn the_late_logins_of_two_separate_stalls_raise_nothing() {
    let (mut scene, late) = Scene::clogged(1);
    scene.rivals = 10;
    scene.finish_after(ms(450), &late);
    scene.now += ms(990);
    scene.arrive(100);
    let probe = scene.probe_after(ms(10));
    scene.finish_after(ms(450), &probe);
    assert!(!scene.expects_slow_logins());
}

#[test]
fn a_spell_goes_on_from_burst_to_burst_unless_releases_or_logins_have_kept_up() {
    for (releases, between, rises) in [(1, None, true), (2, None, false), (1, Some(FAST), false)] {
        let (mut scene, late) = Scene::clogged(2);
        scene.rivals = 10;
        let further = scene.finish_after(ms(450), &late);
        scene.arrive(1);
        scene.finish_after(ms(450), &further);
        scene.release(releases, LastUse::Served);
        scene.queue.leave((scene.requests, 0), scene.now);
        scene.now += ms(4_000);
        if let Some(took) = between {
            let single = scene.arrive(1);
            scene.finish_after(took, &single);
        }
        let burst = scene.arrive(MANY_LOGINS as u64);
        scene.now += ms(30);
        scene.arrive(100);
        scene.finish_after(ms(450), &burst[..1]);
        assert_eq!(scene.expects_slow_logins(), rises);
    }
}

#[test]
fn a_login_that_times_out_late_admits_nobody_and_drops_the_raised_time_unless_others_are_answered()
{
    for (took, answered, admitted, stays) in
        [(300, 0, 2, true), (550, 0, 0, false), (550, 1, 0, true)]
    {
        let (mut scene, next) = Scene::raised();
        if answered > 0 {
            scene.finish_after(ms(300), &next[..answered]);
        }
        scene.now = next[1].at + ms(took);
        assert_eq!(scene.end(&next[1..2], LoginOutcome::TimedOut).len(), admitted, "{took} ms");
        assert_eq!(scene.expects_slow_logins(), stays, "{took} ms");
    }
}

#[test]
fn only_many_logins_that_break_off_late_drop_the_raised_time() {
    for (took, failures, stays) in [(300, 8, true), (550, 7, true), (550, 8, false)] {
        let (mut scene, next) = Scene::raised();
        scene.now = next[0].at + ms(took);
        scene.end(&next[..failures], LoginOutcome::Failed);
        assert_eq!(scene.expects_slow_logins(), stays, "{failures} after {took} ms");
    }
}

#[test]
fn a_spell_does_not_include_a_time_in_which_logins_timed_out() {
    let (mut scene, late) = Scene::clogged(100);
    let further = scene.finish_after(ms(450), &late[..1]);
    scene.now += ms(5_000);
    let mut probe = scene.end(&further, LoginOutcome::TimedOut);
    probe.extend(scene.probe_after(Duration::ZERO));
    scene.finish_after(ms(450), &probe);
    assert!(!scene.expects_slow_logins());
}

#[test]
fn probes_are_rarer_at_a_server_that_answers_slowly() {
    let (mut scene, late) = Scene::clogged(100);
    scene.finish_after(ms(300), &late);
    assert_eq!(scene.probe_after(ms(900)), []);
    assert_eq!(scene.probe_after(ms(100)).len(), 1);
}

#[test]
fn a_raised_time_outlasts_slow_logins_that_a_later_one_has_overtaken() {
    let (mut scene, earlier) = Scene::raised();
    scene.now += ms(1);
    let later = scene.end(&earlier[..1], LoginOutcome::Unused);
    scene.finish_after(ms(300), &later);
    scene.finish_after(ms(1_300), &earlier[1..]);
    assert!(scene.expects_slow_logins());
}

#[test]
fn a_raised_time_is_dropped_if_more_logins_are_clearly_slower() {
    for (took, logins, stays) in [(600, 8, true), (1_500, 1, true), (1_000, 3, false)] {
        let (mut scene, next) = Scene::raised();
        scene.finish_after(ms(took), &next[..logins]);
        assert_eq!(scene.expects_slow_logins(), stays, "{logins} of {took} ms");
    }
}

#[test]
fn a_raised_time_is_dropped_only_once_logins_have_been_fast_for_a_while() {
    let (mut scene, next) = Scene::raised();
    scene.now += ms(1_000);
    let next = scene.finish_after(FAST, &next);
    assert!(scene.expects_slow_logins());
    scene.now += ms(1_000);
    scene.finish_after(FAST, &next[..1]);
    assert!(!scene.expects_slow_logins());
}

#[test]
fn ids_count_the_logins_between_two_connections() {
    assert_eq!(logins_between(Some(500), Some(503)), Some(3));
    assert_eq!(logins_between(Some(500), Some(7)), Some(7), "the server has restarted");
    assert_eq!(logins_between(None, Some(7)), None);
    assert_eq!(logins_between(Some(7), None), None);
}
