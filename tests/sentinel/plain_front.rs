//! A plain URL in front of sentinels, as with a load balancer: new connections follow the master,
//! and open ones stay.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use portalock::{Finding, Severity, Wait};

use crate::LONG;
use crate::support::locks::{client, problems};
use crate::support::proxy::Proxy;
use crate::support::reconnect::holds::{Hold, patient};
use crate::support::reconnect::{options, settle, settled};
use crate::support::sentinel::{Estate, MASTER};
use crate::support::{Server, wait_until};

/// Returns a URL that leads each new connection to the port in `behind`.
fn front(behind: Arc<AtomicU16>) -> String {
    Proxy::routing(move || behind.load(Ordering::SeqCst)).url()
}

fn problems_of_reconnect(url: &str) -> Vec<Finding> {
    let mut found = client(url).examine_reconnect(Some("jobs"), LONG).unwrap();
    found.retain(|finding| finding.severity != Severity::Fine);
    found
}

fn next_failover(url: &str) -> String {
    let all = client(url).examine_reconnect(None, LONG).unwrap();
    let finding = all.into_iter().find(|finding| finding.subject == "next failover").unwrap();
    assert_eq!(finding.severity, Severity::Fine);
    finding.found
}

#[test]
fn with_a_short_reservation_time_two_never_hold_in_a_failover() {
    holds_outlive_a_failover(&Estate::start(), |url| {
        assert!(
            problems(url, None).iter().any(|finding| finding.fix.contains("redis-sentinel://"))
        );
        format!("{url}?reservation_time=1")
    });
}

#[test]
fn without_a_parameter_two_never_hold_in_a_failover() {
    holds_outlive_a_failover(&Estate::start(), str::to_owned);
}

#[test]
fn sentinels_extend_the_first_reservation_unless_the_url_has_a_longer_time() {
    let (estate, unwatched) = (Estate::start(), settled());
    settle(&estate.servers[0]);
    let life = |server: &Server, query: &str| {
        let url = format!("redis://127.0.0.1:{}{query}", server.port());
        let lock = client(&url).lock("job", options()).unwrap();
        lock.try_acquire().unwrap();
        let left = Duration::from_millis(server.run(&["PTTL", "job-lock-hold"]));
        lock.release_wait(LONG).unwrap();
        left.as_secs()
    };
    assert!((25..28).contains(&life(&estate.servers[0], "")));
    assert!((25..28).contains(&life(&estate.servers[0], "?reservation_time=1")));
    assert!((55..=60).contains(&life(&estate.servers[0], "?reservation_time=60")));
    assert!(life(&unwatched, "") < 3);
}

#[test]
fn holders_follow_the_address_when_the_old_master_has_no_replicas() {
    needs!(ScriptsAwaitReplicas);
    let (old, new) = (settled(), Server::with(&[]));
    let behind = Arc::new(AtomicU16::new(old.port()));
    let holds = Hold::all(&front(behind.clone()), "jobs", &patient());
    // The address moves only after a holder has dialled it in vain.
    let logins = || old.command_counts()["hello"];
    let before = logins();
    old.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    assert!(wait_until(LONG, || logins() > before));
    behind.store(new.port(), Ordering::SeqCst);
    for hold in &holds {
        hold.has_returned(1);
    }
}

#[test]
fn the_doctor_says_what_the_next_failover_costs_and_what_shortens_it() {
    let estate = Estate::start();
    let says = |url: &str, time: &str, advice: &str| {
        let found = next_failover(url);
        assert!(found.contains(time) && found.contains(advice), "{found}");
    };
    let set_down_after = |millis| {
        for sentinel in &estate.sentinels {
            sentinel
                .ask::<()>(&["SENTINEL", "SET", MASTER, "down-after-milliseconds", millis])
                .unwrap();
        }
    };
    set_down_after("60000");
    says(&estate.url_of(&[0]), "151.1 s", "to 5000, and name all sentinels in the URL; until all");
    says(&estate.url(), "88.8 s", "set down-after-milliseconds to 5000");
    set_down_after("5000");
    says(&estate.url(), "14.3 s", "session_timeout and grace");
    let plain = format!("redis://127.0.0.1:{}", estate.servers[0].port());
    says(&plain, "29.6 s", "use redis-sentinel:// with down-after-milliseconds 5000");
    says(
        &format!("{plain}?reservation_time=45"),
        "45.0 s",
        "reservation_time in the URL sets this recovery pause",
    );
}

/// `configure` makes the clients' URL from that of the front.
fn holds_outlive_a_failover(estate: &Estate, configure: impl Fn(&str) -> String) {
    let behind = Arc::new(AtomicU16::new(estate.servers[0].port()));
    let url = configure(&front(behind.clone()));
    assert_eq!(problems_of_reconnect(&url), []);

    settle(&estate.servers[0]);
    let holds = Hold::all(&url, "jobs", &options());
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    behind.store(estate.servers[1].port(), Ordering::SeqCst);
    // The holders stay at the old master until the sentinels demote it, which takes several of
    // their sessions.
    let newcomers = holds.iter().map(|hold| {
        let newcomer = client(&url).lock(hold.lock.name(), options()).unwrap();
        newcomer.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
        newcomer
    });
    let newcomers = Vec::from_iter(newcomers);
    for hold in &holds {
        hold.has_returned(1);
    }
    assert!(newcomers.iter().all(|newcomer| !newcomer.is_held()));
    for hold in &holds {
        hold.is_kept();
    }
}

#[test]
fn the_doctor_warns_of_a_url_with_too_few_sentinels() {
    let estate = Estate::start();
    assert_eq!(problems_of_reconnect(&estate.url()), []);
    let [warning] = problems_of_reconnect(&estate.url_of(&[0])).try_into().unwrap();
    assert_eq!((warning.subject.as_str(), warning.severity), ("majority", Severity::Warning));
}
