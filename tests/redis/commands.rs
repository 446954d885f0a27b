//! The commands that locks cost the server, from the server's own counters.

use std::collections::BTreeMap;

use portalock::{Lock, Wait};

use crate::support::{Server, wait_until};
use crate::{client, ms, seldom_checked_lock, soon};

const NAME: &str = "counted";

/// The commands that `work` causes, without those of the test's own connections.
fn caused(server: &Server, work: impl FnOnce()) -> BTreeMap<String, u64> {
    let before = server.command_counts();
    work();
    let ours = |name: &str| !["info", "hello", "client|setinfo", "auth", "select"].contains(&name);
    let more = |(name, count): (String, u64)| {
        let more = count - before.get(&name).copied().unwrap_or(0);
        // Before Redis 7.0 a server counts commands, and not their subcommands.
        let name = if name == "pubsub" { "pubsub|numsub".to_owned() } else { name };
        (more > 0 && ours(&name)).then_some((name, more))
    };
    server.command_counts().into_iter().filter_map(more).collect()
}

fn acquire_and_release(lock: &Lock) {
    lock.acquire(Wait::Default).unwrap();
    lock.release_wait(soon()).unwrap();
}

#[test]
fn a_free_lock_takes_seven_commands_for_acquire_and_release() {
    needs!(Subcommands);
    let server = Server::start();
    let lock = seldom_checked_lock(&client(&server.url()), NAME);
    acquire_and_release(&lock);
    std::thread::sleep(ms(50));
    let caused = caused(&server, || {
        for _ in 0..10 {
            acquire_and_release(&lock);
        }
        std::thread::sleep(ms(50));
    });
    let expected = [
        ("client|setname", 20),
        ("exists", 10),
        ("publish", 10),
        ("pubsub|numsub", 10),
        ("subscribe", 10),
        ("unsubscribe", 10),
    ];
    let expected: BTreeMap<_, _> = expected.map(|(name, n)| (name.to_owned(), n)).into();
    assert_eq!(caused, expected);
}

/// A hand-over is one message. It needs no client list and no reaping.
#[test]
fn a_queue_needs_no_client_list_and_few_calls() {
    needs!(Subcommands, Resp3);
    let server = Server::start();
    let locks: Vec<_> = (0..5).map(|_| seldom_checked_lock(&client(&server.url()), NAME)).collect();
    let caused = caused(&server, || {
        locks[0].acquire(Wait::Default).unwrap();
        std::thread::scope(|scope| {
            for lock in &locks[1..] {
                scope.spawn(|| {
                    lock.acquire(Wait::Default).unwrap();
                    std::thread::sleep(ms(20));
                    lock.release().unwrap();
                });
            }
            std::thread::sleep(ms(100));
            locks[0].release().unwrap();
        });
    });
    for name in ["client|list", "client|kill"] {
        assert_eq!(caused.get(name), None, "{caused:?}");
    }
    // Each member subscribes to the lock channel. All but the first subscribe to the events before
    // they ping.
    let on_the_channel = 5 + 4;
    // A writer that finds more than three waiters draws a ticket, goes into the line, and joins the
    // channel once more later.
    let tickets = caused.get("incr").copied().unwrap_or(0);
    assert!(tickets <= 1, "{caused:?}");
    // The first of 16 draws renews the expiry.
    assert_eq!(caused.get("expire").copied().unwrap_or(0), tickets, "{caused:?}");
    assert_eq!(caused["subscribe"], on_the_channel + tickets, "{caused:?}");
    // Each waiter calls when it leaves. One with a ticket draws it by a script, calls when it enters the line
    // and when it joins, and may look a few times.
    assert!((4..=4 + 7 * tickets).contains(&caused["eval"]), "{caused:?}");
    // Four members ping, and at most four others answer each ping. Five members leave. One with a
    // ticket sends `left` once more, is called, and may ask for a sign of life.
    assert!(caused["publish"] <= 4 + 4 * 4 + 5 + 7 * tickets, "{caused:?}");
}

/// The commands in five seconds, while a holder and these waiters are at rest.
fn caused_at_rest(waiters: usize) -> BTreeMap<String, u64> {
    let server = Server::start();
    let lock = || seldom_checked_lock(&client(&server.url()), NAME);
    let locks: Vec<_> = std::iter::repeat_with(lock).take(1 + waiters).collect();
    locks[0].acquire(Wait::Default).unwrap();
    std::thread::scope(|scope| {
        for (number, lock) in locks.iter().enumerate().skip(1) {
            scope.spawn(|| lock.acquire(Wait::Forever).unwrap_err());
            server.await_waiters(NAME, number as u64);
        }
        // Wait until the queue is at rest.
        std::thread::sleep(ms(4_000));
        let caused = caused(&server, || std::thread::sleep(ms(5_000)));
        // Close the holder last. Otherwise the next waiter would get the lock before it is closed.
        locks.iter().rev().for_each(Lock::close);
        caused
    })
}

/// What happens once a second happens at most so often in five seconds.
const TIMES: u64 = 6;
/// The first waiter counts 50 times a second, and once with each ping. The three behind it seldom count.
const COUNTS: u64 = 250 + 4 * TIMES;
/// The first waiter pings once a second, and the four other members answer. Each makes one health check.
const MESSAGES: u64 = 5 * TIMES + 5;

#[test]
fn a_waiter_on_a_seat_sends_one_message_a_second() {
    let caused = caused_at_rest(4);
    assert!(caused["pubsub|numsub"] <= COUNTS, "{caused:?}");
    assert!(caused["publish"] <= MESSAGES, "{caused:?}");
    assert_eq!(caused.get("eval"), None, "{caused:?}");
}

/// The times are random, so these are the limits for the shortest ones. `crowds::costs` has the mean.
#[test]
fn a_waiter_in_the_line_looks_and_asks_at_most_once_a_second() {
    let in_line = 3;
    let caused = caused_at_rest(4 + in_line as usize);
    assert!((in_line..=in_line * TIMES).contains(&caused["eval"]), "{caused:?}");
    assert!(caused["pubsub|numsub"] <= COUNTS + caused["eval"], "{caused:?}");
    // All five members answer a liveness check.
    assert!(caused["publish"] <= MESSAGES + in_line * TIMES * (1 + 5), "{caused:?}");
}

#[test]
fn the_first_waiter_counts_fifty_times_a_second() {
    let server = Server::start();
    let (holder, waiter) = (
        seldom_checked_lock(&client(&server.url()), NAME),
        seldom_checked_lock(&client(&server.url()), NAME),
    );
    holder.acquire(Wait::Default).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| waiter.acquire(Wait::Default).unwrap());
        assert!(wait_until(soon(), || server.members(NAME) == 2));
        std::thread::sleep(ms(200));
        let caused = caused(&server, || std::thread::sleep(ms(3_000)));
        let counts = caused["pubsub|numsub"];
        assert!((50..=165).contains(&counts), "{caused:?}");
        assert!(caused["publish"] <= 8, "{caused:?}");
        holder.release().unwrap();
    });
}
