//! Follows the doctor's findings and the errors literally, with the settings of common charts, and
//! checks what they promise. `tests/command/advice.rs` does the same for the advice that concerns
//! `portalock run`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use portalock::{Finding, Lock, LockOptions, Severity, Wait};

use crate::support::locks::problems;
use crate::support::nowhere::closed_port;
use crate::support::proxy::Proxy;
use crate::support::reconnect::settle;
use crate::support::sentinel::{BITNAMI, Estate, MASTER, advised};
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, client};

fn reconnecting() -> LockOptions {
    LockOptions::new().reconnect(true).clone()
}

fn hold(url: &str, name: &str) -> Lock {
    let lock = client(url).lock(name, reconnecting()).unwrap();
    lock.acquire(Wait::For(LONG)).unwrap();
    lock
}

/// A finding of `doctor --reconnect`.
fn finding(url: &str, subject: &str) -> Option<Finding> {
    let all = client(url).examine_reconnect(None, LONG).unwrap();
    all.into_iter().find(|finding| finding.subject == subject)
}

/// A problem that the doctor finds without `--reconnect`.
fn problem(url: &str, name: Option<&str>, subject: &str) -> Option<Finding> {
    problems(url, name).into_iter().find(|finding| finding.subject == subject)
}

/// For how long a reservation lives, which is also the pause that its holder needs and that its
/// client keeps.
fn life(estate: &Estate, name: &str) -> u64 {
    estate.servers[0].run(&["PTTL", &format!("{name}-lock-hold")])
}

#[test]
fn the_offered_max_pause_is_rolled_out_safely_and_outlasts_a_planned_failover() {
    let estate = Estate::of_chart(&BITNAMI);
    settle(&estate.servers[0]);
    let _application = estate.start_application();
    let offer = finding(&estate.url(), "max_pause").unwrap().found;
    let last = format!("{}?{}", estate.url(), advised(&offer, "max_pause"));
    let first = format!("{last}&{}", advised(&offer, "reservation_time"));

    let old = hold(&estate.url(), "job");
    let permit = client(&estate.url()).semaphore("pool", 2, reconnecting()).unwrap();
    permit.acquire(Wait::For(LONG)).unwrap();
    for name in ["job", "pool"] {
        assert_eq!(problem(&first, Some(name), "max_pause"), None);
        let danger = problem(&last, Some(name), "max_pause").unwrap();
        assert_eq!(danger.severity, Severity::Danger);
        let meanwhile = format!("{last}&{}", advised(&danger.fix, "reservation_time"));
        assert_eq!(problem(&meanwhile, Some(name), "max_pause"), None);
    }
    let plain =
        client(&last).lock("plain", LockOptions::new().grace(LONG).unwrap().clone()).unwrap();
    plain.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(problem(&last, Some("plain"), "max_pause"), None);
    let beside = hold(&first, "beside");
    assert!(life(&estate, "beside") > life(&estate, "job"));
    for lock in [old, permit, plain, beside] {
        lock.release_wait(LONG).unwrap();
    }

    let restarted = hold(&last, "job");
    assert_eq!(problem(&last, Some("job"), "max_pause"), None);
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    let begun = Instant::now();
    let _free = hold(&last, "free");
    assert!(begun.elapsed() < at_most(Duration::from_secs(11)), "{:?}", begun.elapsed());
    restarted.verify(LONG).unwrap();
    assert_eq!(estate.servers[1].members("job"), 1);
}

#[test]
fn with_all_sentinels_listed_as_advised_one_may_stop() {
    let mut estate = Estate::of_chart(&BITNAMI);
    settle(&estate.servers[0]);
    let (two, all) = (estate.url_of(&[0, 1]), estate.url());
    let warning = finding(&two, "majority").unwrap();
    let meanwhile = format!("{all}?{}", advised(&warning.fix, "reservation_time"));
    let _holds = [hold(&two, "old"), hold(&meanwhile, "new")];
    assert!(life(&estate, "new") > life(&estate, "old"));

    let (two, all) = (two + "?max_pause=8", all + "?max_pause=8");
    let warning = finding(&two, "majority").unwrap();
    assert_eq!(
        (warning.severity, &*warning.fix),
        (Severity::Warning, "name all sentinels in the URL")
    );
    assert_eq!(finding(&all, "majority"), None);

    let stale = all.replacen(',', &format!(",127.0.0.1:{},", closed_port()), 1);
    assert!(problem(&stale, None, "sentinels").unwrap().fix.ends_with("remove it from the URL"));
    assert_eq!(problem(&all, None, "sentinels"), None);

    estate.sentinels[0].kill();
    let error = client(&two).lock("job", reconnecting()).unwrap().try_acquire().unwrap_err();
    assert!(error.message().contains("so list all sentinels in the URL;"), "{error}");
    hold(&all, "job").release_wait(LONG).unwrap();

    assert!(problem(&all, None, "sentinels").unwrap().fix.contains("SENTINEL RESET"));
    for sentinel in &estate.sentinels[1..] {
        sentinel.ask::<u64>(&["SENTINEL", "RESET", MASTER]).unwrap();
    }
    let remaining = estate.url_of(&[1, 2]) + "?max_pause=8";
    assert_eq!(finding(&remaining, "majority"), None);
    hold(&remaining, "job");
}

#[test]
fn without_min_replicas_as_advised_the_only_replica_may_stop() {
    let mut estate = Estate::with(&[("min-replicas-to-write", "1")], "");
    let fix = finding(&estate.url(), "min-replicas-to-write").unwrap().fix;
    let command = Vec::from_iter(fix.split(',').next().unwrap().split(' '));
    estate.servers[0].run::<()>(&command);
    assert_eq!(finding(&estate.url(), "min-replicas-to-write"), None);
    estate.servers[1].kill();
    settle(&estate.servers[0]);
    hold(&estate.url(), "job");
}

#[test]
fn the_doctor_notices_a_moved_master_until_the_old_server_stops() {
    let (estate, mut old, new) = (Estate::start(), Server::with(&[]), Server::with(&[]));
    let behind = Arc::new(AtomicU16::new(old.port()));
    let port = behind.clone();
    let address = Proxy::routing(move || port.load(Ordering::SeqCst));
    let monitor = ["SENTINEL", "MONITOR", "moved", "127.0.0.1", &address.port().to_string(), "1"];
    estate.sentinels[0].ask::<()>(&monitor).unwrap();
    let url = estate.url_of(&[0]).replace(MASTER, "moved");
    let is_watched = |server: &Server| server.members("__sentinel__:hello") > 0;
    assert!(wait_until(LONG, || is_watched(&old)));
    assert_eq!(problem(&url, None, "master"), None);

    behind.store(new.port(), Ordering::SeqCst);
    let danger = problem(&url, None, "master").unwrap();
    assert!(danger.severity == Severity::Danger && danger.fix.starts_with("stop the old server"));

    old.kill();
    assert!(wait_until(LONG, || is_watched(&new)));
    assert_eq!(problem(&url, None, "master"), None);
}

#[test]
fn whether_the_master_is_watched_is_unclear_to_a_user_that_may_not_ask() {
    needs!(ChannelRules);
    let estate = Estate::start();
    estate.servers[0]
        .run_acl(&["ACL", "SETUSER", "blind", "on", ">pw", "~*", "&*", "+@all", "-pubsub"]);
    let url = estate.url().replace("//", "//blind:pw@");
    assert_eq!(problem(&url, None, "master").unwrap().severity, Severity::Unclear);
}
