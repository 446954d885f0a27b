//! Each rule of the contender alone. The explorer shows that the rules are enough together.

mod line;
mod readers;
mod reaping;

use std::time::Duration;

use super::*;
use crate::protocol::message::{
    Call, Called, Cause, Come, Count, ForeignStanding, Front, Passed, Record,
};
use crate::protocol::{Asker, Ticket};

const ALL: Audience = Audience::All;

const REJOINS: [Output; 2] = [Output::DropSeat { confirm: false }, joins(1, true, ALL)];
const LEAVE: Output = Output::Leave { known: true, keeps_seat: false, marks_turn: false };
const BACKS_OFF: Output = Output::Leave { known: true, keeps_seat: true, marks_turn: false };

const ME: HolderId = HolderId(0x500);
const LOW: HolderId = HolderId(0x100);
const HIGH: HolderId = HolderId(0x900);

const TIMING: Timing = Timing {
    count_every: Duration::from_millis(20),
    ask_again: Duration::from_millis(50),
    unavailable: Duration::from_millis(1000),
    check_interval: Duration::from_millis(250),
    channel_waiters: 5,
    non_blocking: false,
    leaves_early: false,
};

/// The reply to a join: the number of writers on the lock channel, and of waiters in the line.
fn joined(members: u64, line: u64) -> Input {
    Input::Joined { members, writers: members, line }
}

/// A join that counts these members.
const fn joins(number: u32, seated: bool, counted: Audience) -> Output {
    Output::Join { number, seated, count: Some(counted), line: LineAtJoin::Outside }
}

fn first_join(wants: Mode) -> Output {
    joins(0, false, if wants == Mode::Shared { Audience::Writers } else { ALL })
}

/// Returns the outputs for a further ping, which drops the response channel of the previous one.
fn asks(number: u32, exact: bool) -> [Output; 2] {
    let drop = vec![number - 1];
    [
        Output::OpenResponse(number),
        Output::Ask { number, exact, is_brief: false, drop, audience: ALL },
    ]
}

struct Bench {
    contender: Contender,
    now: Time,
}

impl Bench {
    fn new(wants: Mode) -> Self {
        let mut bench = Self { contender: Contender::new(ME, wants, TIMING), now: Time::ZERO };
        assert_eq!(bench.outputs(), [first_join(wants)]);
        bench
    }

    /// Returns a contender on the lock channel with `others`. Its first ping has been sent, echoed
    /// and counted.
    fn asking(wants: Mode, others: u64) -> Self {
        let mut bench = Self::new(wants);
        let outputs = bench.on(joined(others + 1, 0));
        let (exact, audience) = match wants {
            Mode::Exclusive => (false, ALL),
            Mode::Shared => (true, Audience::Writers),
        };
        let seat = (wants == Mode::Exclusive).then_some(Output::TakeSeat);
        let ask = Output::Ask { number: 0, exact, is_brief: false, drop: vec![], audience };
        assert_eq!(outputs, Vec::from_iter(seat.into_iter().chain([ask])));
        bench.run_ping(0, others);
        bench
    }

    fn run_ping(&mut self, number: u32, others: u64) {
        assert_eq!(self.on(Input::Ping(self.own_ping(number))), []);
        let count = match self.contender.wants() {
            Mode::Exclusive => Count::Beside { receivers: others + 1, members: others + 1 },
            Mode::Shared => Count::Exact(others + 1),
        };
        self.on(Input::Asked { number, count });
    }

    fn own_ping(&self, number: u32) -> Ping {
        let reply_to = ReplyTo::Token(self.contender.reply_to(number));
        Ping::new(
            reply_to,
            Asker::Member {
                id: self.contender.id(),
                wants: self.contender.wants(),
                shared_id: None,
                ticket: None,
            },
            ALL,
        )
    }

    fn on(&mut self, input: Input) -> Vec<Output> {
        self.contender.handle(self.now, input);
        self.outputs()
    }

    fn outputs(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.contender.next_output()).collect()
    }

    fn pong(&mut self, number: u32, id: HolderId, standing: Standing) -> Vec<Output> {
        self.on(Input::Pong {
            number,
            record: Record { id: MemberId::Hex(id), shared_id: None, ticket: None, standing },
        })
    }

    /// Fires the next timer at its time.
    fn fire(&mut self, expected: Timer) -> Vec<Output> {
        let (at, timer) = self.contender.next_timer().expect("no timer is armed");
        assert_eq!(timer, expected, "at {at:?}");
        self.now = at;
        self.on(Input::Timer(timer))
    }

    /// Fires this timer at its time, and no other.
    fn fire_only(&mut self, timer: Timer) -> Vec<Output> {
        self.now = self.contender.due(timer).expect("the timer is not armed");
        self.on(Input::Timer(timer))
    }

    /// Answers each count with `members` until another timer is next.
    fn count_until(&mut self, timer: Timer, members: u64) {
        self.count_until_any(members, &[timer]);
    }

    fn count_until_any(&mut self, members: u64, timers: &[Timer]) {
        while self.contender.next_timer().is_some_and(|(_, next)| !timers.contains(&next)) {
            assert_eq!(self.fire(Timer::Count), [Output::Count(ALL)]);
            assert_eq!(self.on(Input::Counted { members, audience: ALL }), []);
        }
    }
}

fn held(wants: Mode) -> Standing {
    Standing::Queue { wants, state: State::Held }
}

fn foreign_ping() -> Ping {
    Ping::new(ReplyTo::Name("elsewhere".into()), Asker::Foreign, ALL)
}

#[test]
fn a_lone_member_gets_the_lock_at_once() {
    let mut bench = Bench::new(Mode::Exclusive);
    assert_eq!(bench.on(joined(1, 0)), [Output::Granted]);
}

#[test]
fn a_lone_member_pings_if_it_has_received_a_ping() {
    let mut bench = Bench::new(Mode::Exclusive);
    let ping = Ping::new(
        ReplyTo::Token(HIGH.0),
        Asker::Member { id: HIGH, wants: Mode::Exclusive, shared_id: None, ticket: None },
        ALL,
    );
    assert_eq!(bench.on(Input::Ping(ping)).len(), 1);
    assert!(matches!(bench.on(joined(1, 0))[..], [Output::TakeSeat, Output::Ask { .. }]));
}

#[test]
fn a_ping_whose_echo_is_lost_is_repeated() {
    let mut bench = Bench::new(Mode::Exclusive);
    bench.on(joined(2, 0));
    assert_eq!(bench.on(Input::Timer(Timer::AskAgain)), []);
    bench.on(Input::Asked { number: 0, count: Count::Beside { receivers: 2, members: 2 } });
    assert_eq!(bench.on(Input::Timer(Timer::AskAgain)), asks(1, false));
    bench.run_ping(1, 1);
    assert_eq!(bench.pong(1, LOW, held(Mode::Exclusive)), [Output::Queued { ahead: 0 }]);
}

#[test]
fn after_a_wrong_count_a_reader_joins_once_more_before_it_pings_all() {
    let mut bench = Bench::new(Mode::Shared);
    bench.on(joined(1 << 40, 0));
    assert_eq!(bench.on(Input::Asked { number: 0, count: Count::Unknown }), [LEAVE]);
    assert_eq!(bench.on(Input::Unsubscribed), [joins(1, false, Audience::Writers)]);
    bench.on(joined(1 << 40, 0));
    let outputs = bench.on(Input::Asked { number: 1, count: Count::Unknown });
    assert!(matches!(outputs[..], [_, Output::Ask { audience: Audience::All, .. }]), "{outputs:?}");
}

/// Garbage on the response channel must not count as the answer of the holder.
#[test]
fn a_pong_before_the_echo_does_not_count() {
    let mut bench = Bench::new(Mode::Exclusive);
    bench.on(joined(2, 0));
    let standing = Standing::Foreign(ForeignStanding::Exclusive);
    let record = Record { id: MemberId::Legacy(0), shared_id: None, ticket: None, standing };
    assert_eq!(bench.on(Input::Pong { number: 0, record }), []);
    bench.run_ping(0, 1);
    assert_eq!(bench.contender.phase(), Phase::Waiting);
    assert_eq!(bench.pong(0, LOW, held(Mode::Exclusive)), [Output::Queued { ahead: 0 }]);
}

/// If a ping is published twice, a member that joined in between answers too. That must not hide
/// the holder's missing answer.
#[test]
fn a_second_echo_causes_a_new_ping() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    let again = bench.on(Input::Ping(bench.own_ping(0)));
    assert_eq!(again, asks(1, false));
    let waits = Standing::Queue { wants: Mode::Exclusive, state: State::Waiting };
    assert_eq!(bench.pong(0, HIGH, waits), []);
    assert_eq!(bench.contender.phase(), Phase::Waiting);
}

#[test]
fn a_hand_over_needs_only_the_left_event() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    assert_eq!(bench.pong(0, LOW, held(Mode::Exclusive)), [Output::Queued { ahead: 0 }]);
    assert_eq!(bench.on(Input::Event(ChannelEvent::Left(LOW))), [Output::Granted]);
}

#[test]
fn readers_hold_together_and_wait_for_earlier_writers() {
    let mut bench = Bench::new(Mode::Shared);
    assert_eq!(bench.on(joined(1, 0)), [Output::Granted]);
    let mut bench = Bench::asking(Mode::Shared, 1);
    let writer = waiting(Mode::Exclusive);
    assert_eq!(bench.pong(0, LOW, writer), [Output::Queued { ahead: 1 }]);
    assert_eq!(bench.on(Input::Event(ChannelEvent::Left(LOW))), [Output::Granted]);
}

/// A reader's ping counts only the writers. Another reader's answer must not hide a writer's
/// missing answer.
#[test]
fn a_pong_of_a_reader_does_not_count_for_a_writer() {
    let mut bench = Bench::asking(Mode::Shared, 1);
    assert_eq!(bench.pong(0, HIGH, held(Mode::Shared)), []);
    assert_eq!(bench.pong(0, LOW, waiting(Mode::Exclusive)), [Output::Queued { ahead: 1 }]);
}

#[test]
fn readers_do_not_answer_a_ping_for_the_writers() {
    let asker = |wants| Asker::Member { id: HIGH, wants, shared_id: None, ticket: None };
    let ping = |audience| {
        let (reply_to, asker) = (ReplyTo::Token(HIGH.0), asker(Mode::Shared));
        Input::Ping(Ping::new(reply_to, asker, audience))
    };
    let mut reader = Bench::new(Mode::Shared);
    assert_eq!(reader.on(ping(Audience::Writers)), []);
    // No reader blocks this reader, and this reader blocks no reader.
    assert_eq!(reader.on(joined(1, 0)), [Output::Granted]);
    assert!(matches!(reader.on(ping(ALL))[..], [Output::Pong { .. }]));
    let mut writer = Bench::new(Mode::Exclusive);
    assert!(matches!(writer.on(ping(Audience::Writers))[..], [Output::Pong { .. }]));
}

#[test]
fn a_reader_asks_all_members_if_the_exact_count_is_refused() {
    let mut bench = Bench::asking(Mode::Shared, 1);
    let ask = bench.on(Input::ExactRefused { number: 0 });
    assert_eq!(ask, asks(1, false));
}

#[test]
fn an_ambiguous_count_is_repeated_in_one_step() {
    let mut bench = Bench::new(Mode::Exclusive);
    bench.on(joined(2, 0));
    bench.on(Input::Ping(bench.own_ping(0)));
    let count = Count::Beside { receivers: 3, members: 2 };
    let ask = bench.on(Input::Asked { number: 0, count });
    assert_eq!(ask, asks(1, true));
    bench.on(Input::Ping(bench.own_ping(1)));
    assert_eq!(bench.on(Input::Asked { number: 1, count: Count::Exact(2) }), []);
    assert_eq!(bench.pong(1, HIGH, waiting(Mode::Exclusive)), [Output::Granted]);
}

#[test]
fn without_exact_counts_every_receiver_must_answer() {
    let mut bench = Bench::new(Mode::Exclusive);
    bench.on(joined(2, 0));
    bench.on(Input::Ping(bench.own_ping(0)));
    let count = Count::Beside { receivers: 3, members: 2 };
    bench.on(Input::Asked { number: 0, count });
    let ask = bench.on(Input::ExactRefused { number: 1 });
    assert_eq!(ask, asks(2, false));
    bench.on(Input::Ping(bench.own_ping(2)));
    bench.on(Input::Asked { number: 2, count });
    assert_eq!(bench.pong(2, HIGH, waiting(Mode::Exclusive)), []);
}

#[test]
fn a_waiter_backs_off_for_a_foreign_writer_and_returns() {
    let foreign = Standing::Foreign(ForeignStanding::Exclusive);
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    assert_eq!(bench.pong(0, HIGH, foreign), [Output::Queued { ahead: 0 }, BACKS_OFF]);
    assert_eq!(bench.contender.phase(), Phase::BackingOff);
    assert_eq!(bench.on(Input::Unsubscribed), []);
    assert_eq!(bench.fire(Timer::Count), [Output::Count(ALL)]);
    assert_eq!(bench.on(Input::Counted { members: 1, audience: ALL }), []);
    bench.count_until(Timer::Rejoin, 1);
    let away = bench.contender.due(Timer::Rejoin).unwrap();
    assert!((250..=750).contains(&away.as_millis()), "{away:?}");
    assert_eq!(bench.fire(Timer::Rejoin), REJOINS);
    assert_eq!(bench.on(joined(1, 0)), [Output::Granted]);
}

#[test]
fn a_waiter_returns_at_once_to_an_empty_channel() {
    let foreign = Standing::Foreign(ForeignStanding::Pending { elected: None });
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.pong(0, HIGH, foreign);
    bench.on(Input::Unsubscribed);
    bench.fire(Timer::Count);
    assert_eq!(bench.on(Input::Counted { members: 0, audience: ALL }), REJOINS);
}

#[test]
fn foreign_members_block_as_rule_7_says() {
    use ForeignStanding::*;
    let cases = [
        (Exclusive, Mode::Shared, HIGH, true),
        (Shared, Mode::Shared, LOW, false),
        (Shared, Mode::Exclusive, HIGH, true),
        (Pending { elected: None }, Mode::Exclusive, HIGH, true),
        (Pending { elected: Some(true) }, Mode::Shared, HIGH, true),
        (Pending { elected: Some(false) }, Mode::Exclusive, HIGH, false),
        (Pending { elected: Some(false) }, Mode::Exclusive, LOW, true),
    ];
    for (standing, wants, id, blocks) in cases {
        let mut bench = Bench::asking(wants, 1);
        let outputs = bench.pong(0, id, Standing::Foreign(standing));
        assert_eq!(!outputs.contains(&Output::Granted), blocks, "{standing:?} {wants:?} {id:?}");
    }
}

#[test]
fn a_probe_from_before_a_foreign_ping_does_not_promote() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.pong(0, LOW, held(Mode::Exclusive));
    let outputs = bench.on(Input::Ping(foreign_ping()));
    let held = Some(Mode::Exclusive);
    let answer = PongState { state: State::Waiting, holds: held, elected: None };
    assert_eq!(
        outputs,
        [Output::Pong {
            to: ReplyTo::Name("elsewhere".into()),
            answer,
            from: Whereabouts::Channel
        }]
    );
    let outputs = bench.on(Input::Event(ChannelEvent::Left(LOW)));
    assert_eq!(outputs, asks(1, false));
}

#[test]
fn a_leaving_member_answers_until_it_is_unsubscribed() {
    let mut bench = Bench::new(Mode::Exclusive);
    bench.on(joined(1, 0));
    assert_eq!(bench.on(Input::Stop(Stop::Release)), [LEAVE]);
    let answer = PongState { state: State::Leaving, holds: Some(Mode::Exclusive), elected: None };
    let to = ReplyTo::Name("elsewhere".into());
    assert_eq!(
        bench.on(Input::Ping(foreign_ping())),
        [Output::Pong { to, answer, from: Whereabouts::Channel }]
    );
    assert_eq!(bench.on(Input::Unsubscribed), [Output::Gone]);
    assert_eq!(bench.on(Input::Ping(foreign_ping())), []);
}

#[test]
fn a_subscription_ended_by_the_server_is_an_error() {
    for members in [1, 2] {
        let mut bench = Bench::new(Mode::Exclusive);
        bench.on(joined(members, 0));
        assert!(matches!(bench.on(Input::Unsubscribed)[..], [Output::Broken(_)]));
    }
    let mut bench = Bench::new(Mode::Exclusive);
    assert!(matches!(bench.on(joined(0, 0))[..], [Output::Broken(_)]));
}

#[test]
fn later_waiters_count_less_often() {
    let mut first = Bench::asking(Mode::Exclusive, 1);
    first.pong(0, HIGH, held(Mode::Exclusive));
    let mut third = Bench::asking(Mode::Exclusive, 3);
    third.pong(0, HIGH, held(Mode::Exclusive));
    for id in [LOW, HolderId(0x200)] {
        third.pong(0, id, waiting(Mode::Exclusive));
    }
    let due = |bench: &Bench| bench.contender.due(Timer::Count).unwrap();
    assert_eq!(due(&third), 3 * due(&first));
}

#[test]
fn the_server_is_blamed_for_a_late_ping_but_not_for_a_silent_member() {
    let mut stalled = Bench::new(Mode::Exclusive);
    stalled.on(joined(2, 0));
    assert!(!stalled.contender.awaits_server(TIMING.unavailable / 2));
    assert!(stalled.contender.awaits_server(TIMING.unavailable));
    for timer in [Timer::AskAgain, Timer::ReapScan] {
        let mut bench = Bench::asking(Mode::Exclusive, 1);
        bench.fire_only(timer);
        assert!(!bench.contender.awaits_server(TIMING.unavailable), "{timer:?}");
    }
}

/// A waiter regularly counts the members to notice a crash, and only the ping of a waiter ahead
/// postpones that. If any ping did, a stream of pings could keep the waiter from noticing that all
/// members ahead have died.
#[test]
fn only_the_ping_of_a_waiter_ahead_replaces_a_count() {
    let mut bench = Bench::asking(Mode::Exclusive, 2);
    bench.pong(0, HolderId(0x50), held(Mode::Exclusive));
    bench.pong(0, LOW, waiting(Mode::Exclusive));
    while bench.now < Duration::from_secs(5) {
        bench.fire_only(Timer::Count);
        bench.on(Input::Counted { members: 3, audience: ALL });
    }
    let due = bench.contender.due(Timer::Count);
    bench.now += Duration::from_secs(1);
    let member = |id| Asker::Member { id, wants: Mode::Exclusive, shared_id: None, ticket: None };
    for (asker, replaces) in [(Asker::Observer, false), (member(HIGH), false), (member(LOW), true)]
    {
        bench.on(Input::Ping(Ping { asker, ..foreign_ping() }));
        assert_eq!(bench.contender.due(Timer::Count) > due, replaces);
    }
}

/// Any client that may publish can send a call with the highest id. The next id must not wrap
/// around and put the waiter first.
#[test]
fn the_id_after_the_highest_id_is_not_a_low_one() {
    let millis = |n: u128| HolderId(n << 80 | 0x7fff << 64);
    for after in [u128::MAX, u128::MAX - 1, u128::MAX << 64, u128::MAX << 80].map(HolderId) {
        let own = ME.just_after(after);
        assert!(own.0 >> 64 >= after.0 >> 64, "{own} comes before {after}");
    }
    assert!(ME.just_after(millis(7)) > millis(7));
    let mut bench = line::in_line(None);
    bench.on(Input::Come(Come { after: HolderId(u128::MAX), passed: None }));
    assert!(bench.contender.id() > HIGH);
}

/// The clock of one host may be behind, or those of the others ahead.
#[test]
fn the_order_of_arrival_holds_if_clocks_differ() {
    let at = |minutes: u128| HolderId(((minutes * 60_000) << 80) | 7 << 76);
    let joins = |other: HolderId| {
        let contender = Contender::new(at(100), Mode::Exclusive, TIMING).with_clock(at(100));
        let mut bench = Bench { contender, now: Time::ZERO };
        bench.outputs();
        bench.on(joined(2, 0));
        bench.run_ping(0, 1);
        let outputs = bench.pong(0, other, waiting(Mode::Exclusive));
        (bench, outputs)
    };
    assert_eq!(joins(at(99)).1, [Output::Queued { ahead: 1 }]);
    let (mut bench, outputs) = joins(at(110));
    assert_eq!(outputs, [BACKS_OFF]);
    assert_eq!(bench.on(Input::Unsubscribed), REJOINS);
    assert!(bench.contender.id() > at(110));
    bench.on(joined(2, 0));
    bench.run_ping(1, 1);
    let outputs = bench.pong(1, at(110), waiting(Mode::Exclusive));
    assert_eq!(outputs, [Output::Queued { ahead: 1 }]);
}

/// portalocker 3.2 waits off the lock channel, and gets the lock only when the channel is empty.
#[test]
fn waiters_leave_the_channel_for_the_turn_of_portalocker_3_2() {
    let asks = |last| {
        let reply_to = ReplyTo::Name(format!("name-0.123456{last}").into());
        Input::Ping(Ping::new(reply_to, Asker::Foreign, ALL))
    };
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.pong(0, LOW, held(Mode::Exclusive));
    assert!(matches!(bench.on(asks(8))[..], [Output::Pong { .. }]));
    let outputs = bench.on(asks(3));
    assert!(matches!(outputs[..], [Output::Pong { .. }, BACKS_OFF, ..]), "{outputs:?}");
    bench.on(Input::Unsubscribed);
    let counts = |bench: &mut Bench, members| {
        assert_eq!(bench.fire(Timer::Count), [Output::Count(ALL)]);
        bench.on(Input::Counted { members, audience: ALL })
    };
    assert_eq!(counts(&mut bench, 1), [], "the holder must still be on the channel");
    assert_eq!(
        counts(&mut bench, 0),
        [],
        "the contender must leave the channel to the foreign member"
    );
    assert_eq!(counts(&mut bench, 1), []);
    assert!(matches!(counts(&mut bench, 0)[..], [_, Output::Join { .. }]));

    let mut holder = Bench::new(Mode::Exclusive);
    holder.on(joined(1, 0));
    let outputs = holder.on(asks(3));
    assert!(matches!(outputs[..], [Output::Pong { .. }, Output::BackOff { .. }]), "{outputs:?}");
}

/// A member of portalocker 4 needs an answer from all other members, which it never gets if there
/// are many. So the holder gives foreign members a turn: it asks all waiters to back off for a
/// while.
#[test]
fn a_holder_offers_a_turn_to_foreign_members_once() {
    let mut bench = Bench::new(Mode::Exclusive);
    bench.on(joined(1, 0));
    let reply_to = ReplyTo::Token(7);
    let ping = Ping::new(reply_to, Asker::Foreign, ALL);
    let offers = |outputs: &[Output]| outputs.contains(&Output::OfferTurn);
    assert!(offers(&bench.on(Input::Ping(ping.clone()))));
    assert!(!offers(&bench.on(Input::Ping(ping))));
    let until = Duration::from_millis(562);
    let outputs = bench.on(Input::Event(ChannelEvent::Turn));
    assert!(matches!(outputs[..], [Output::BackOff { until: at }] if at >= until));
}

#[test]
fn a_waiter_backs_off_for_the_turn_of_foreign_members() {
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.pong(0, LOW, held(Mode::Exclusive));
    let outputs = bench.on(Input::Event(ChannelEvent::Turn));
    assert!(
        matches!(outputs[..], [Output::Leave { marks_turn: true, .. }, Output::BackOff { .. }]),
        "{outputs:?}"
    );
    bench.on(Input::Unsubscribed);
    assert_eq!(bench.contender.phase(), Phase::BackedOff);
    bench.fire(Timer::Count);
    // Foreign members leave the lock channel between two attempts. So an empty channel must not end
    // the waiter's back-off.
    assert_eq!(bench.on(Input::Counted { members: 0, audience: ALL }), []);
    assert!(matches!(bench.fire_only(Timer::Rejoin)[..], [_, Output::Join { number: 1, .. }]));
}

#[test]
fn an_acquire_that_expects_a_turn_waits_until_the_others_come_back() {
    let begin = || {
        let mut bench = Bench::new(Mode::Shared);
        bench.contender = bench.contender.clone().expecting_turn();
        assert_eq!(bench.outputs(), [Output::LookForTurn]);
        bench
    };
    let joins = [first_join(Mode::Shared)];
    assert_eq!(begin().on(Input::TurnSeen { waiters: 0 }), joins);
    let mut bench = begin();
    assert_eq!(bench.on(Input::TurnSeen { waiters: 3 }), []);
    assert_eq!(bench.fire(Timer::Count), [Output::LookForTurn]);
    assert_eq!(bench.on(Input::TurnSeen { waiters: 0 }), joins);
    let mut bench = begin();
    bench.on(Input::TurnSeen { waiters: 3 });
    assert_eq!(bench.fire_only(Timer::Rejoin), joins);
}

/// A reader of portalocker says the same whether it holds or waits.
#[test]
fn only_a_foreign_reader_from_before_the_join_blocks_a_writer() {
    let reader = Standing::Foreign(ForeignStanding::Shared);
    let mut bench = Bench::asking(Mode::Exclusive, 1);
    bench.pong(0, LOW, reader);
    assert_eq!(bench.contender.phase(), Phase::Waiting);
    let ask_soon = |bench: &mut Bench, number| {
        bench.count_until(Timer::Recheck, 2);
        assert!(matches!(bench.fire(Timer::Recheck)[..], [_, Output::Ask { .. }]));
        bench.run_ping(number, 1);
    };
    ask_soon(&mut bench, 1);
    bench.pong(1, LOW, reader);
    assert_eq!(bench.contender.phase(), Phase::Waiting, "it may hold");
    ask_soon(&mut bench, 2);
    let outputs = bench.pong(2, HIGH, reader);
    assert!(outputs.contains(&Output::Granted), "it came later: {outputs:?}");
}
