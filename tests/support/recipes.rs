//! What semaphores, lock sets, elections, the list and evictions promise in every topology.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use portalock::{
    Client, Election, LeaderWatch, Lock, LockOptions, LossReason, Mode, State, Status, Term, Wait,
};

use super::locks::{client, lock, sharing_client, watch};
use super::timing::at_most;
use super::{Server, wait_until};

const LONG: Duration = Duration::from_secs(30);
pub const GRACE: Duration = Duration::from_millis(300);

pub fn options(label: &str) -> LockOptions {
    LockOptions::new().label(label).unwrap().grace(GRACE).unwrap().fencing(true).clone()
}

pub fn semaphore(client: &Client, name: &str, permits: u32) -> Lock {
    client.semaphore(name, permits, options("permit")).unwrap()
}

/// A set whose locks are all exclusive.
pub fn set(client: &Client, names: &[&str]) -> Lock {
    client.lock_set(names.iter().map(|name| (name, Mode::Exclusive)), options("set")).unwrap()
}

pub fn candidate(client: &Client, name: &str, label: &str) -> (Election, Receiver<Term>) {
    let (sender, terms) = channel();
    let tell = move |term: &Term| drop(sender.send(term.clone()));
    (client.campaign(name, options(label), Wait::Forever, tell).unwrap(), terms)
}

/// Waits until the watch shows the leader with this label. It may show nobody before.
pub fn await_leader(watch: &LeaderWatch, label: &str) {
    let leader = std::iter::repeat_with(|| watch.next(Some(LONG)).unwrap()).flatten().next();
    assert_eq!(leader.unwrap().label.as_deref(), Some(label));
}

/// Candidates, permits, a set and their observers go on at the new master. `fail_over` moves all
/// names that begin with `stem`, and the former master stays up.
pub fn check_failover(url: &str, stem: &str, fail_over: impl FnOnce()) {
    let (own, operator, name) = (client(url), client(url), |end: &str| format!("{stem}{end}"));
    let (_election, terms) = candidate(&own, &name("boss"), "only");
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
    let leaders = operator.watch_leader(&name("boss")).unwrap();
    await_leader(&leaders, "only");
    let names: Vec<_> = (0..8).map(|number| name(&number.to_string())).collect();
    let make = |client: &Client| {
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        [semaphore(client, &name("gpu"), 1), set(client, &names)]
    };
    let (holders, waiters) = (make(&own), make(&client(url)));
    let losses = holders.each_ref().map(watch);
    for (holder, waiter) in holders.iter().zip(&waiters) {
        holder.acquire(Wait::For(LONG)).unwrap();
        waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
    }

    fail_over();
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Lost(_))));
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
    // Sentinels leave the former master alone for about 10 s.
    let is_shown = || leaders.next(Some(Duration::ZERO)).is_ok_and(|leader| leader.is_some());
    assert!(wait_until(at_most(Duration::from_secs(5)), is_shown));
    assert!(losses.iter().all(|losses| losses.recv_timeout(LONG).is_ok()));
    assert!(wait_until(LONG, || waiters.iter().all(|waiter| waiter.verify(LONG).is_ok())));
    assert_eq!(operator.permits(&name("gpu"), LONG).unwrap().in_use(), 1);
    assert_eq!(operator.list(&name("[0-7]"), LONG).unwrap().len(), names.len());
    assert_eq!(operator.evict(&names[7], LONG).unwrap().holders.len(), 1);
}

/// Gives the documented user the further rules for recipes.
pub fn allow_recipes(server: &Server) {
    let mut file = include_str!("../rules/recipes.acl").lines();
    let rule = file.find(|line| line.starts_with("ACL SETUSER portalock ")).unwrap();
    server.run_acl(&rule.split(' ').collect::<Vec<_>>());
}

/// Counts who holds what, and fails at a second holder.
#[derive(Default)]
pub struct Judge(Mutex<(Vec<String>, usize)>);

impl Judge {
    pub fn hold(&self, things: &[String], work: impl FnOnce()) {
        let mut book = self.0.lock().unwrap();
        assert!(things.iter().all(|thing| !book.0.contains(thing)), "two holders of {things:?}");
        book.0.extend_from_slice(things);
        book.1 = book.1.max(book.0.len());
        drop(book);
        work();
        self.0.lock().unwrap().0.retain(|thing| !things.contains(thing));
    }

    pub fn most_at_once(&self) -> usize {
        self.0.lock().unwrap().1
    }
}

/// All names begin with `jobs`. A cluster has them at several masters.
pub fn check_all(url: &str) {
    check_semaphore(url);
    check_mixed_requests(url, &options("mixed"));
    check_view_of_semaphore(url);
    check_sets(url);
    check_election(url);
    check_list(url);
    check_eviction(url);
}

fn check_semaphore(url: &str) {
    let (judge, sharing) = (Judge::default(), client(url));
    thread::scope(|scope| {
        for number in 0..10 {
            let own = if number < 4 { sharing.clone() } else { client(url) };
            let (permit, judge) = (semaphore(&own, "jobs-gpu", 3), &judge);
            scope.spawn(move || {
                for _ in 0..4 {
                    let hold = permit.hold(Wait::For(LONG)).unwrap();
                    assert!(hold.slot().unwrap() < 3 && hold.fencing_token().is_some());
                    judge.hold(&[hold.slot().unwrap().to_string()], || {
                        assert!(wait_until(LONG, || judge.most_at_once() >= 3));
                        sleep(Duration::from_millis(60));
                    });
                    hold.release_wait(LONG).unwrap();
                }
            });
        }
    });
    assert_eq!(judge.most_at_once(), 3);
    let (three, two) = (semaphore(&sharing, "jobs-gpu", 3), semaphore(&client(url), "jobs-gpu", 2));
    three.acquire(Wait::For(LONG)).unwrap();
    let error = two.acquire(Wait::For(LONG)).unwrap_err();
    assert_eq!(error.status(), Status::Invalid);
    assert!(error.message().contains("3 permits") && error.message().contains("2 here"), "{error}");
    three.release_wait(LONG).unwrap();
    two.acquire(Wait::For(LONG)).unwrap();
    two.release_wait(LONG).unwrap();
}

/// Clients with different numbers of permits take one or several. Each gets its turn.
pub fn check_mixed_requests(url: &str, options: &LockOptions) {
    let judge = Judge::default();
    thread::scope(|scope| {
        for (permits, take) in [(2, 1), (2, 2), (3, 1), (3, 2), (5, 1), (5, 1), (5, 3), (5, 5)] {
            let options = options.clone().resizable(true).take(take).unwrap().clone();
            let (permit, judge) = (client(url).semaphore("jobs-mix", permits, options), &judge);
            scope.spawn(move || {
                let permit = permit.unwrap();
                for _ in 0..3 {
                    let hold = permit.hold(Wait::For(LONG)).unwrap();
                    let slots = hold.slots();
                    assert!(slots.len() == take as usize && slots.is_sorted_by(|a, b| a < b));
                    assert!(slots.last() < Some(&permits) && hold.slot() == Some(slots[0]));
                    let slots: Vec<_> = slots.iter().map(u32::to_string).collect();
                    judge.hold(&slots, || sleep(Duration::from_millis(10)));
                    hold.release_wait(LONG).unwrap();
                }
            });
        }
    });
    assert_eq!(judge.most_at_once(), 5);
}

fn check_view_of_semaphore(url: &str) {
    let (operator, name) = (client(url), "jobs-pool");
    assert_eq!(operator.permits(name, LONG).unwrap().members, []);
    let permits =
        ["a", "b", "c", "d"].map(|label| client(url).semaphore(name, 2, options(label)).unwrap());
    let members = || -> Vec<_> {
        let members = operator.permits(name, LONG).unwrap().members.into_iter();
        members.map(|one| (one.holder.label.unwrap(), one.slot, one.holder.state)).collect()
    };
    let mut expected = Vec::new();
    for (number, (permit, label)) in (0..).zip(permits.iter().zip(["a", "b", "c", "d"])) {
        permit.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
        let state = if number < 2 { State::Held } else { State::Waiting };
        expected.push((label.to_owned(), (number < 2).then_some(number), state));
        assert!(wait_until(LONG, || members() == expected), "{:?}", members());
    }
    assert_eq!(operator.permits(name, LONG).unwrap().total, Some(2));
    let [whole] = &operator.list(name, LONG).unwrap()[..] else { panic!("not one entry") };
    assert_eq!((whole.permits, whole.holders.len(), whole.waiters), (Some(2), 2, 2));
    let inner = operator.list("jobs-pool-*", LONG).unwrap();
    assert!(inner.iter().map(|lock| lock.part_of.as_deref()).eq([Some(name); 3]), "{inner:?}");

    let error = operator.evict(name, LONG).unwrap_err();
    assert_eq!(error.status(), Status::Invalid);
    assert!(inner.iter().all(|lock| error.message().contains(&lock.name)), "{error}");
    operator.evict(&inner[1].name, LONG).unwrap();
    assert!(wait_until(LONG, || permits[2].slot() == Some(1)) && permits[0].is_held());
}

fn check_sets(url: &str) {
    let (judge, [a, b, c]) = (Judge::default(), ["jobs-a", "jobs-b", "jobs-c"]);
    thread::scope(|scope| {
        for names in [vec![a, b], vec![b, a], vec![c, b], vec![c, a], vec![c, b, a], vec![b]] {
            let (set, judge) = (set(&client(url), &names), &judge);
            scope.spawn(move || {
                for _ in 0..10 {
                    set.acquire(Wait::For(LONG)).unwrap();
                    let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
                    assert!(names.iter().all(|name| set.fencing_token_of(name).is_some()));
                    judge.hold(&names, || sleep(Duration::from_millis(2)));
                    set.release_wait(LONG).unwrap();
                }
            });
        }
    });
    assert_eq!(judge.most_at_once(), 3);
}

fn check_election(url: &str) {
    let (operator, name) = (client(url), "jobs-leader");
    let watch = operator.watch_leader(name).unwrap();
    assert_eq!(watch.next(Some(LONG)).unwrap(), None);
    let (first, first_terms) = candidate(&client(url), name, "first");
    let Ok(Term::Began { token }) = first_terms.recv_timeout(LONG) else { panic!("no term") };
    let (second, second_terms) = candidate(&client(url), name, "second");
    await_leader(&watch, "first");
    assert!(wait_until(LONG, || operator.holders(name, LONG).unwrap().len() == 2));

    operator.evict(name, LONG).unwrap();
    assert!(matches!(first_terms.recv_timeout(LONG), Ok(Term::Lost(_))));
    assert!(
        matches!(second_terms.recv_timeout(LONG), Ok(Term::Began { token: next }) if next > token)
    );
    assert!(second.is_leader() && !first.is_leader());
    await_leader(&watch, "second");

    second.resign();
    assert!(matches!(second_terms.try_recv(), Ok(Term::Resigned)));
    assert!(matches!(first_terms.recv_timeout(LONG), Ok(Term::Began { .. })));
    await_leader(&watch, "first");
    drop(first);
    assert_eq!(watch.next(Some(LONG)).unwrap(), None);
}

fn check_list(url: &str) {
    let (own, names) = (sharing_client(url), (10..22).map(|number| format!("jobs:{number}")));
    let held: Vec<_> = names.clone().map(|name| own.lock(&name, options("one")).unwrap()).collect();
    for lock in &held {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    let waiters: Vec<_> = (0..8).map(|_| lock(&client(url), "jobs:11")).collect();
    for waiter in &waiters {
        waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
    }
    let list = |pattern| client(url).list(pattern, LONG).unwrap();
    assert!(wait_until(LONG, || list("jobs:1[1]")[0].waiters == 8), "{:?}", list("*"));
    let all = list("jobs:*");
    assert!(all.iter().map(|lock| lock.name.clone()).eq(names), "{all:?}");
    for lock in all {
        let [holder] = &lock.holders[..] else { panic!("{lock:?}") };
        assert!(holder.label.as_deref() == Some("one") && holder.since_ms.is_some(), "{lock:?}");
        assert!(lock.silent == 0 && (lock.waiters == 0 || lock.name == "jobs:11"), "{lock:?}");
    }
}

/// Two readers hold by one membership, on a connection with another lock.
fn check_eviction(url: &str) {
    let (own, operator) = (sharing_client(url), client(url));
    let [one, two, other] =
        ["jobs{1}", "jobs{1}", "jobs{1}b"].map(|name| own.lock(name, options("hangs")).unwrap());
    let losses = [&one, &two].map(watch);
    for lock in [&one, &two, &other] {
        lock.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
    }
    let asked = Instant::now();
    let evicted = operator.evict("jobs{1}", LONG).unwrap();
    assert_eq!(evicted.holders[0].label.as_deref(), Some("hangs"));
    assert!(!one.is_held() && !two.is_held());
    assert_eq!(one.release().unwrap_err().status(), Status::Lost);
    let next = lock(&operator, "jobs{1}");
    next.acquire(Wait::For(LONG)).unwrap();
    assert!(asked.elapsed() >= GRACE);
    assert!(losses.iter().all(|losses| losses.try_recv().unwrap().1.reason == LossReason::Evicted));
    other.verify(LONG).unwrap();
    assert!(operator.evict("jobs-free", LONG).unwrap().holders.is_empty());
}
