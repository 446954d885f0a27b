//! When a waiter goes into the line, whom it calls, and when it comes back.

use std::collections::VecDeque;

use super::super::line::{Line, Waiter};
use super::*;
use crate::protocol::Counter;

const OWN: Ticket = Ticket(80);
const LEAVES: Output = Output::LeaveLine { confirm: false };
const JOINS: Output = takes_seat(LineAtJoin::Outside);
const FOLLOWS_CALL: [Output; 2] = [Output::Unqueued, takes_seat(LineAtJoin::Leave)];
const CHECKS: Output = Output::AskAlive { audience: ALL, answers_to: OWN };

const fn takes_seat(line: LineAtJoin) -> Output {
    Output::Join { number: 1, seated: true, count: None, line }
}

fn ms(count: u64) -> Time {
    Time::from_millis(count)
}

fn writer(timeout: Option<Time>) -> Bench {
    let timing = Timing { channel_waiters: 3, non_blocking: timeout == Some(ms(0)), ..TIMING };
    let contender = Contender::new(ME, Mode::Exclusive, timing).until(timeout);
    let mut bench = Bench { contender, now: Time::ZERO };
    bench.outputs();
    bench
}

/// Returns a waiter in the line whose first call has no reply yet.
pub(super) fn in_line(timeout: Option<Time>) -> Bench {
    let mut bench = writer(timeout);
    let leaves = [
        Output::MetLine(true),
        Output::LeaveForLine { known: false, keeps_line: false },
        Output::DrawTicket,
    ];
    let of_try = bench.contender.timing().non_blocking.then_some(Output::MetCrowd(true));
    assert_eq!(bench.on(joined(5, 7)), [of_try.as_slice(), &leaves].concat());
    assert_eq!(bench.on(Input::Unsubscribed), []);
    assert_eq!(bench.on(Input::Drawn(Some(OWN))), [Output::EnterLine, calls_as(Cause::Entered, 4)]);
    bench
}

fn calls(seats: u32) -> Output {
    calls_as(Cause::Other, seats)
}

fn calls_as(cause: Cause, seats: u32) -> Output {
    Output::Call(Call { seats, count: 1, cause, come: Come::UNCALLED })
}

fn patient_waiter(jitter: u32) -> Waiter {
    let unavailable = ms(1_000);
    Waiter {
        unavailable,
        timeout: None,
        is_heir: false,
        hand_over_trips: 1,
        leaves_early: false,
        jitter,
    }
}

/// Returns the reply to a call that has found all seats taken.
fn full(length: u32) -> Input {
    Input::Called(Some(Front { length: Some(length), seated: 4, members: 4, called: None }))
}

/// Returns the reply to a call that has found no seat taken, in a line that begins with ticket 1.
fn called(first: u64, last: u64) -> Input {
    let called = Some(Called { head: Ticket(1), first: Ticket(first), last: Ticket(last) });
    Input::Called(Some(Front { length: Some(9), seated: 0, members: 0, called }))
}

#[test]
fn a_writer_stays_if_there_is_no_crowd_and_no_line() {
    for (members, line, stays) in [(4, 0, true), (5, 0, false), (2, 1, false), (1, 1, false)] {
        let outputs = writer(None).on(joined(members, line));
        assert_eq!(matches!(outputs[..], [Output::TakeSeat, Output::Ask { .. }]), stays);
        assert_eq!(outputs.contains(&Output::DrawTicket), !stays);
    }
    assert!(matches!(Bench::new(Mode::Shared).on(joined(40, 9))[..], [Output::Ask { .. }]));
}

#[test]
fn a_writer_comes_back_if_the_server_refuses_a_ticket_or_a_call() {
    let mut bench = writer(None);
    bench.on(joined(5, 0));
    bench.on(Input::Drawn(None));
    assert_eq!(bench.on(Input::Unsubscribed)[..2], [Output::Unqueued, JOINS]);
    assert_eq!(bench.contender.phase(), Phase::Waiting);
    assert_eq!(in_line(None).on(Input::Called(None))[..2], FOLLOWS_CALL);
}

#[test]
fn a_called_waiter_goes_behind_a_far_lower_ticket_whose_id_the_call_has_not_named() {
    for (ticket, goes_behind) in
        [(Some(Ticket(75)), true), (Some(Ticket(76)), false), (None, false)]
    {
        let mut bench = in_line(None);
        bench.on(Input::Come(Come::UNCALLED));
        bench.run_ping(1, 1);
        let standing = waiting(Mode::Exclusive);
        let record = Record { id: MemberId::Hex(HIGH), shared_id: None, ticket, standing };
        let outputs = bench.on(Input::Pong { number: 1, record });
        assert_eq!(outputs.contains(&BACKS_OFF), goes_behind, "{outputs:?}");
    }
}

#[test]
fn a_call_names_no_newcomer_that_has_answered_on_its_way_into_the_line() {
    for (ticket, after) in [(None, ME), (Some(Ticket(79)), HIGH)] {
        let mut bench = in_line(None);
        bench.on(Input::Come(Come::UNCALLED));
        bench.run_ping(1, 1);
        let standing = waiting(Mode::Exclusive);
        let record = Record { id: MemberId::Hex(HIGH), shared_id: None, ticket, standing };
        bench.on(Input::Pong { number: 1, record });
        let outputs = bench.on(Input::Stop(Stop::Release));
        let Some(Output::Call(call)) = outputs.last() else { panic!("{outputs:?}") };
        assert_eq!(call.come.after, after);
    }
}

#[test]
fn a_called_waiter_follows_the_caller_and_calls_the_next_one() {
    let mut bench = in_line(None);
    let (after, passed) = (HolderId(7 << 80), Some(Passed { head: Ticket(1), until: Ticket(3) }));
    assert_eq!(bench.on(Input::Follows(after)), []);
    let outputs = bench.on(Input::Come(Come { after: LOW, passed }));
    let id = bench.contender.id();
    assert!(id > after && id.0 as u64 == ME.0 as u64, "{id}");
    let come = Come { after: id, passed };
    let call = |cause| Output::Call(Call { seats: 4, count: 1, cause, come });
    assert_eq!(outputs[..2], FOLLOWS_CALL);
    assert_eq!(outputs[2], call(Cause::Joined));
    assert!(matches!(outputs[3..], [Output::Ask { number: 1, .. }]));
    assert_eq!(bench.on(Input::Come(Come::UNCALLED)), []);
    bench.run_ping(1, 0);
    assert_eq!(bench.on(Input::Stop(Stop::Release)), [LEAVE, call(Cause::Other)]);
}

#[test]
fn a_waiter_that_gives_up_calls_once() {
    let mut bench = in_line(None);
    assert_eq!(
        bench.on(Input::Stop(Stop::Cancel)),
        [Output::LeaveLine { confirm: true }, calls_as(Cause::GaveUp, 4)]
    );
    assert_eq!(bench.on(Input::Come(Come::UNCALLED)), []);
    assert_eq!(bench.on(Input::Unsubscribed), [Output::Gone]);
}

#[test]
fn a_waiter_that_backs_off_keeps_its_seat() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    let foreign = Standing::Foreign(ForeignStanding::Exclusive);
    assert_eq!(bench.pong(0, HIGH, foreign), [Output::Queued { ahead: 0 }, BACKS_OFF]);
    bench.on(Input::Unsubscribed);
    let outputs = bench.on(Input::Stop(Stop::Timeout));
    assert!(matches!(outputs[..], [Output::DropSeat { confirm: true }, Output::Call(_)]));
}

#[test]
fn a_waiter_looks_less_often_the_longer_it_waits() {
    for (length, most) in [(4, 1.0..=1.5), (1_000, 2.0..=3.0)] {
        let mut bench = in_line(None);
        assert_eq!(bench.on(full(length)), [Output::Queued { ahead: length as usize + 2 }]);
        let mut gaps = Vec::new();
        for _ in 0..20 {
            let before = bench.now;
            assert_eq!(bench.fire_only(Timer::Look), [calls(1)]);
            assert_eq!(bench.on(full(length)), []);
            gaps.push((bench.now - before).as_secs_f64());
        }
        assert!(gaps.is_sorted() && most.contains(&gaps[19]), "{gaps:?}");
    }
}

#[test]
fn waiters_that_do_not_come_are_passed_over_in_growing_steps() {
    let mut bench = in_line(None);
    bench.on(called(1, 1));
    for (first, last, count) in
        [(1, 1, 2), (2, 3, 4), (4, 7, 8), (8, 15, 16), (16, 31, 32), (32, 63, 64)]
    {
        assert!(matches!(bench.fire_only(Timer::Call)[..], [Output::Call(Call { count: 1, .. })]));
        let passed = Some(Passed { head: Ticket(1), until: Ticket(last + 1) });
        let wider =
            Call { seats: 4, count, cause: Cause::Other, come: Come { passed, ..Come::UNCALLED } };
        assert_eq!(bench.on(called(first, first)), [Output::Call(wider)]);
        bench.on(called(last + 1, (last + u64::from(count)).min(OWN.0)));
    }
    assert_eq!((bench.now, bench.contender.due(Timer::Call)), (ms(600), None));
}

#[test]
fn a_line_that_moves_passes_over_nobody() {
    let mut bench = in_line(None);
    bench.on(called(1, 1));
    bench.fire_only(Timer::Call);
    assert_eq!(bench.on(called(2, 2)), []);
    assert_eq!(bench.contender.due(Timer::Call), None);
}

#[test]
fn silent_members_make_room_for_one_more_waiter() {
    let mut bench = in_line(None);
    bench.on(full(1));
    assert_eq!(bench.fire_only(Timer::LivenessCheck), [CHECKS]);
    assert_eq!(bench.fire_only(Timer::LivenessCheck), [calls(5)]);
    bench.on(called(1, 1));
    bench.fire_only(Timer::Call);
    assert_eq!(bench.on(called(1, 1))[..2], FOLLOWS_CALL, "the first waiter is silent, too");
    assert!(bench.now < ms(226), "{:?}", bench.now);
}

#[test]
fn of_a_burst_of_waiters_one_asks_soon_and_all_together_seldom() {
    const WAITERS: u32 = 200;
    let gap = |number| {
        let jitter = number * 65_536 / WAITERS;
        let waiter = patient_waiter(jitter);
        let (mut line, out) = (Line::new(4), &mut VecDeque::new());
        line.enter(ms(0), waiter, out);
        line.on_reply(
            ms(0),
            Some(Front { length: Some(WAITERS), seated: 4, members: 4, called: None }),
            out,
        );
        line.on_alive(ms(0), true, out);
        line.due(Timer::LivenessCheck).unwrap().as_secs_f64()
    };
    assert!(gap(1) < 5.0, "{} s", gap(1));
    assert!(gap(WAITERS - 1) <= 7.0, "{} s", gap(WAITERS - 1));
    // One liveness check serves a block of 16 waiters, so only the block's shortest gap counts. In
    // the worst case, each of the line's shortest gaps is in another block.
    let rate: f64 = (0..WAITERS.div_ceil(16)).map(|number| 1.0 / gap(number)).sum();
    assert!(rate < 4.0, "{rate} questions a second");
}

#[test]
fn later_questions_are_answered_to_the_block_and_spare_a_crowd_of_readers() {
    for (members, asked) in [(5, Audience::All), (100, Audience::Writers)] {
        let mut bench = in_line(None);
        bench.on(Input::Called(Some(Front { length: Some(9), seated: 4, members, called: None })));
        for check in [CHECKS, Output::AskAlive { audience: asked, answers_to: OWN.block(1) }] {
            assert_eq!(bench.fire_only(Timer::LivenessCheck), [check]);
            bench.on(Input::Alive);
        }
    }
}

#[test]
fn a_wrong_count_shortens_the_line_only_by_degrees() {
    let waiter = patient_waiter(32_768);
    let (mut line, out) = (Line::new(4), &mut VecDeque::new());
    line.enter(ms(0), waiter, out);
    let mut first_question = |length| {
        line.on_reply(ms(0), Some(Front { length, seated: 4, members: 4, called: None }), out);
        let due = line.due(Timer::LivenessCheck).unwrap();
        line.on_timer(ms(0), Timer::Look, out);
        due
    };
    let by_true_count = first_question(Some(900));
    let by_guesses = [None; 30].map(first_question);
    assert!(by_guesses[0] > by_true_count / 2 && by_guesses[29] < ms(200), "{by_guesses:?}");
}

#[test]
fn a_wrong_count_does_not_move_a_waiter_ahead() {
    let waiter = patient_waiter(32_768);
    let (mut line, out) = (Line::new(4), &mut VecDeque::new());
    line.enter(ms(0), waiter, out);
    for length in [Some(900), None, None, Some(890)] {
        line.on_reply(ms(0), Some(Front { length, seated: 4, members: 4, called: None }), out);
        line.on_timer(ms(0), Timer::Look, out);
    }
    out.retain(|output| matches!(output, Output::Queued { .. }));
    assert_eq!(*out, [902, 892].map(|ahead| Output::Queued { ahead }));
}

/// An acquire can time out only after it has been told its place in the queue. With a short
/// timeout, a waiter in a short line is told that place when a member answers its liveness check.
/// If nobody answers, it has to join the lock channel.
#[test]
fn a_short_acquire_learns_its_place_only_from_a_sign_of_life() {
    for timeout in [0, 30].map(ms) {
        let asks = || {
            let mut bench = in_line(Some(timeout));
            assert_eq!(bench.on(full(2)), [CHECKS]);
            bench
        };
        assert_eq!(asks().on(Input::Alive), [Output::Queued { ahead: 4 }]);
        assert_eq!(asks().fire_only(Timer::LivenessCheck)[..2], FOLLOWS_CALL);
        assert_eq!(in_line(Some(timeout)).on(full(10_000)), [Output::Queued { ahead: 10_002 }]);
    }
}

#[test]
fn a_waiter_leaves_the_line_before_its_timeout_and_follows_a_crossing_call() {
    let leaves = || {
        let mut bench = in_line(Some(ms(1_000)));
        bench.now = ms(10);
        bench.on(full(2));
        assert_eq!(bench.fire_only(Timer::OutOfTime), [LEAVES, Output::Unqueued, calls(0)]);
        assert_eq!(bench.now, ms(980));
        bench
    };
    assert_eq!(leaves().on(full(1)), [Output::Queued { ahead: 4 }]);
    assert_eq!(leaves().on(Input::Stop(Stop::Cancel)), [calls_as(Cause::GaveUp, 4), Output::Gone]);
    assert_eq!(leaves().on(Input::Come(Come::UNCALLED))[..2], [Output::Unqueued, JOINS]);
}

/// The waiter drew its ticket at the start of its acquire, and then waited for other lock objects
/// of its client to leave.
#[test]
fn a_ticket_drawn_before_the_join_keeps_its_place() {
    for (head, stays) in [(79, false), (81, true)] {
        let mut bench =
            Bench { contender: Contender::new(ME, Mode::Exclusive, TIMING), now: ms(0) };
        bench.contender.handle(ms(0), Input::Drawn(Some(OWN)));
        bench.contender.joins_at(ms(0));
        assert!(matches!(
            bench.outputs()[..],
            [Output::Call(Call { count: 0, .. }), Output::Join { .. }]
        ));
        let called = Some(Called { head: Ticket(head), first: Ticket(head), last: Ticket(head) });
        bench.on(Input::Called(Some(Front { length: Some(7), seated: 4, members: 4, called })));
        let outputs = bench.on(joined(5, 7));
        assert_eq!(outputs.contains(&Output::TakeSeat), stays);
        assert!(!outputs.contains(&Output::DrawTicket));
    }
}

#[test]
fn a_writer_that_expects_a_line_does_not_touch_the_lock_channel() {
    let first = |mode, timing| {
        let contender = Contender::new(ME, mode, timing).expecting_line();
        let mut bench = Bench { contender, now: Time::ZERO };
        (bench.outputs(), bench)
    };
    let (outputs, mut bench) = first(Mode::Exclusive, TIMING);
    assert_eq!(outputs, [Output::DrawTicket]);
    assert_eq!(bench.on(Input::Drawn(Some(OWN))), [Output::EnterLine, calls_as(Cause::Entered, 6)]);
    let called = Some(Called { head: OWN, first: OWN, last: OWN });
    let alone = Front { length: Some(1), seated: 0, members: 0, called };
    assert_eq!(bench.on(Input::Called(Some(alone))), [Output::MetLine(false)]);
    // Readers and acquires that do not wait never expect a line.
    for (mode, timing) in
        [(Mode::Shared, TIMING), (Mode::Exclusive, Timing { non_blocking: true, ..TIMING })]
    {
        assert_eq!(first(mode, timing).0, [first_join(mode)]);
    }
}

#[test]
fn the_id_after_another_id_is_a_uuid_just_above_it() {
    let whole = HolderId(0x0193_0000_0000_7fff_8000_0000_0000_0001);
    let own = HolderId(0x0192_0000_0000_7abc_9000_0000_0000_0042);
    let after = own.just_after(whole);
    assert_eq!(after, HolderId(0x0193_0000_0001_7000_9000_0000_0000_0042));
    let next = own.just_after(after);
    assert_eq!(next, HolderId(0x0193_0000_0001_7001_9000_0000_0000_0042));
}

#[test]
fn only_a_waiter_with_a_ticket_of_another_counter_heeds_it() {
    let told = |latest| {
        let (mut bench, waiters) = (in_line(None), 30.try_into().unwrap());
        let outputs = bench.on(Input::Counter(Counter { latest: Ticket(latest), waiters }));
        (outputs, bench.contender.ticket().unwrap())
    };
    let moves = vec![Output::MoveInLine { from: OWN }, calls(4)];
    assert_eq!(told(2), (moves.clone(), Ticket(22)));
    assert_eq!(told(50), (moves, Ticket(70)));
    for near in [51, OWN.0, OWN.0 + (4 << 16)] {
        assert_eq!(told(near), (vec![], OWN));
    }
    assert_eq!(told(9_000_000), (vec![calls(8)], OWN));
}

#[test]
fn with_resp2_a_called_waiter_tells_its_successor_and_leaves_the_line_before_it_joins() {
    let mut bench = in_line(None);
    bench.contender.use_two_sockets();
    let outputs = bench.on(Input::Come(Come::UNCALLED));
    assert_eq!(outputs[..4], [Output::TellSuccessor, LEAVES, Output::Unqueued, JOINS]);
}
