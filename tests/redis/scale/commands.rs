//! The commands that locks cost the server, from the server's own counters.

use std::collections::BTreeMap;
use std::time::Instant;

use portalock::{Lock, Wait};

use crate::support::Server;
use crate::support::timing::is_exact;
use crate::{LONG, client, ms, seldom_checked_lock, soon};

const NAME: &str = "counted";

/// The commands that `work` causes, without those of the test's own connections. `eval` stands for
/// all scripts.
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
    let mut caused: BTreeMap<_, _> = server.command_counts().into_iter().filter_map(more).collect();
    if let Some(by_hash) = caused.remove("evalsha") {
        *caused.entry("eval".to_owned()).or_default() += by_hash;
    }
    caused
}

/// Returns the commands during a sleep, and for how many seconds they were counted. A busy machine
/// prolongs the sleep.
fn caused_in(server: &Server, seconds: u64) -> (BTreeMap<String, u64>, u64) {
    let begun = Instant::now();
    let caused = caused(server, || std::thread::sleep(ms(seconds * 1_000)));
    (caused, if is_exact() { seconds } else { begun.elapsed().as_secs() + 1 })
}

fn acquire_and_release(lock: &Lock) {
    lock.acquire(Wait::Default).unwrap();
    lock.release_wait(soon()).unwrap();
}

#[test]
fn a_free_lock_takes_seven_commands_for_acquire_and_release() {
    needs!(Subcommands);
    let server = Server::start();
    let own = client(&server.url());
    let lock = seldom_checked_lock(&own, NAME);
    acquire_and_release(&lock);
    own.flush(LONG).unwrap();
    let caused = caused(&server, || {
        for _ in 0..10 {
            acquire_and_release(&lock);
        }
        own.flush(LONG).unwrap();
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

/// It joins the lobby, a slot and the size lock, and counts the slots and the sizes once.
#[test]
fn a_free_permit_takes_three_joins_and_two_counts() {
    needs!(Subcommands);
    let server = Server::start();
    let mut options = portalock::LockOptions::new();
    options.session_timeout(LONG * 8).unwrap().unavailable_timeout(LONG).unwrap();
    let permit = client(&server.url()).semaphore(NAME, 4, options).unwrap();
    acquire_and_release(&permit);
    let caused = caused(&server, || {
        for _ in 0..10 {
            acquire_and_release(&permit);
        }
    });
    assert_eq!((caused["subscribe"], caused["pubsub|numsub"]), (30, 50), "{caused:?}");
}

/// A hand-over is one message. It needs no client list and no reaping.
#[test]
fn a_queue_needs_no_client_list_and_few_calls() {
    needs!(Subcommands, Resp3);
    let server = Server::start();
    // A member that is silent for its `unavailable_timeout` would be looked up in the client list.
    let mut options = portalock::LockOptions::new();
    options.session_timeout(LONG * 4).unwrap().unavailable_timeout(LONG).unwrap();
    let clients = [(); 5].map(|()| client(&server.url()));
    let locks = clients.each_ref().map(|client| client.lock(NAME, options.clone()).unwrap());
    let begun = Instant::now();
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
            server.await_waiters(NAME, 4);
            locks[0].release().unwrap();
        });
    });
    assert_eq!(caused.get("client|kill"), None, "{caused:?}");
    // Each member subscribes to the lock channel. All but the first subscribe to the events before
    // they ping.
    let on_the_channel = 5 + 4;
    // A writer that finds more than three waiters draws a ticket, goes into the line, and joins the
    // channel once more later.
    let tickets = caused.get("incr").copied().unwrap_or(0);
    assert!(tickets <= 1, "{caused:?}");
    // The first of 16 draws renews the expiry.
    assert_eq!(caused.get("expire").copied().unwrap_or(0), tickets, "{caused:?}");
    // A waiter pings again if an answer is late. Its timer doubles each time.
    let took = begun.elapsed().as_millis() as u64;
    let pings = if is_exact() { 4 } else { 4 * u64::from(took.ilog2()) };
    // Each further ping has a new response channel, and only such a ping can begin a reap scan.
    let repeats = caused["subscribe"].checked_sub(on_the_channel + tickets).unwrap();
    assert!(4 + repeats <= pings, "{caused:?}");
    assert!(caused.get("client|list").copied().unwrap_or(0) <= 2 * repeats, "{caused:?}");
    // A lone waiter in the line looks at most every 40 ms.
    let of_line = tickets * if is_exact() { 7 } else { 7 + took / 40 };
    // Each waiter calls when it leaves. One with a ticket draws it by a script, calls when it
    // enters the line and when it joins, and may look a few times.
    assert!((4..=4 + of_line).contains(&caused["eval"]), "{caused:?}");
    // Four members ping, and at most four others answer each ping. Five members leave. One with a
    // ticket sends `left` once more, is called, and may ask for a sign of life.
    assert!(caused["publish"] <= pings + pings * 4 + 5 + of_line, "{caused:?}");
}

#[test]
fn a_waiter_from_the_line_joins_without_a_count() {
    needs!(Resp3);
    let server = Server::start();
    let monitored = crate::pages::hand_over::monitor(&server);
    let locks = [(); 6].map(|()| seldom_checked_lock(&client(&server.url()), NAME));
    locks[0].acquire(Wait::Default).unwrap();
    std::thread::scope(|scope| {
        for (number, lock) in locks.iter().enumerate().skip(1) {
            scope.spawn(|| drop(lock.hold(Wait::For(LONG)).unwrap()));
            server.await_waiters(NAME, number as u64);
        }
        locks[0].release().unwrap();
    });
    server.run::<String>(&["ECHO", "the end"]);
    let executed = Vec::from_iter(monitored.take_while(|line| !line.contains("the end")));
    let times = |text: &str| executed.iter().filter(|line| line.contains(text)).count();
    // The last two join twice: before they go into the line, and when they are called.
    assert_eq!(times(&format!(r#""SUBSCRIBE" "{NAME}" "#)), locks.len() + 2);
    assert_eq!(times(&format!(r#""NUMSUB" "{NAME}" "{NAME}-{:032x}""#, 2)), locks.len());
}

/// The result of [`caused_in`] for five seconds, while a holder and these waiters are at rest.
fn caused_at_rest(waiters: usize) -> (BTreeMap<String, u64>, u64) {
    let server = Server::start();
    let lock = || seldom_checked_lock(&client(&server.url()), NAME);
    let locks: Vec<_> = std::iter::repeat_with(lock).take(1 + waiters).collect();
    locks[0].acquire(Wait::Default).unwrap();
    std::thread::scope(|scope| {
        for (number, lock) in locks.iter().enumerate().skip(1) {
            scope.spawn(|| lock.acquire(Wait::Forever).unwrap_err());
            server.await_waiters(NAME, number as u64);
        }
        // The longer a waiter has waited, the less often it asks. The limits are for the time after
        // these seconds.
        std::thread::sleep(ms(4_000));
        let caused = caused_in(&server, 5);
        // Close the holder last. Otherwise the next waiter would get the lock before it is closed.
        for lock in locks.iter().rev() {
            lock.close();
        }
        caused
    })
}

/// What happens once a second happens at most so often.
fn times(seconds: u64) -> u64 {
    seconds + 1
}

/// The first waiter counts 50 times a second, and once with each ping. The three behind it seldom
/// count.
fn most_counts(seconds: u64) -> u64 {
    50 * seconds + 4 * times(seconds)
}

/// The first waiter pings once a second, and the four other members answer. Each makes one health
/// check. On a busy machine answers are late, and then each of the four waiters may ping.
fn most_messages(seconds: u64) -> u64 {
    let pinging = if is_exact() { 1 } else { 4 };
    pinging * 5 * times(seconds) + 5
}

#[test]
fn a_waiter_on_a_seat_sends_one_message_a_second() {
    let (caused, seconds) = caused_at_rest(4);
    assert!(caused["pubsub|numsub"] <= most_counts(seconds), "{caused:?}");
    assert!(caused["publish"] <= most_messages(seconds), "{caused:?}");
    assert_eq!(caused.get("eval"), None, "{caused:?}");
}

/// The times are random, so these are the limits for the shortest ones. `scale::crowds::costs` has
/// the mean.
#[test]
fn a_waiter_in_the_line_looks_and_asks_at_most_once_a_second() {
    let in_line = 3;
    let (caused, seconds) = caused_at_rest(4 + in_line as usize);
    assert!((in_line..=in_line * times(seconds)).contains(&caused["eval"]), "{caused:?}");
    assert!(caused["pubsub|numsub"] <= most_counts(seconds) + caused["eval"], "{caused:?}");
    // All five members answer a liveness check.
    assert!(
        caused["publish"] <= most_messages(seconds) + in_line * times(seconds) * (1 + 5),
        "{caused:?}"
    );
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
        scope.spawn(|| waiter.acquire(Wait::For(LONG)).unwrap());
        server.await_waiters(NAME, 1);
        server.await_answers(NAME);
        let (caused, seconds) = caused_in(&server, 3);
        let counts = caused["pubsub|numsub"];
        let least = if is_exact() { 50 } else { 1 };
        assert!((least..=55 * seconds).contains(&counts), "{caused:?}");
        // A ping whose answer is late is repeated.
        let pings = times(seconds) * if is_exact() { 1 } else { 4 };
        assert!(caused["publish"] <= 2 * pings, "{caused:?}");
        holder.release().unwrap();
    });
}
