//! How a client finds the master.

use std::time::{Duration, Instant};

use portalock::{Finding, Severity, Status};

use crate::support::nowhere::closed_port;
use crate::support::sentinel::{Estate, MASTER, Sentinel};
use crate::support::timing::at_most;
use crate::support::wait_until;
use crate::{LONG, client, lock, lone_lock, wait};

const BRIEF: Duration = Duration::from_millis(300);

#[test]
fn any_live_sentinel_leads_to_the_master() {
    let mut estate = Estate::start();
    let all_sentinels = estate.url();
    assert_finds_the_master(&estate, &all_sentinels);
    assert_eq!(sentinels_of(&all_sentinels).severity, Severity::Fine);
    let [first, second] = [0, 1].map(|at| estate.sentinels[at].port());
    let go_redis_form =
        format!("redis://127.0.0.1:{first}/0?master_name={MASTER}&addr=127.0.0.1%3A{second}");
    assert_finds_the_master(&estate, &go_redis_form);
    assert!(sentinels_of(&go_redis_form).found.starts_with("2 of 2"));
    assert_errors_name_the_cause(&estate);

    estate.sentinels[0].kill();
    let begun = Instant::now();
    assert_finds_the_master(&estate, &all_sentinels);
    println!("with the first sentinel dead: {:?}", begun.elapsed());
    let finding = sentinels_of(&all_sentinels);
    assert_eq!(finding.severity, Severity::Warning);
    assert!(finding.found.starts_with("2 of 3"), "{}", finding.found);
    estate.sentinels[0].start();

    // A sentinel that accepts connections but does not answer delays the first acquire by half a
    // second.
    estate.sentinels[1].stop();
    let client = client(&estate.url_of(&[1, 2]));
    let begun = Instant::now();
    lock(&client, "silent").acquire(wait(LONG)).unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(500), "{:?}", begun.elapsed());
    let begun = Instant::now();
    lock(&client, "silent").try_acquire().unwrap();
    assert!(begun.elapsed() < at_most(Duration::from_millis(500)), "{:?}", begun.elapsed());
    estate.sentinels[1].cont();
}

/// The doctor's finding on the sentinels.
fn sentinels_of(url: &str) -> Finding {
    let findings = client(url).examine(None, LONG).unwrap();
    findings.into_iter().find(|finding| finding.subject == "sentinels").unwrap()
}

fn assert_finds_the_master(estate: &Estate, url: &str) {
    let client = client(url);
    client.ping(LONG).unwrap();
    let lock = lock(&client, "found");
    lock.acquire(wait(LONG)).unwrap();
    assert_eq!(estate.servers[0].members("found"), 1, "the lock is not at the master");
    let holders = client.holders("found", LONG).unwrap();
    assert_eq!(holders.len(), 1);
    assert_eq!(Some(&holders[0].id), lock.holder_id().as_ref());
    let findings = client.examine(Some("found"), LONG).unwrap();
    let role = findings.iter().find(|finding| finding.subject == "role").unwrap();
    assert_eq!(role.severity, Severity::Fine, "{role:?}");
    lock.release_wait(LONG).unwrap();
}

fn assert_errors_name_the_cause(estate: &Estate) {
    let failure = |url: &str| lone_lock(url, "lost").acquire(wait(BRIEF)).unwrap_err();
    let nobody = format!("redis-sentinel://127.0.0.1:{}/{MASTER}", closed_port());
    let error = failure(&nobody);
    assert_eq!(error.status(), Status::Unreachable);
    assert!(error.message().contains("no sentinel of master locks"), "{error}");

    let unknown = estate.url().replace(MASTER, "strangers");
    let error = failure(&unknown);
    assert_eq!(error.status(), Status::Unreachable);
    assert!(error.message().contains("know no master \"strangers\""), "{error}");

    // This sentinel takes a replica for the master.
    let port = estate.servers[1].port().to_string();
    let monitor = ["SENTINEL", "MONITOR", "wrong", "127.0.0.1", &port, "1"];
    estate.sentinels[0].ask::<String>(&monitor).unwrap();
    let error = failure(&estate.url_of(&[0]).replace(MASTER, "wrong"));
    estate.sentinels[0].ask::<String>(&["SENTINEL", "REMOVE", "wrong"]).unwrap();
    assert_eq!(error.status(), Status::Server);
    assert!(error.message().contains("is a replica"), "{error}");

    let no_sentinel = format!("redis-sentinel://127.0.0.1:{}/x", estate.servers[0].port());
    let error = failure(&no_sentinel);
    assert_eq!(error.status(), Status::NotRedis, "{error}");
    assert!(error.message().replace('`', "'").contains("unknown command 'SENTINEL'"), "{error}");

    let secret = estate.url().replace("//", "//nobody:hunter2@");
    let error = lone_lock(&secret, "lost").acquire(wait(LONG)).unwrap_err();
    assert_eq!(error.status(), Status::Auth, "{error}");
    assert!(!error.message().contains("hunter2"));
}

#[test]
fn sentinels_can_have_a_login_of_their_own() {
    needs!(ChannelRules);
    let lines = "user asker on >asks:/ resetchannels &+switch-master -@all +hello +client +subscribe \
                 +sentinel|master +sentinel|get-master-addr-by-name +sentinel|ckquorum\n\
                 user mute on >mute resetchannels -@all +hello +client \
                 +sentinel|get-master-addr-by-name";
    let estate = Estate::with(&[("requirepass", "master-pw"), ("masterauth", "master-pw")], lines);
    let url = |login: &str| format!("{}?{login}", estate.url().replace("//", "//:master%2Dpw@"));
    let logins = [
        "sentinel_user=asker&sentinel_password=asks:%2F",
        "sentinel_user=mute&sentinel_password=mute",
    ];
    let locks = logins.map(|login| lone_lock(&url(login), login));
    for lock in &locks {
        lock.acquire(wait(LONG)).unwrap();
    }
    // This login may not do all that the monitoring needs. The client keeps trying, and the lock
    // stays.
    std::thread::sleep(Duration::from_millis(2500));
    for lock in &locks {
        assert!(lock.is_held());
        lock.release_wait(LONG).unwrap();
    }
    let wrong = lone_lock(&url("sentinel_user=asker&sentinel_password=hunter2"), "wrong");
    let error = wrong.acquire(wait(LONG)).unwrap_err();
    assert_eq!(error.status(), Status::Auth, "{error}");
    assert!(
        error.message().contains("sentinel") && !error.message().contains("hunter2"),
        "{error}"
    );
}

#[test]
fn a_client_follows_the_file_with_the_password_of_the_sentinels() {
    needs!(ChannelRules);
    let estate = Estate::with(&[], "user asker on >first &* +@all");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}first\r\n").unwrap();
    let login = format!("sentinel_user=asker&sentinel_password_file={}", file.path().display());
    let client = client(&format!("{}?{login}", estate.url()));
    let logs_in_everywhere = || {
        let findings = client.examine(None, LONG).unwrap_or_default();
        findings.iter().any(|one| one.subject == "sentinels" && one.severity == Severity::Fine)
    };
    lock(&client, "before").acquire(wait(LONG)).unwrap();
    std::fs::write(&file, "second").unwrap();
    for sentinel in &estate.sentinels {
        sentinel.ask::<()>(&["ACL", "SETUSER", "asker", "resetpass", ">second"]).unwrap();
        sentinel.ask::<u64>(&["CLIENT", "KILL", "USER", "asker"]).unwrap();
        assert!(wait_until(LONG, logs_in_everywhere));
    }
    lock(&client, "after").acquire(wait(LONG)).unwrap();
}

/// Counts the connections that have a subscription at these sentinels.
pub fn subscribers(sentinels: &[Sentinel]) -> usize {
    let of = |sentinel: &Sentinel| {
        let list: String = sentinel.ask(&["CLIENT", "LIST"]).unwrap();
        list.lines().filter(|line| line.contains(" sub=1 ")).count()
    };
    sentinels.iter().map(of).sum()
}

#[test]
fn a_client_has_one_subscription_at_the_sentinels() {
    let estate = Estate::start();
    let listeners = || subscribers(&estate.sentinels);
    let client = client(&estate.url());
    let locks: Vec<_> = (0..20).map(|number| lock(&client, &format!("lock-{number}"))).collect();
    assert_eq!(listeners(), 0, "subscribed before the first acquire");
    for lock in &locks {
        lock.acquire(wait(LONG)).unwrap();
    }
    assert!(wait_until(LONG, || listeners() == 1));
    // Further questions to the sentinels must add no subscription.
    std::thread::sleep(Duration::from_millis(2200));
    assert_eq!(listeners(), 1);
    let begun = Instant::now();
    drop((locks, client));
    assert!(begun.elapsed() < at_most(Duration::from_millis(300)), "{:?}", begun.elapsed());
    assert!(wait_until(LONG, || listeners() == 0));
    println!("the subscription ended after {:?}", begun.elapsed());
    assert!(begun.elapsed() < at_most(Duration::from_secs(5)));
}
