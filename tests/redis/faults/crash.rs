//! Processes that are killed while they hold a lock or wait for it.

use std::time::{Duration, Instant};

use portalock::{Client, Holder, LockOptions, State, Wait};

use crate::faults::queue::Queue;
use crate::support::dice::Dice;
use crate::support::timing::at_most;
use crate::support::worker::{PATIENT, Worker};
use crate::support::{Server, wait_until};
use crate::{LONG, client, ms, soon, wait};

const KILLS: usize = 200;
const CROWD: usize = 5;
/// The longest time from the death of a holder to the next grant. Usually it is 20 ms. If the first
/// waiter has died just before, the caller of the next one notices that after 200 ms.
const LIMIT: Duration = ms(500);
/// The same, if the first waiter dies with the holder. Later waiters look every 1.5 s when
/// they are at rest.
const LIMIT_OF_TWO: Duration = ms(2_500);
/// The same, if all members on the lock channel die. At rest the waiters in the line look every
/// 3 s.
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
            let mut worker = Worker::spawn_with(&self.server.url(), "jobs", PATIENT);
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
        // The holder, a waiter, the holder and the first waiter, which would notice first, or all
        // members on the lock channel.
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
        longest = longest.max(took);
        sum += took;
        handed_over += 1;
    }
    let mean = sum / handed_over;
    println!(
        "{killed} killed, {handed_over} holders among them: next after {mean:?}, at most {longest:?}"
    );
}

#[test]
fn the_first_waiter_that_survives_follows_a_killed_holder() {
    // The number of queues, the waiters of each, the milliseconds in which they come to rest, and
    // how many die with the holder.
    for (count, waiters, rest, killed, limit) in [
        (1, 1, 0, 0, LIMIT),
        (1, 3, 5_000, 1, LIMIT_OF_TWO),
        // The waiters in the line notice at different times that the lock channel is empty. The
        // first one comes all the same.
        (6, 5, 4_000, 2, LIMIT_OF_ALL),
    ] {
        let mut queues: Vec<_> = (0..count).map(|_| Queue::with(waiters, PATIENT)).collect();
        std::thread::sleep(ms(rest));
        let since = Instant::now();
        for queue in &mut queues {
            // The holder dies last. Otherwise a waiter could rightly get the lock before its own
            // death.
            for waiter in &mut queue.waiters[..killed] {
                waiter.kill();
            }
            queue.holder.kill();
        }
        for queue in &queues {
            queue.waiters[killed].await_line("got x", LONG);
        }
        let took = since.elapsed();
        assert!(took < at_most(limit), "{took:?} after {killed} waiters were killed");
        // No other waiter may follow.
        std::thread::sleep(ms(100));
        assert!(queues.iter().all(Queue::is_silent), "out of turn");
    }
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
