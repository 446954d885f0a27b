//! Processes that are killed or stopped while they hold a lock or wait for it.

use std::time::{Duration, Instant};

use portalock::{Client, Holder, LockOptions, State, Wait};

use crate::support::dice::Dice;
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lone_lock, ms, soon, wait};

const KILLS: usize = 200;
const CROWD: usize = 5;
/// The longest time from the death of a holder to the next grant. Usually it is 20 ms. If the first
/// waiter has died just before, the caller of the next one notices that after 200 ms.
const LIMIT: Duration = ms(500);
/// The same, if the first waiter dies with the holder. Later waiters look every 1.5 s when
/// they are at rest.
const LIMIT_OF_TWO: Duration = ms(2_500);
/// The same, if all members on the lock channel die. At rest the waiters in the line look every 3 s.
const LIMIT_OF_ALL: Duration = ms(4_500);

/// Processes that all want one lock, and a client that observes them.
struct Crowd<'a> {
    server: &'a Server,
    client: Client,
    workers: Vec<Worker>,
}

impl<'a> Crowd<'a> {
    fn new(server: &'a Server) -> Self {
        let mut crowd = Self { server, client: client(&server.url()), workers: Vec::new() };
        crowd.fill();
        crowd
    }

    /// Starts workers until the crowd is complete, and waits until all are in the queue. Returns
    /// their process ids: first the holder, then the waiters in their order.
    fn fill(&mut self) -> Vec<i32> {
        while self.workers.len() < CROWD {
            let mut worker = Worker::spawn(&self.server.url(), "jobs");
            worker.tell("x 60000");
            self.workers.push(worker);
            // Of two workers that come at the same time, any can be the first.
            let is_there = || self.queue().len() == self.workers.len();
            assert!(wait_until(LONG, is_there), "{:#?}", self.queue());
        }
        let mut found = Vec::new();
        let settled = wait_until(LONG, || {
            found = self.queue();
            let held = found.iter().filter(|holder| holder.state == State::Held).count();
            let waiting = found.iter().filter(|holder| holder.state == State::Waiting).count();
            held == 1 && waiting == CROWD - 1
        });
        assert!(settled, "{found:#?}");
        found.iter().map(|holder| holder.pid.unwrap() as i32).collect()
    }

    fn queue(&self) -> Vec<Holder> {
        self.client.holders("jobs", soon()).unwrap_or_default()
    }

    /// Kills one worker and returns at once.
    fn kill(&mut self, pid: i32) {
        let place = self.workers.iter().position(|worker| worker.pid() == pid).unwrap();
        self.workers.swap_remove(place).kill();
    }

    /// Waits until a worker holds the lock. Returns its process id, and the time that has passed
    /// since `since`.
    fn await_holder(&self, since: Instant) -> (i32, Duration) {
        let mut next = None;
        wait_until(LONG, || {
            let mut told = self.workers.iter().filter(|worker| {
                worker.line(Duration::ZERO).is_some_and(|line| {
                    assert_eq!(line, "got x");
                    true
                })
            });
            next = told.next().map(Worker::pid);
            assert!(told.next().is_none(), "two workers hold the lock");
            next.is_some()
        });
        (next.expect("no worker got the lock"), since.elapsed())
    }
}

#[test]
fn a_queue_survives_two_hundred_kills() {
    let server = Server::start();
    let mut dice = Dice::new();
    let mut crowd = Crowd::new(&server);
    let (first, _) = crowd.await_holder(Instant::now());
    assert_eq!(crowd.fill()[0], first);
    let (mut killed, mut longest, mut sum, mut handed_over) =
        (0, Duration::ZERO, Duration::ZERO, 0);
    while killed < KILLS {
        let queue = crowd.fill();
        // The holder, a waiter, the holder and the first waiter, which would notice first, or all members on the lock
        // channel.
        let mut victims = match dice.below(5) {
            0 | 1 => vec![0],
            2 => vec![1 + dice.index(CROWD - 1)],
            3 => vec![0, 1],
            _ => vec![0, 1, 2],
        };
        victims.truncate(KILLS - killed);
        let since = Instant::now();
        for victim in &victims {
            crowd.kill(queue[*victim]);
        }
        killed += victims.len();
        if victims[0] != 0 {
            continue;
        }
        let expected = queue[victims.len()];
        let (next, took) = crowd.await_holder(since);
        assert_eq!(next, expected, "out of turn after {victims:?} of {queue:?} were killed");
        let limit = if victims.len() == 1 { LIMIT } else { LIMIT_OF_TWO };
        assert!(took < at_most(limit), "{took:?} after {victims:?} were killed");
        (longest, sum, handed_over) = (longest.max(took), sum + took, handed_over + 1);
    }
    let mean = sum / handed_over;
    println!(
        "{killed} killed, {handed_over} holders among them: next after {mean:?}, at most {longest:?}"
    );
}

#[test]
fn the_first_waiter_follows_a_killed_holder() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "jobs");
    holder.expect("x 5000", "got x");
    let next = lone_lock(&server.url(), "jobs");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            next.acquire(wait(10_000)).unwrap();
            Instant::now()
        });
        server.await_waiters("jobs", 1);
        std::thread::sleep(ms(100));
        let since = Instant::now();
        holder.kill();
        let took = waiter.join().unwrap() - since;
        println!("next after {took:?}");
        assert!(took < at_most(LIMIT), "{took:?}");
    });
}

#[test]
fn a_resting_queue_outlives_its_holder_and_first_waiter() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "jobs");
    holder.expect("x 5000", "got x");
    let mut behind = Vec::new();
    for members in 2..=4 {
        let mut worker = Worker::spawn(&server.url(), "jobs");
        worker.tell("x 60000");
        server.await_waiters("jobs", members - 1);
        behind.push(worker);
    }
    // Leave the later waiters time to come to rest.
    std::thread::sleep(ms(5_000));
    holder.kill();
    behind[0].kill();
    let took = behind[1].await_line("got x", LONG);
    println!("next after {took:?}");
    assert!(took < at_most(LIMIT_OF_TWO), "{took:?}");
    assert!(behind[2].is_silent(ms(100)));
}

/// The waiters in the line notice at different times that the lock channel is empty. The first one comes all the same.
#[test]
fn a_resting_line_keeps_its_order_when_all_before_it_die() {
    let server = Server::start();
    let queue = |name: &String| -> Vec<Worker> {
        let member = |number: u64| {
            let mut worker = Worker::spawn(&server.url(), name);
            worker.tell("x 60000");
            if number == 0 {
                // A count would also show a join that fails, as the first one does with RESP2.
                worker.await_line("got x", LONG);
            }
            server.await_waiters(name, number);
            worker
        };
        (0..6).map(member).collect()
    };
    let names: Vec<_> = (0..6).map(|number| format!("jobs {number}")).collect();
    let mut queues: Vec<_> = names.iter().map(queue).collect();
    std::thread::sleep(ms(4_000));
    for queue in &mut queues {
        queue[..3].iter_mut().for_each(Worker::kill);
    }
    for queue in &queues {
        let took = queue[3].await_line("got x", LONG);
        println!("next after {took:?}");
        assert!(took < at_most(LIMIT_OF_ALL), "{took:?}");
        assert!(queue[4..].iter().all(|later| later.is_silent(ms(50))), "out of turn");
    }
}

#[test]
fn a_stopped_holder_keeps_the_lock_until_it_is_reaped() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "jobs");
    holder.expect("x 5000", "got x");
    holder.stop();
    let next = lone_lock(&server.url(), "jobs");
    let begun = Instant::now();
    next.acquire(wait(15_000)).unwrap();
    let took = begun.elapsed();
    println!("next after {took:?}");
    assert!((crate::PASSED.start..at_most(crate::PASSED.end)).contains(&took), "{took:?}");
    holder.cont();
    holder.await_line("lost", LONG);
    holder.expect("r", "Lost");
    holder.expect("r", "NotHeld");
}

#[test]
fn a_stopped_waiter_does_not_block_later_waiters() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let mut stopped = Worker::spawn(&server.url(), "jobs");
    stopped.tell("x 60000");
    server.await_waiters("jobs", 1);
    std::thread::sleep(ms(100));
    stopped.stop();
    let mut next = Worker::spawn(&server.url(), "jobs");
    next.tell("x 20000");
    assert!(wait_until(LONG, || server.members("jobs") == 3));
    holder.release().unwrap();
    let took = next.await_line("got x", LONG);
    println!("next after {took:?}");
    assert!(took < at_most(ms(5_000)), "{took:?}");
}

/// A counted member dies while another joins. The count stays the same, and only another ping can
/// tell. This must not take as long as reaping a silent member.
#[test]
fn a_free_lock_does_not_wait_for_a_dead_member() {
    let server = Server::start();
    let mut options = LockOptions::new();
    options.unavailable_timeout(LONG * 3).unwrap();
    let [holder, waiter, other] =
        [0; 3].map(|_| client(&server.url()).lock("jobs", options.clone()).unwrap());
    holder.acquire(wait(5_000)).unwrap();
    let mut connection = server.connection();
    let mut mute = connection.as_pubsub();
    mute.subscribe("jobs").unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(Wait::For(LONG * 2)));
        // After its second ping, the waiter waits for the silent member.
        mute.set_read_timeout(Some(LONG)).unwrap();
        for _ in 0..2 {
            mute.get_message().unwrap();
        }
        let coming = scope.spawn(|| other.acquire(Wait::For(LONG * 2)));
        mute.unsubscribe("jobs").unwrap();
        let begun = Instant::now();
        holder.release().unwrap();
        waiting.join().unwrap().unwrap();
        assert!(begun.elapsed() < at_most(ms(3_000)), "after {:?}", begun.elapsed());
        waiter.release().unwrap();
        coming.join().unwrap().unwrap();
    });
}
