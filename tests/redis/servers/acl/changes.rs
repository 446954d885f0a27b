//! Rights that are removed while a lock is held or waited for, and users with few channels.

use portalock::{Error, Lock, Mode, Status, Wait};

use super::{Setup, documented_user, names_rule};
use crate::support::timing::at_most;
use crate::support::wait_until;
use crate::{LONG, failure, lock, lone_lock, ms, status, wait};

impl Setup {
    fn documented() -> Self {
        Self::new(&documented_user("portalock"))
    }

    /// A user who may use only these channels.
    fn of_channels(patterns: &[&'static str]) -> Self {
        let mut words = documented_user("portalock");
        words.retain(|word| !word.starts_with('&'));
        words.extend(patterns);
        Self::new(&words)
    }

    fn change(&self, rule: &str) {
        self.server.run::<()>(&["ACL", "SETUSER", "portalock", rule]);
    }

    /// The result of a waiter whose user is changed before the holder goes.
    fn acquire_after_change(&self, rule: &str, go: impl FnOnce(Lock)) -> portalock::Result<()> {
        let holder = self.held_by_another("jobs", Mode::Exclusive);
        let waiter = lock(&self.client, "jobs");
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| waiter.acquire(Wait::For(LONG)));
            self.server.await_waiters("jobs", 1);
            self.server.await_answers("jobs");
            self.change(rule);
            go(holder);
            waiting.join().unwrap()
        })
    }

    fn is_free_for_another(&self) -> bool {
        lone_lock(&self.server.url(), "jobs").acquire(Wait::For(LONG)).is_ok()
    }
}

fn assert_denied(error: &Error, rule: &str) {
    assert_eq!(error.status(), Status::Denied, "{error}");
    assert!(names_rule(error.message(), rule), "{error}");
}

#[test]
fn waiters_need_the_events_channel_and_observers_do_not() {
    needs!(ChannelRules);
    let setup =
        Setup::of_channels(&["&jobs", "&jobs-[0-9a-f]*", "&jobs-probed", "&jobs-probed-[0-9a-f]*"]);
    lock(&setup.client, "jobs").acquire(Wait::For(LONG)).unwrap();
    let other = setup.held_by_another("jobs", Mode::Exclusive);
    assert_denied(&failure(lock(&setup.client, "jobs").acquire(Wait::For(LONG))), "&jobs*");
    other.release_wait(LONG).unwrap();
    setup.probe().unwrap();
    assert!(setup.is_free_for_another());
}

#[test]
fn locking_and_observing_need_the_response_channels() {
    needs!(ChannelRules);
    let setup = Setup::of_channels(&["&jobs", "&jobs-lock-events"]);
    assert_denied(&failure(lock(&setup.client, "jobs").acquire(Wait::For(LONG))), "&jobs*");
    assert_denied(&setup.client.holders("jobs", at_most(ms(2_000))).unwrap_err(), "&jobs*");
    assert!(setup.is_free_for_another());
}

#[test]
fn a_holder_keeps_its_lock_without_the_rights_to_acquire() {
    needs!(Users);
    let setup = Setup::documented();
    let holder = lock(&setup.client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    for rule in [
        "-client",
        "-subscribe",
        "-pubsub",
        "-ping",
        "-eval",
        "-incr",
        "-expire",
        "resetkeys",
        "off",
    ] {
        setup.change(rule);
        holder.verify(LONG).unwrap();
    }
    holder.release_wait(LONG).unwrap();
    assert!(setup.is_free_for_another());
}

#[test]
fn a_holder_without_publish_loses_its_lock_at_the_next_check() {
    needs!(Users);
    let setup = Setup::documented();
    let holder = lock(&setup.client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    setup.change("-publish");
    let error = holder.verify(LONG).unwrap_err();
    assert_eq!(error.status(), Status::Lost, "{error}");
    assert!(names_rule(error.message(), "+publish"), "{error}");
    assert!(setup.is_free_for_another());
}

/// The holder knows of the loss before the other client has the lock.
#[test]
fn a_holder_that_cannot_answer_a_ping_loses_its_lock() {
    needs!(Users);
    let setup = Setup::documented();
    let holder = lock(&setup.client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    setup.change("-publish");
    let _other = setup.held_by_another("jobs", Mode::Exclusive);
    assert!(!holder.is_held());
}

#[test]
fn a_holder_without_unsubscribe_still_frees_its_lock() {
    needs!(Users);
    let setup = Setup::documented();
    let holder = lock(&setup.client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    setup.change("-unsubscribe");
    let _ = holder.release_wait(LONG);
    assert!(wait_until(LONG, || setup.server.members("jobs") == 0));
    assert!(setup.is_free_for_another());
}

#[test]
fn a_deleted_user_loses_its_locks() {
    needs!(Users);
    let setup = Setup::documented();
    let holder = lock(&setup.client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    setup.server.run::<()>(&["ACL", "DELUSER", "portalock"]);
    assert!(wait_until(LONG, || !holder.is_held()));
    assert_eq!(status(lock(&setup.client, "jobs").acquire(wait(3_000))), Status::Auth);
}

/// The waiter already knows from earlier answers that it is next.
#[test]
fn a_waiter_without_a_right_still_gets_a_released_lock() {
    needs!(Users);
    let commands =
        ["-client", "-eval", "-incr", "-expire", "-ping", "-pubsub", "-subscribe", "-unsubscribe"];
    for rule in commands.into_iter().chain(["-publish", "off"]) {
        let setup = Setup::documented();
        let leave = |holder: Lock| holder.release_wait(LONG).unwrap();
        let got = setup.acquire_after_change(rule, leave);
        // A waiter that was delayed has to ask again. Then the error names the missing rule.
        let named = |error: &Error| error.message().contains(&rule.replace('-', "missing rule: +"));
        assert!(got.as_ref().err().is_none_or(named), "{rule}: {got:?}");
    }
}

/// A killed holder sends no `left`, so the waiter has to ask which members remain.
#[test]
fn a_waiter_that_cannot_ask_after_a_crash_names_the_rule() {
    needs!(Subcommands);
    for rule in ["+publish", "+pubsub|numsub"] {
        let setup = Setup::documented();
        let vanish = |holder: Lock| {
            assert!(setup.server.kill_client(&holder.client_name().unwrap()));
        };
        let error = setup.acquire_after_change(&rule.replace('+', "-"), vanish).unwrap_err();
        assert_denied(&error, rule);
        assert!(setup.is_free_for_another());
    }
}
