use super::*;

const FAST: Duration = Duration::from_millis(1);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A queue whose requests are numbered in the order of their arrival. Connections are numbers too.
struct Scene {
    queue: LoginQueue<u64, u64>,
    now: Instant,
    requests: u64,
}

impl Scene {
    fn cold() -> Self {
        let now = Instant::now();
        Self { queue: LoginQueue::new(now), now, requests: 0 }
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
        self.queue.ask((request, 0), &request, self.now)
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
        let woken = self.queue.take_woken();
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
        self.end(logins, LoginOutcome::Answered(took))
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
    let admitted = scene.end(&late[..1], LoginOutcome::Answered(FAST));
    assert_eq!(Vec::from_iter(admitted.iter().map(|login| login.rank.0)), [1, 11]);
}

#[test]
fn logins_double_only_while_they_are_in_time() {
    let (mut scene, late) = Scene::clogged(100);
    assert_eq!(scene.finish_after(ms(1_000), &late), []);
    let mut logins = scene.probe_after(Duration::ZERO);
    for count in [1, 2, 4, 8] {
        assert_eq!(logins.len(), count);
        logins = scene.finish_after(FAST, &logins);
    }
    assert_eq!(scene.finish_after(ms(250), &logins), []);
}

#[test]
fn tolerable_logins_double_only_if_no_release_serves_the_queue() {
    for (releases, last_use, admitted) in [
        (0, LastUse::Served, 2),
        (160, LastUse::InVain, 2),
        (160, LastUse::Served, 0),
        (120, LastUse::Served, 5),
    ] {
        let (mut scene, late) = Scene::clogged(160);
        scene.release(releases, last_use);
        scene.arrive(4);
        assert_eq!(scene.finish_after(ms(100), &late[..1]).len(), admitted, "{releases}");
    }
}

#[test]
fn probes_are_rarer_while_releases_serve_the_queue() {
    for (releases, probes) in [(0, 10), (20, 2)] {
        let (mut scene, _) = Scene::clogged(2);
        let mut count = 0;
        for _ in 0..10 {
            for _ in 0..releases {
                scene.arrive(1);
                scene.release(1, LastUse::Served);
            }
            scene.arrive(1);
            count += scene.probe_after(TOLERABLE_DELAY).len();
        }
        assert_eq!(count, probes);
    }
}

#[test]
fn the_last_request_keeps_the_time_of_the_probes() {
    let (mut scene, _) = Scene::clogged(3);
    assert_eq!(scene.ask(11), QueueAnswer::Wait(None));
    scene.queue.leave((12, 0), scene.now);
    assert_eq!(scene.queue.take_woken(), [11]);
    assert!(matches!(scene.ask(11), QueueAnswer::Wait(Some(_))));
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
fn abandoned_logins_count_for_a_bounded_time() {
    let (mut scene, late) = Scene::clogged(1);
    assert_eq!(scene.end(&late, LoginOutcome::Abandoned), []);
    scene.queue.leave((10, 0), scene.now);
    assert_eq!(scene.arrive(1), []);
    scene.queue.leave((11, 0), scene.now);
    scene.now += COUNTS_FOR;
    assert_eq!(scene.arrive(100).len(), 100);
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
    assert_eq!(scene.end(&late[3..], LoginOutcome::Failed), []);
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
    for (took, admitted) in [(FAST, 1), (ms(1_000), 0)] {
        let (mut scene, late) = Scene::clogged(100);
        scene.finish_after(took, &late[..1]);
        scene.queue.admit_urgent((50, 0), scene.now);
        assert_eq!(scene.admitted([50]).len(), admitted);
    }
}

impl Scene {
    /// Lets probes take these times, one after the other. Returns what the last one admits.
    fn slow_probes(&mut self, times: &[u64], releases: u64) -> Vec<Admission> {
        let mut admitted = Vec::new();
        for took in times {
            assert_eq!(admitted, []);
            let probe = self.probe_after(PROBE_INTERVAL);
            self.release(releases, LastUse::Served);
            admitted = self.finish_after(ms(*took), &probe);
        }
        admitted
    }
}

#[test]
fn slow_probes_raise_the_expected_time_only_if_releases_do_not_serve_the_queue() {
    for (releases, admitted) in [(0, 2), (60, 0)] {
        let (mut scene, late) = Scene::clogged(400);
        scene.finish_after(ms(500), &late);
        assert_eq!(scene.slow_probes(&[300, 500, 250, 400], releases).len(), admitted);
    }
}

#[test]
fn probes_that_meet_a_stall_do_not_raise_the_expected_time() {
    let (mut scene, _) = Scene::clogged(100);
    let probes = Vec::from_iter((0..20).flat_map(|_| scene.probe_after(TOLERABLE_DELAY)));
    assert_eq!(probes.len(), 20);
    assert_eq!(scene.finish_after(ms(5_000), &probes), []);
}

#[test]
fn a_raised_time_is_dropped_if_more_logins_are_slower_still_or_all_are_fast_again() {
    for then in [ms(2_000), FAST] {
        let (mut scene, late) = Scene::clogged(400);
        scene.finish_after(ms(500), &late);
        let mut logins = scene.slow_probes(&[500; 4], 0);
        while logins.len() < MANY_LOGINS {
            logins = scene.finish_after(ms(600), &logins);
        }
        assert!(!scene.queue.times.is_late(ms(500)));
        scene.finish_after(then, &logins);
        assert!(scene.queue.times.is_late(ms(500)));
    }
}
