//! The cost of hand-overs, joins and waiting, from the server's own counters.

use std::time::Instant;

use portalock::{Mode, Wait};

use super::{NAME, cost_of_waiting, held, meter, start};
use crate::support::crowd::Crowd;
use crate::support::features::{Feature, has};
use crate::support::meter::{Cost, Meter};
use crate::support::timing::is_exact;
use crate::support::{Server, wait_until};
use crate::{LONG, ms};

/// The greatest number of hand-overs that are measured together.
const PART: usize = 16;
/// How many such parts are measured in a long queue.
const PARTS: usize = 16;

/// The most commands of one hand-over, in a queue of any length. With RESP2, a called waiter runs
/// one more script, which tells its successor whom it follows.
fn most_commands() -> f64 {
    if has(Feature::Resp3) { 24.0 } else { 28.0 }
}

/// The mean of several hand-overs: the time in seconds, and the cost.
type Part = (f64, Cost);

fn hand_over(meter: &mut Meter, crowd: &Crowd, count: usize) -> Part {
    let begun = (meter.begin(), Instant::now());
    // In a rush, the scheduler decides how many seats are taken, so the bytes of the pongs vary by a
    // quarter. The exact comparison allows only a tenth, so there the seats get the time to fill.
    let hold = if is_exact() { ms(1) } else { ms(0) };
    crowd.serve(count, |_| std::thread::sleep(hold));
    let took = begun.1.elapsed().as_secs_f64();
    (took / count as f64, meter.end(begun.0).each(count))
}

/// The mean of the quicker half. During a slow hand-over, the waiters at rest cause more commands.
fn quicker_half(mut parts: Vec<Part>) -> Part {
    parts.sort_by(|(one, _), (other, _)| one.total_cmp(other));
    parts.truncate(parts.len().div_ceil(2));
    let sum = |sum: Part, part: &Part| (sum.0 + part.0, sum.1 + part.1);
    let (took, cost) = parts.iter().fold((0.0, Cost::default()), sum);
    (took / parts.len() as f64, cost.each(parts.len()))
}

/// The cost of a hand-over in a queue of this mean length.
fn cost_in_short_queue(server: &Server, waiters: usize) -> Cost {
    let mut meter = meter(server);
    let count = PART.min(waiters);
    let part = |_| {
        let holder = held(server);
        let crowd = start(server, count + waiters + count / 2);
        meter.settle(NAME, crowd.locks.len() + 1);
        // The timers that run soon after a join must not count as the cost of a hand-over.
        std::thread::sleep(ms(200));
        holder.release().unwrap();
        // The first waiters have taken their seats at rest, so their hand-overs would seem cheaper
        // than those in a long queue.
        crowd.drain(count);
        let part = hand_over(&mut meter, &crowd, count);
        crowd.drain(crowd.locks.len() - 2 * count);
        part
    };
    let (took, cost) = quicker_half((0..6).map(part).collect());
    println!("{waiters} waiters: {cost:.1?} in {:.2} ms", took * 1e3);
    assert!(cost.commands <= most_commands() + cost_of_waiting(waiters, took), "{cost:?}");
    cost
}

/// A hand-over in a queue with at least this number of waiters, and the cost of one look.
fn cost_in_long_queue(server: &Server, waiters: usize) -> (Part, Cost) {
    let mut meter = meter(server);
    let holder = held(server);
    let crowd = start(server, waiters + PARTS * PART);
    meter.settle(NAME, crowd.locks.len() + 1);
    // The first looks and liveness checks must not count as the cost at rest.
    std::thread::sleep(ms(1_300));
    let at_rest = meter.at_rest(ms(200));
    holder.release().unwrap();
    let parts = (0..PARTS).map(|_| hand_over(&mut meter, &crowd, PART)).collect();
    crowd.drain(waiters);
    (quicker_half(parts), at_rest.times(1.0 / at_rest.looks))
}

#[test]
fn a_hand_over_costs_the_same_in_a_long_queue() {
    let server = Server::start();
    cost_in_short_queue(&server, 4);
    let few = cost_in_short_queue(&server, 16);
    // Together with those that are served, a crowd has at most 1,024 own connections.
    for waiters in [64, 256, 750] {
        let ((took, many), look) = cost_in_long_queue(&server, waiters);
        println!("{waiters} waiters: {many:.1?} in {:.2} ms", took * 1e3);
        let most = most_commands() + cost_of_waiting(waiters + PARTS * PART, took);
        assert!(is_exact() || many.commands <= most, "{many:?} in {took} s");
        // The two queues were measured at different times, so they compare only on a quiet machine.
        if is_exact() {
            let looks = (many.looks - few.looks).max(0.0);
            assert!(looks <= 1.0 + 2.0 * waiters as f64 * took, "{looks} in {took} s");
            let own = many - look.times(looks);
            // The cost may differ by a tenth and by one command.
            assert!(own.commands <= few.commands * 1.1 + 1.0, "{few:?}, {own:?}");
            assert!(own.bytes <= few.bytes * 1.1 + 150.0, "{few:?}, {own:?}");
        }
    }
}

#[test]
fn joining_and_waiting_among_a_thousand_waiters_costs_little() {
    needs!(Users);
    let server = Server::start();
    let mut meter = meter(&server);
    let holder = held(&server);
    // The rule that the first release has documented.
    let rule = "ACL SETUSER first on >secret resetkeys resetchannels -@all ~crowd*-fence ~crowd*-lock-line \
                ~crowd*-lock-turn &crowd* +subscribe +unsubscribe +publish +pubsub|numsub +client|setname \
                +client|list +client|kill +eval +incr +expire";
    server.run_acl(&Vec::from_iter(rule.split(' ')));
    let mut crowd =
        Crowd::at(&format!("redis://first:secret@127.0.0.1:{}", server.port()), NAME, 1000);
    crowd.begin(Mode::Exclusive, Wait::Forever);
    meter.settle(NAME, 1001);
    // The timers that run soon after a join must not count as the cost at rest.
    std::thread::sleep(ms(500));
    let at_rest = meter.at_rest(ms(3_000));
    println!("at rest each sends {:.2} commands a second", at_rest.commands / 1000.0);
    // Valkey 9 miscounts from 897 to 1,024 subscribers. The line then seems shorter, so its waiters
    // ask the members sooner.
    let most = if has(Feature::TrueCounts) { 1.1 } else { 2.2 };
    assert!(at_rest.commands <= cost_of_waiting(1000, 1.0).max(most * 1000.0), "{at_rest:?}");

    let tickets = || server.run::<u64>(&["GET", "crowd-lock-line"]);
    let begun = meter.begin();
    let mut late = Crowd::at(&server.url(), NAME, 30);
    for number in 1..=30 {
        let drawn = tickets();
        late.begin_next(Mode::Exclusive, Wait::Forever);
        // A newcomer is a member before it has a ticket, and until then a later one can overtake
        // it.
        assert!(wait_until(LONG, || tickets() > drawn));
        meter.settle(NAME, 1001 + number);
    }
    let join = meter.end_beside(begun, at_rest).each(30);
    // The thousand look at random times, so their cost during the joins differs from their mean.
    let waiting = cost_of_waiting(1030, late.begun[0].elapsed().as_secs_f64()) / 30.0;
    println!("a join behind them: {:.1} commands", join.commands);
    assert!(join.commands <= 20.0 + waiting, "{join:?}");

    holder.release().unwrap();
    crowd.drain(1000);
    let served = late.drain(30);
    assert!(late.overtaken_by(&served) < ms(100), "{served:?}");
}
