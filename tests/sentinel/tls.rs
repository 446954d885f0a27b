//! Sentinels, a master and a replica that speak TLS.

use std::thread;
use std::time::Duration;

use portalock::{Client, ClientOptions, LossReason, Severity, Status};

use crate::failover::OVERLAP;
use crate::finding::subscribers;
use crate::support::locks::seldom_checked_lock;
use crate::support::proxy::Proxy;
use crate::support::sentinel::Estate;
use crate::support::tls::{self, Authority};
use crate::support::wait_until;
use crate::{LONG, lock, wait, watch};

fn trusting(url: &str, authority: &Authority) -> Client {
    let mut options = ClientOptions::new();
    options.tls_ca_file(authority.ca());
    Client::new(url, options).unwrap()
}

#[test]
fn a_waiter_follows_a_failover_over_tls() {
    needs!(Tls);
    let authority = Authority::new();
    let mut estate = Estate::secure(&authority);
    let [one, two] = [(); 2].map(|()| trusting(&estate.url(), &authority));
    let [holder, waiter] = [lock(&one, "jobs"), lock(&two, "jobs")];
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    assert_eq!(waiter.try_acquire().unwrap_err().status(), Status::Locked);
    thread::scope(|scope| {
        let granted = scope.spawn(|| waiter.acquire(wait(LONG)));
        assert!(wait_until(LONG, || estate.servers[0].members("jobs") == 2));
        estate.servers[0].kill();
        let (_, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
        assert_eq!(loss.reason, LossReason::Disconnected);
        granted.join().unwrap().expect("the waiter did not find the new master");
    });
    estate.await_master(&estate.servers[1]);
    assert_eq!(estate.servers[1].members("jobs"), 1);
    assert!(waiter.is_held() && !holder.is_held());
}

/// Before it reaches the master, the client has to connect to a sentinel, log in and ask.
#[test]
fn a_very_short_timeout_still_gets_a_free_lock() {
    needs!(Tls);
    let authority = Authority::new();
    let estate = Estate::secure(&authority);
    let address = estate.sentinels[0].place("127.0.0.1");
    let (_, port) = address.split_once(':').unwrap();
    let path = Proxy::far(port.parse().unwrap(), Duration::from_millis(150));
    let url = estate.url_of(&[0]).replace(&address, &path.url()["redis://".len()..]);
    // On a busy machine a single attempt may fail. Each client has to ask the sentinel again.
    let attempt =
        |_| lock(&trusting(&url, &authority), "jobs").acquire(wait(Duration::from_millis(1)));
    assert!((0..10).map(attempt).any(|outcome| outcome.is_ok()));
}

#[test]
fn errors_distinguish_a_bad_certificate_from_missing_tls() {
    needs!(Tls);
    let authority = Authority::new();
    let estate = Estate::secure(&authority);
    let acquire = |client: &Client, span: u64| {
        lock(client, "jobs").acquire(wait(Duration::from_millis(span))).unwrap_err()
    };
    let error = acquire(&trusting(&estate.url(), &Authority::new()), 15_000);
    assert_eq!(error.status(), Status::Tls, "{error}");
    assert!(error.message().contains("not signed by a trusted CA"), "{error}");
    let sentinel = estate.url_of(&[0]);
    let sentinel = sentinel.trim_start_matches("rediss-sentinel://").trim_end_matches("/locks");
    assert!(error.message().contains(sentinel), "{error}");
    // The client asks the sentinels without TLS. They name the master's port for TLS.
    let plain: Vec<_> =
        estate.sentinels.iter().map(|s| format!("127.0.0.1:{}", s.port())).collect();
    let plain = plain.join(",");
    let ca = authority.ca();
    let parameters = format!("ssl_ca_certs={}&sentinel_tls=no", ca.display());
    let half = format!("rediss+sentinel://{plain}/locks?{parameters}");
    let half = crate::client(&half);
    let held = lock(&half, "jobs");
    held.acquire(wait(LONG)).unwrap();
    held.release_wait(LONG).unwrap();
    let error = acquire(&trusting(&format!("rediss-sentinel://{plain}/locks"), &authority), 900);
    assert!(error.message().contains("does not speak TLS"), "{error}");
    let without = Client::new(&format!("redis-sentinel://{plain}/locks"), ClientOptions::new());
    let error = acquire(&without.unwrap(), 900);
    assert!(error.message().contains("expects TLS (rediss-sentinel://)"), "{error}");
}

/// The sentinel with the client's subscription dies first. So the client has to subscribe at
/// another one over TLS.
#[test]
fn sentinels_announce_a_new_master_over_tls() {
    needs!(Tls);
    let authority = Authority::new();
    let mut estate = Estate::secure(&authority);
    let [one, two] = [(); 2].map(|()| trusting(&estate.url(), &authority));
    let [holder, next] = [seldom_checked_lock(&one, "jobs"), lock(&two, "jobs")];
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    estate.sentinels[0].kill();
    assert!(wait_until(LONG, || subscribers(&estate.sentinels[1..]) > 0), "no new subscription");
    // For twice the sentinels' down-after time, no loss may come.
    thread::sleep(Duration::from_secs(1));
    estate.sentinels[0].start();
    assert!(holder.is_held(), "lost although two of three sentinels are left");
    estate.servers[0].stop();
    next.acquire(wait(LONG)).unwrap();
    assert_eq!(estate.servers[1].members("jobs"), 1);
    // Without health checks, only the sentinels can report the loss.
    let (_, loss) = losses.recv_timeout(OVERLAP).expect("no loss was reported");
    assert_eq!(loss.reason, LossReason::Demoted);
    let port = estate.servers[1].open_port().to_string();
    assert!(loss.message.contains(&port), "{}", loss.message);
}

/// The error names the master or the sentinel, whichever has the bad certificate.
#[test]
fn the_error_names_the_server_with_the_bad_certificate() {
    needs!(Tls, JointSettings);
    let authority = Authority::new();
    let estate = Estate::secure(&authority);
    let refused = |url: &str, address: &str, part: &str| {
        let error = lock(&trusting(url, &authority), "jobs").acquire(wait(LONG)).unwrap_err();
        assert_eq!(error.status(), Status::Tls, "{error}");
        assert!(error.message().contains(address), "{error}");
        assert!(error.message().contains(part), "{error}");
    };
    let master = format!("127.0.0.1:{} (master locks)", estate.servers[0].open_port());
    for (files, part) in authority.certify_badly() {
        tls::show(&estate.servers[0], &files);
        refused(&estate.url(), &master, &part);
    }
    let url = estate.url_of(&[0]).replace("127.0.0.1", "localhost");
    let sentinel = url.trim_start_matches("rediss-sentinel://").trim_end_matches("/locks");
    refused(&url, sentinel, "is not valid for \"localhost\"");
}

/// The certificates have only host names, and the sentinels announce host names.
#[test]
fn sentinels_can_announce_host_names() {
    needs!(Tls, JointSettings);
    let mut authority = Authority::new();
    authority.host = "localhost";
    let mut estate = Estate::secure(&authority);
    let client = trusting(&estate.url(), &authority);
    let jobs = lock(&client, "jobs");
    let enter = || {
        jobs.acquire(wait(LONG)).unwrap();
        let members = [0, 1].map(|at| estate.servers[at].members("jobs"));
        jobs.release_wait(LONG).unwrap();
        (members, client.stats().unwrap().connections)
    };
    assert_eq!(enter(), ([1, 0], 1));
    assert_eq!(enter(), ([1, 0], 1), "the connection was not reused");
    let address = |estate: &Estate, at: usize| {
        format!("localhost:{} (master locks)", estate.servers[at].open_port())
    };
    for (files, part) in authority.certify_badly() {
        tls::show(&estate.servers[0], &files);
        let distrusting = trusting(&estate.url(), &authority);
        let error = lock(&distrusting, "jobs").acquire(wait(LONG)).unwrap_err();
        assert_eq!(error.status(), Status::Tls, "{error}");
        assert!(error.message().contains(&address(&estate, 0)), "{error}");
        assert!(error.message().contains(&part), "{error}");
    }
    jobs.acquire(wait(LONG)).unwrap();
    estate.servers[0].kill();
    estate.await_master(&estate.servers[1]);
    assert_eq!(jobs.release().unwrap_err().status(), Status::Lost);
    jobs.acquire(wait(LONG)).unwrap();
    assert_eq!(estate.servers[1].members("jobs"), 1);
}

/// Sentinels and servers ask for a certificate. The error names the one that refused the client.
#[test]
fn the_error_names_the_server_that_wants_a_certificate() {
    needs!(Tls);
    let mut authority = Authority::new();
    authority.asks_clients = true;
    let estate = Estate::secure(&authority);
    let (certificate, key) = authority.certify("me", |_| {});
    let mut options = ClientOptions::new();
    options.tls_ca_file(authority.ca()).tls_client_certificate(certificate, key);
    let known = lock(&Client::new(&estate.url(), options).unwrap(), "jobs");
    known.acquire(wait(LONG)).unwrap();
    known.release_wait(LONG).unwrap();

    let plain = format!("127.0.0.1:{}", estate.sentinels[0].port());
    let past_sentinels = format!("rediss-sentinel://{plain}/locks?sentinel_tls=no");
    let sentinel = estate.url_of(&[0]);
    let address = sentinel.trim_start_matches("rediss-sentinel://").trim_end_matches("/locks");
    let master = format!("127.0.0.1:{} (master locks)", estate.servers[0].open_port());
    for (url, address) in [(&sentinel, address), (&past_sentinels, &master)] {
        let error = lock(&trusting(url, &authority), "jobs").acquire(wait(LONG)).unwrap_err();
        assert_eq!(error.status(), Status::Tls, "{error}");
        assert!(error.message().contains(address), "{error}");
        assert!(error.message().contains("refused the TLS connection"), "{error}");
    }
}

#[test]
fn the_error_names_a_master_without_tls() {
    let estate = Estate::start();
    let master = format!("127.0.0.1:{} (master locks)", estate.servers[0].port());
    let url = estate.url().replace("redis-", "rediss-") + "?sentinel_tls=no&skip_verify=true";
    for connect_ms in [300, 5_000] {
        let mut options = ClientOptions::new();
        options.connect_timeout(Duration::from_millis(connect_ms)).unwrap();
        let client = Client::new(&url, options).unwrap();
        let error = lock(&client, "jobs").acquire(wait(Duration::from_secs(1))).unwrap_err();
        assert!(error.message().contains(&master), "{error}");
        assert!(error.message().contains("does not speak TLS there"), "{error}");
    }
}

/// The certificates of the master and of each sentinel end soon.
#[test]
fn the_doctor_checks_every_certificate() {
    needs!(Tls);
    let mut authority = Authority::new();
    authority.lifetime = Some(Duration::from_secs(20 * 24 * 3600));
    let estate = Estate::secure(&authority);
    let findings = trusting(&estate.url(), &authority).examine(None, LONG).unwrap();
    let mut ending: Vec<_> =
        findings.iter().filter(|finding| finding.subject == "certificate").collect();
    ending.retain(|finding| finding.severity == Severity::Warning);
    assert_eq!(ending.len(), 4, "{ending:?}");
    let master = format!("127.0.0.1:{} (master locks)", estate.servers[0].open_port());
    assert!(ending.iter().any(|finding| finding.found.contains(&master)), "{ending:?}");
}
