//! What every kind of lock object promises. Each kind is set up so that one holder excludes all
//! others.

use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use portalock::{Lock, LockOptions, LossReason, Mode, Result, Status, Wait};

use super::locks::{client, watch};
use super::network::Network;
use super::proxy::BOTH_WAYS;
use super::wait_until;

const LONG: Duration = Duration::from_secs(30);
const SHORT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Lock,
    Set,
    /// The last permit of two, and both.
    Permit,
    Permits,
    OnlyPlace,
    /// The last place of two.
    Place,
}

struct Subject<'a> {
    kind: Kind,
    name: String,
    url: &'a str,
    ports: &'a [u16],
}

/// Checks all kinds at the servers of this URL, which have these ports.
pub fn check_all_kinds(url: &str, ports: &[u16]) {
    let clauses: [fn(&Subject); 8] = [
        a_holder_excludes_others,
        waiters_are_served_unless_they_give_up,
        a_loss_is_reported_once,
        a_hold_ends_at_its_limit_and_keeps_others_out_for_the_grace,
        a_limit_leaves_a_longer_period_alone,
        a_period_outlasts_the_release_unless_it_is_unused,
        |subject| a_silent_server_confirms_nothing(subject, options()),
        |subject| a_silent_server_confirms_nothing(subject, with_period()),
    ];
    std::thread::scope(|scope| {
        for kind in
            [Kind::Lock, Kind::Set, Kind::Permit, Kind::Permits, Kind::OnlyPlace, Kind::Place]
        {
            let check = move || {
                for (number, clause) in clauses.iter().enumerate() {
                    let subject =
                        Subject { kind, name: format!("{{{kind:?}{number}}}"), url, ports };
                    let _first = matches!(kind, Kind::Permit | Kind::Place)
                        .then(|| subject.held(url, options()));
                    clause(&subject);
                }
            };
            std::thread::Builder::new()
                .name(format!("{kind:?}"))
                .spawn_scoped(scope, check)
                .unwrap();
        }
    });
}

/// With these times, a call that waits for a silent server takes longer than `LONG / 2`.
fn options() -> LockOptions {
    let mut options = LockOptions::new();
    options.session_timeout(LONG).unwrap().unavailable_timeout(LONG).unwrap().grace(SHORT).unwrap();
    options.fencing(true).clone()
}

fn with_period() -> LockOptions {
    options().hold_at_least(LONG * 20).unwrap().clone()
}

fn status<T>(outcome: Result<T>) -> Option<Status> {
    outcome.err().map(|error| error.status())
}

impl Subject<'_> {
    fn object(&self, url: &str, mut options: LockOptions) -> Lock {
        let (client, name) = (client(url), &self.name);
        match self.kind {
            Kind::Lock => client.lock(name, options),
            Kind::Set => client.lock_set(
                [(name.clone(), Mode::Exclusive), ("~other".into(), Mode::Shared)],
                options,
            ),
            Kind::Permit => client.semaphore(name, 2, options),
            Kind::Permits => client.semaphore(name, 2, options.take(2).unwrap().clone()),
            Kind::OnlyPlace => client.places(name, 1, options),
            Kind::Place => client.places(name, 2, options),
        }
        .unwrap()
    }

    fn held(&self, url: &str, options: LockOptions) -> Lock {
        let lock = self.object(url, options);
        lock.acquire(Wait::For(LONG)).unwrap();
        lock.verify(LONG).unwrap();
        lock
    }

    /// Returns when it is the last of so many waiters.
    fn waiter(&self, place: u64) -> (Lock, Receiver<Option<Status>>) {
        let (lock, (sender, results)) = (self.object(self.url, options()), channel());
        let done = move |outcome: &Result<()>| sender.send(status(outcome.clone())).unwrap_or(());
        lock.start_acquire(None, Wait::Forever, Some(Box::new(done))).unwrap();
        let observer = client(self.url);
        assert!(wait_until(LONG, || observer.list(&self.name, LONG).unwrap()[0].waiters == place));
        (lock, results)
    }

    fn token(&self, lock: &Lock) -> Option<u64> {
        lock.fencing_token().or(lock.fencing_token_of(&self.name))
    }
}

fn a_holder_excludes_others(subject: &Subject) {
    let (holder, other) =
        (subject.held(subject.url, options()), subject.object(subject.url, options()));
    let token = subject.token(&holder).unwrap();
    assert!(holder.is_held() && holder.certain_for().is_some() && holder.holder_id().is_some());
    assert_eq!(status(holder.try_acquire()), Some(Status::Active));
    assert_eq!([(); 2].map(|()| status(other.try_acquire())), [Some(Status::Locked); 2]);
    assert_eq!(status(other.acquire(Wait::For(SHORT))), Some(Status::Timeout));
    assert_eq!(
        [other.release(), other.verify(LONG), other.check()].map(status),
        [Some(Status::NotHeld); 3]
    );
    holder.release_wait(LONG).unwrap();
    assert!(!holder.is_held() && subject.token(&holder).is_none());
    other.try_acquire().unwrap();
    assert!(subject.token(&other) > Some(token));
    drop(other);
    holder.acquire(Wait::For(LONG)).unwrap();
}

fn waiters_are_served_unless_they_give_up(subject: &Subject) {
    let holder = subject.held(subject.url, options());
    let [cancelled, closed, last] = [1, 2, 3].map(|place| subject.waiter(place));
    assert_eq!(status(subject.object(subject.url, options()).try_acquire()), Some(Status::Locked));
    cancelled.0.cancel();
    assert_eq!(cancelled.1.recv_timeout(LONG), Ok(Some(Status::Cancelled)));
    closed.0.close();
    assert!(closed.0.try_acquire().is_err() && last.1.try_recv().is_err());
    holder.release_nowait().unwrap();
    assert_eq!(last.1.recv_timeout(LONG), Ok(None));
}

fn a_loss_is_reported_once(subject: &Subject) {
    let holder = subject.held(subject.url, options());
    let losses = watch(&holder);
    let inner = holder.slot().map(|slot| format!("-permit-{slot}")).unwrap_or_default();
    client(subject.url).evict(&format!("{}{inner}", subject.name), LONG).unwrap();
    assert_eq!(losses.recv_timeout(LONG).unwrap().1.reason, LossReason::Evicted);
    assert!(!holder.is_held());
    let statuses = [holder.check(), holder.release(), holder.release()].map(status);
    assert_eq!(statuses, [Status::Lost, Status::Lost, Status::NotHeld].map(Some));
    holder.acquire(Wait::For(LONG)).unwrap();
    assert!(losses.try_recv().is_err());
}

fn a_period_outlasts_the_release_unless_it_is_unused(subject: &Subject) {
    subject.held(subject.url, with_period()).release_unused().unwrap();
    subject.held(subject.url, with_period()).release_wait(LONG).unwrap();
    assert_eq!(status(subject.object(subject.url, options()).try_acquire()), Some(Status::Locked));
}

fn a_silent_server_confirms_nothing(subject: &Subject, options: LockOptions) {
    let network = Network::to(subject.url, subject.ports);
    let holder = subject.held(&network.url, options);
    network.silence(BOTH_WAYS);
    let begun = Instant::now();
    assert_eq!(
        [holder.verify(SHORT), holder.release_wait(Duration::ZERO)].map(status),
        [Some(Status::Timeout); 2]
    );
    assert!(!holder.is_held() && begun.elapsed() < LONG / 2);
}

fn a_hold_ends_at_its_limit_and_keeps_others_out_for_the_grace(subject: &Subject) {
    let first = subject.held(subject.url, options());
    let hung = subject.object(subject.url, options().hold_at_most(SHORT).unwrap().clone());
    let losses = watch(&hung);
    let released = std::thread::scope(|scope| {
        scope.spawn(|| hung.acquire(Wait::For(LONG)).unwrap());
        // The time in the queue does not count.
        assert!(losses.recv_timeout(2 * SHORT).is_err());
        let released = Instant::now();
        first.release().unwrap();
        released
    });
    assert!(hung.certain_for() <= Some(SHORT));
    first.acquire(Wait::For(LONG)).unwrap();
    assert!(!hung.is_held() && released.elapsed() >= 2 * SHORT);
    let (_, loss) = losses.recv_timeout(LONG).unwrap();
    assert!(
        loss.reason == LossReason::Evicted && loss.message.contains("200 ms (hold_at_most)"),
        "{loss:?}"
    );
    assert_eq!(status(hung.release()), Some(Status::Lost));
    first.verify(LONG).unwrap();
}

fn a_limit_leaves_a_longer_period_alone(subject: &Subject) {
    let hung = subject.object(subject.url, with_period().hold_at_most(SHORT).unwrap().clone());
    let losses = watch(&hung);
    hung.acquire(Wait::For(LONG)).unwrap();
    losses.recv_timeout(LONG).unwrap();
    assert_eq!(status(hung.release()), Some(Status::Lost));
    let next = subject.object(subject.url, options());
    assert_eq!(status(next.acquire(Wait::For(3 * SHORT))), Some(Status::Timeout));
}
