//! Which silent members are ended, and which members are safe.

use super::*;

fn suspect(client: u64, member: HolderId) -> Suspect {
    Suspect { client, known_by: KnownBy::Member(member) }
}

/// A further ping of a reap scan. The response channels of the pings before it stay open.
fn asks_again(number: u32) -> [Output; 2] {
    let ask = Output::Ask { number, exact: false, is_brief: false, drop: vec![], audience: ALL };
    [Output::OpenResponse(number), ask]
}

/// Returns a contender whose reap scan has begun. It has pinged `others`, one of which is silent,
/// and `listed` are on the first list.
fn calling(others: u64, listed: &[Suspect]) -> Bench {
    let mut bench = Bench::asking(Mode::Exclusive, others);
    bench.count_until(Timer::ReapScan, others + 1);
    assert_eq!(
        bench.fire(Timer::ReapScan),
        [[Output::FindMembers, Output::ListMembers], asks(1, false)].concat()
    );
    bench.on(Input::Listed(Some(listed.to_vec())));
    bench.run_ping(1, others);
    bench
}

/// Counts and pings again until the time of the silent members is over. Returns the number of
/// further pings.
fn until_judged(bench: &mut Bench, members: u64) -> u32 {
    let mut pings = 0;
    loop {
        bench.count_until_any(members, &[Timer::AskAgain, Timer::ReapScan]);
        if bench.contender.next_timer().is_some_and(|(_, timer)| timer == Timer::ReapScan) {
            return pings;
        }
        pings += 1;
        assert_eq!(bench.fire(Timer::AskAgain), asks_again(1 + pings));
        bench.run_ping(1 + pings, members - 1);
    }
}

/// Lets the members' time to answer a reap scan run out. The contender then counts and lists them
/// again, and gets `members` and `now` as the replies. Returns its `Reap` outputs.
fn judges(bench: &mut Bench, members: u64, now: &[Suspect]) -> Vec<Output> {
    assert_eq!(bench.fire(Timer::ReapScan), [Output::Count(ALL)]);
    assert_eq!(bench.on(Input::Counted { members, audience: ALL }), [Output::ListMembers]);
    let outputs = bench.on(Input::Listed(Some(now.to_vec())));
    outputs.into_iter().filter(|output| matches!(output, Output::Reap(_))).collect()
}

#[test]
fn a_member_is_ended_only_if_it_is_on_both_lists() {
    let legacy = Suspect { client: 4, known_by: KnownBy::Legacy };
    let listed = [suspect(1, LOW), suspect(2, HIGH), suspect(3, ME), legacy];
    let mut bench = calling(2, &listed);
    let called = bench.now;
    bench.pong(1, HIGH, waiting(Mode::Exclusive));
    until_judged(&mut bench, 3);
    // A reap scan lists the members at its start and at its end. Member 5 has joined in between, so
    // it is only on the second list and must not be reaped.
    let now = [&listed[..], &[suspect(5, HolderId(0x777))]].concat();
    let killed = judges(&mut bench, 3, &now);
    assert_eq!(killed, [Output::Reap(listed[0]), Output::Reap(legacy)]);
    assert_eq!(bench.now, called + TIMING.unavailable);
}

/// The count stays the same if one member dies before it answers and another joins. Only a new ping
/// resolves that.
#[test]
fn an_unanswered_ping_is_repeated_less_and_less_often() {
    let mut bench = calling(1, &[suspect(1, LOW)]);
    let called = bench.now;
    bench.count_until(Timer::AskAgain, 2);
    assert_eq!(bench.fire(Timer::AskAgain), asks_again(2));
    assert!(bench.now <= called + TIMING.ask_again * 2, "{:?}", bench.now - called);
    bench.run_ping(2, 1);
    assert_eq!(bench.pong(2, HIGH, waiting(Mode::Exclusive)), [Output::Granted]);

    let pings = until_judged(&mut calling(1, &[suspect(1, LOW)]), 2);
    assert!((2..=4).contains(&pings), "{pings} pings within unavailable_timeout");
}

/// Returns when the reap scan is due after a waiter has repeated its ping every 100 ms for 3 s, as
/// it does while members keep leaving.
fn scan_due_after_early_pings() -> Time {
    let mut bench = Bench::asking(Mode::Exclusive, 2);
    for number in 1..=30 {
        bench.now += Duration::from_millis(100);
        bench.contender.recheck(bench.now);
        bench.outputs();
        bench.run_ping(number, 2);
    }
    bench.contender.due(Timer::ReapScan).unwrap()
}

#[test]
fn repeated_pings_do_not_put_off_a_scan() {
    assert!(scan_due_after_early_pings() < 2 * TIMING.unavailable);
    #[cfg(feature = "mutants")]
    {
        let _fault = crate::protocol::MutantSwitch::new(Some(Mutant::PutOffScan));
        assert!(scan_due_after_early_pings() > 3 * TIMING.unavailable);
    }
}

#[test]
fn members_that_come_and_go_do_not_save_a_silent_one() {
    let mut bench = calling(1, &[suspect(1, LOW)]);
    until_judged(&mut bench, 4);
    assert_eq!(judges(&mut bench, 3, &[suspect(1, LOW)]), [Output::Reap(suspect(1, LOW))]);
}

/// A member that is far away, or on a busy host, may take up to `unavailable` to answer.
#[test]
fn a_late_answer_to_the_first_ping_of_a_reap_scan_counts() {
    let mut bench = calling(1, &[suspect(1, LOW)]);
    assert!(until_judged(&mut bench, 2) > 1);
    bench.pong(1, LOW, held(Mode::Exclusive));
    assert_eq!(judges(&mut bench, 2, &[suspect(1, LOW)]), []);
}

#[test]
fn a_member_that_pings_is_not_ended() {
    let mut bench = calling(1, &[suspect(1, LOW)]);
    let asker = Asker::Member { id: LOW, wants: Mode::Exclusive, shared_id: None, ticket: None };
    bench.on(Input::Ping(Ping::new(ReplyTo::Token(LOW.0), asker, ALL)));
    until_judged(&mut bench, 2);
    assert_eq!(judges(&mut bench, 2, &[suspect(1, LOW)]), []);
}

#[test]
fn a_member_that_answers_during_the_second_list_is_not_ended() {
    let mut bench = calling(1, &[suspect(1, LOW)]);
    let pings = until_judged(&mut bench, 2);
    assert_eq!(bench.fire(Timer::ReapScan), [Output::Count(ALL)]);
    bench.on(Input::Counted { members: 2, audience: ALL });
    let answered = bench.pong(1 + pings, LOW, held(Mode::Exclusive));
    assert_eq!(answered, [Output::Queued { ahead: 0 }]);
    assert_eq!(bench.on(Input::Listed(Some(vec![suspect(1, LOW)]))), []);
}

#[test]
fn a_contender_that_was_stopped_ends_no_member() {
    let mut bench = calling(1, &[suspect(1, LOW)]);
    bench.now += Duration::from_secs(60);
    let outputs = bench.on(Input::Timer(Timer::ReapScan));
    assert!(
        matches!(outputs[..], [Output::ListMembers, _, Output::Ask { number: 2, .. }]),
        "{outputs:?}"
    );
}

/// A server that was stuck and then goes on has not given the members time to answer.
#[test]
fn the_time_to_answer_begins_with_the_echo() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.count_until(Timer::ReapScan, 2);
    bench.fire(Timer::ReapScan);
    bench.now += TIMING.unavailable * 3;
    assert_eq!(
        bench.on(Input::Timer(Timer::AskAgain)),
        [],
        "no second ping while the server holds the first one back"
    );
    bench.on(Input::Listed(Some(vec![suspect(1, LOW)])));
    bench.run_ping(1, 1);
    let passed_on = bench.now;
    until_judged(&mut bench, 2);
    bench.fire(Timer::ReapScan);
    assert_eq!(bench.now, passed_on + TIMING.unavailable);
}

#[test]
fn without_a_list_no_member_is_ended() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.count_until(Timer::ReapScan, 2);
    bench.fire(Timer::ReapScan);
    bench.on(Input::Listed(None));
    bench.run_ping(1, 1);
    until_judged(&mut bench, 2);
    let outputs = bench.fire(Timer::ReapScan);
    assert!(matches!(outputs[..], [Output::ListMembers, _, Output::Ask { .. }]), "{outputs:?}");
}

/// `CLIENT LIST` costs the server more the more connections it has. So one waiter does it for all.
#[test]
fn a_waiter_with_time_leaves_the_reap_scan_to_the_first() {
    let mut bench = Bench::asking(Mode::Exclusive, 2);
    bench.pong(0, LOW, waiting(Mode::Exclusive));
    let first_turn = bench.now + TIMING.unavailable;
    assert!(bench.contender.due(Timer::ReapScan) < Some(first_turn), "it may be cancelled soon");
    bench.contender.timeout = Some(first_turn * 2);
    assert!(bench.contender.due(Timer::ReapScan) >= Some(first_turn));
    assert!(
        bench.contender.due(Timer::AskAgain) < Some(first_turn),
        "a later waiter must still repeat its ping"
    );
}

fn announcing(client: u64, seconds: u64) -> Suspect {
    let timeouts = crate::protocol::HoldTimeouts::session(Duration::from_secs(seconds), Time::ZERO);
    suspect(client, HolderId(timeouts.announce_in(client.into())))
}

/// Plays a server on which the `listed` members stay silent. Returns the next one that is reaped.
fn next_reaped(bench: &mut Bench, listed: &[Suspect], has_old_notes: bool) -> Suspect {
    let others = listed.len() as u64;
    let (mut outputs, mut reaped) = (VecDeque::new(), None);
    loop {
        let input = match outputs.pop_front() {
            None => match reaped {
                Some(suspect) => return suspect,
                None => {
                    let (at, timer) = bench.contender.next_timer().unwrap();
                    bench.now = bench.now.max(at);
                    Input::Timer(timer)
                }
            },
            Some(Output::Count(audience)) => Input::Counted { members: others + 1, audience },
            Some(Output::ListMembers) => Input::Listed(Some(listed.to_vec())),
            Some(Output::Note { suspect, .. }) if has_old_notes => Input::LongSilent(suspect),
            Some(Output::Ask { number, .. }) => {
                assert!(bench.contender.open_pings().count() <= 8, "too many response channels");
                bench.run_ping(number, others);
                continue;
            }
            Some(Output::Reap(suspect)) => {
                assert_eq!(reaped.replace(suspect), None);
                continue;
            }
            Some(_) => continue,
        };
        outputs.extend(bench.on(input));
    }
}

#[test]
fn each_member_is_reaped_after_the_time_that_it_announces() {
    let listed = [suspect(1, LOW), announcing(2, 48), announcing(3, 480)];
    let mut bench = calling(3, &listed);
    let called = bench.now;
    for (suspect, seconds) in listed.into_iter().zip([1, 49, 490]) {
        assert_eq!(next_reaped(&mut bench, &listed, false), suspect);
        assert_eq!(bench.now - called, Duration::from_secs(seconds));
    }
}

#[test]
fn an_old_note_ends_the_time_of_a_member() {
    let listed = [suspect(1, LOW), announcing(2, 60)];
    let mut bench = calling(2, &listed);
    assert_eq!(next_reaped(&mut bench, &listed, true), listed[1]);
    assert!(bench.now < TIMING.unavailable / 4);
}

#[test]
fn a_shared_connection_that_missed_the_ping_is_not_reaped() {
    let known_by = KnownBy::SharedConnection(crate::protocol::SharedConnectionId(7));
    let listed = [suspect(1, LOW), Suspect { client: 2, known_by }];
    let mut bench = calling(2, &listed);
    bench.on(Input::Absent(vec![listed[1]]));
    bench.run_ping(2, 2);
    assert_eq!(next_reaped(&mut bench, &listed, false), listed[0]);
}

#[test]
fn a_member_that_left_before_the_ping_and_came_back_is_not_reaped() {
    let listed = [announcing(1, 2), announcing(2, 4)];
    let mut bench = Bench::asking(Mode::Exclusive, 2);
    bench.count_until(Timer::ReapScan, 3);
    bench.fire(Timer::ReapScan);
    assert_eq!(
        bench.on(Input::Listed(Some(listed.to_vec()))),
        [Output::CheckPresence(listed.to_vec())]
    );
    bench.run_ping(1, 1);
    bench.now += Duration::from_secs(1);
    bench.on(Input::Absent(vec![listed[0]]));
    let counted = bench.now;
    assert_eq!(next_reaped(&mut bench, &listed, false), listed[1]);
    assert_eq!(bench.now - counted, listed[1].allowed_silence());
}

#[test]
fn a_second_list_that_comes_late_ends_no_member() {
    let mut bench = calling(1, &[suspect(1, LOW)]);
    until_judged(&mut bench, 2);
    bench.fire(Timer::ReapScan);
    bench.on(Input::Counted { members: 2, audience: ALL });
    bench.now += Duration::from_secs(5);
    let outputs = bench.on(Input::Listed(Some(vec![suspect(1, LOW)])));
    assert!(matches!(outputs[..], [Output::ListMembers, _, Output::Ask { .. }]), "{outputs:?}");
}

fn searches_after_a_count(bench: &mut Bench, members: u64) -> bool {
    bench.on(Input::Counted { members, audience: ALL }).contains(&Output::FindMembers)
}

#[test]
fn only_a_member_that_is_silent_and_not_on_the_list_is_searched_for() {
    let mut bench = calling(2, &[suspect(1, LOW)]);
    assert!(searches_after_a_count(&mut bench, 3));
    bench.pong(1, HIGH, waiting(Mode::Exclusive));
    assert!(!searches_after_a_count(&mut bench, 3));

    let mut bench = calling(2, &[suspect(1, LOW)]);
    bench.pong(1, LOW, held(Mode::Exclusive));
    assert!(searches_after_a_count(&mut bench, 3));
}

#[test]
fn the_time_of_a_member_from_the_list_cache_begins_with_a_new_scan() {
    let (mut bench, listed) = (calling(1, &[]), [suspect(1, LOW)]);
    bench.now += TIMING.unavailable / 2;
    let (found, outputs) = (bench.now, bench.on(Input::Found));
    assert!(
        matches!(outputs[..], [Output::ListMembers, _, Output::Ask { number: 2, .. }]),
        "{outputs:?}"
    );
    bench.on(Input::Listed(Some(listed.to_vec())));
    bench.run_ping(2, 1);
    assert_eq!(next_reaped(&mut bench, &listed, false), listed[0]);
    assert_eq!(bench.now - found, TIMING.unavailable);
}

#[test]
fn the_age_of_a_shared_second_list_counts_from_when_it_was_asked_for() {
    for (age, is_reaped) in [(0, true), (2, false)] {
        let mut bench = calling(1, &[suspect(1, LOW)]);
        until_judged(&mut bench, 2);
        bench.fire(Timer::ReapScan);
        bench.on(Input::Counted { members: 2, audience: ALL });
        bench.now += Duration::from_secs(5);
        bench.on(Input::ListAsked(bench.now - Duration::from_secs(age)));
        let outputs = bench.on(Input::Listed(Some(vec![suspect(1, LOW)])));
        assert_eq!(outputs.contains(&Output::Reap(suspect(1, LOW))), is_reaped);
    }
}

#[test]
fn a_scan_without_echoes_keeps_few_channels_and_counts_from_the_next_echo() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.fire_only(Timer::ReapScan);
    bench.on(Input::Listed(Some(vec![suspect(1, LOW)])));
    for number in 1..100 {
        bench.on(Input::Asked { number, count: Count::Beside { receivers: 2, members: 2 } });
        bench.fire_only(Timer::AskAgain);
    }
    // Ping 0 was sent before the list was made, so its echo must not start the members' time to
    // answer.
    bench.on(Input::Ping(bench.own_ping(0)));
    assert_eq!(bench.contender.due(Timer::ReapScan), None);
    bench.run_ping(100, 1);
    assert_eq!(bench.contender.due(Timer::ReapScan), Some(bench.now + TIMING.unavailable));
    assert_eq!(Vec::from_iter(bench.contender.open_pings()), Vec::from_iter((1..=16).chain([100])));
}
