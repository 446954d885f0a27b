//! Only a master grants a lock, or says who holds it.

use portalock::{LossReason, Result, Severity, Status, Wait};

use crate::support::features::{Feature, has};
use crate::support::locks::{census, problems, watch};
use crate::support::worker::Worker;
use crate::support::{Server, skip, wait_until};
use crate::{LONG, checked_lock, client, failure, lock, lone_lock, ms, sharing_client, wait};

/// Gives the server the documented user without these rules. Returns its URL, or `None` if the
/// server has no users.
fn user_without(server: &Server, left_out: &[&str]) -> Option<String> {
    let file = include_str!("../../rules/server.acl");
    let line = file.lines().find(|line| line.starts_with("ACL SETUSER portalock ")).unwrap();
    let mut words: Vec<_> = line.split(' ').chain(["&portalock-*"]).collect();
    words.retain(|word| !left_out.contains(word));
    has(Feature::Users).then(|| {
        server.run_acl(&words);
        format!("redis://portalock:secret@127.0.0.1:{}", server.port())
    })
}

/// Runs a case with each way to ask for the role: `HELLO 3`, `HELLO 2` and `ROLE`. It also runs for
/// a user without `+hello` and `+role`, to whom servers before Redis 6.2.2 answer none of these
/// questions.
fn with_each_question(case: impl Fn(&Server, &str) + Sync) {
    let ways = [
        (Server::start as fn() -> Server, ""),
        (Server::start, "?protocol=resp2"),
        (|| Server::without_resp3(&[]), ""),
    ];
    std::thread::scope(|scope| {
        let case = &case;
        for (start, query) in ways {
            scope.spawn(move || {
                let server = start();
                case(&server, &format!("redis://127.0.0.1:{}{query}", server.port()));
            });
            scope.spawn(move || {
                let server = start();
                if let Some(url) = user_without(&server, &["+hello"]) {
                    case(&server, &format!("{url}{query}"));
                }
            });
        }
    });
}

fn demote(server: &Server, master: &Server) {
    server.run::<()>(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]);
    // An answer about the role counts for a quarter of this time.
    std::thread::sleep(ms(1));
}

#[track_caller]
fn assert_refused<T>(result: Result<T>) {
    let error = failure(result);
    assert_eq!(error.status(), Status::Server, "{error}");
    assert!(error.message().contains("is a replica"), "{error}");
}

#[test]
fn new_and_pooled_connections_never_hold_at_a_replica() {
    let master = Server::start();
    with_each_question(|server, url| {
        let used =
            [client(url), client(url), sharing_client(url)].map(|client| lock(&client, "jobs"));
        for lock in &used {
            lock.acquire(Wait::For(LONG)).unwrap();
            lock.release_wait(LONG).unwrap();
        }
        demote(server, &master);
        assert_refused(used[0].acquire(Wait::Once));
        assert_refused(used[1].try_acquire_shared());
        assert_refused(used[2].acquire(Wait::Once));
        assert_refused(lone_lock(url, "jobs").acquire(Wait::Once));
        server.run::<()>(&["REPLICAOF", "NO", "ONE"]);
        used[0].acquire(Wait::For(LONG)).unwrap();
    });
}

#[test]
fn waiters_never_hold_at_a_server_that_has_become_a_replica() {
    let master = Server::start();
    with_each_question(|server, url| {
        let holder = checked_lock(url, "jobs", 1_000);
        let losses = watch(&holder);
        holder.acquire(Wait::For(LONG)).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| assert_refused(lone_lock(url, "jobs").acquire(wait(2_000))));
            assert!(wait_until(LONG, || census(url, "jobs") == (1, 1)));
            demote(server, &master);
            assert_eq!(losses.recv_timeout(LONG).unwrap().1.reason, LossReason::Demoted);
        });
    });
}

#[test]
fn a_replica_does_not_answer_for_a_lock() {
    let master = Server::start();
    with_each_question(|server, url| {
        demote(server, &master);
        assert_refused(client(url).holders("jobs", LONG));
        assert_refused(client(url).reap_silent("jobs", LONG));
        assert_refused(client(url).unknown_subscribers("jobs", LONG));
    });
}

#[test]
fn a_holder_on_a_shared_connection_is_told_when_the_server_becomes_a_replica() {
    let master = Server::start();
    with_each_question(|server, url| {
        let holder = lock(&sharing_client(url), "jobs");
        let losses = watch(&holder);
        holder.acquire(Wait::For(LONG)).unwrap();
        demote(server, &master);
        assert_eq!(losses.recv_timeout(LONG).unwrap().1.reason, LossReason::Demoted);
    });
}

/// Checks that locks work, and that the log and the doctor name a rule for the role, or none.
fn assert_names(url: &str, wanted: Option<(&str, Severity)>) {
    let mut worker = Worker::spawn(url, "jobs");
    for _ in 0..3 {
        worker.expect("x 5000", "got x");
        worker.expect("r", "released");
    }
    worker.expect("warnings +hello", if wanted.is_some() { "1" } else { "0" });
    let found = problems(url, Some("jobs"));
    let of_role = found.iter().find(|one| ["+hello", "+role"].contains(&one.subject.as_str()));
    assert_eq!(of_role.map(|one| (one.subject.as_str(), one.severity)), wanted, "{url}");
}

#[test]
fn a_refused_question_for_the_role_is_reported() {
    let server = Server::without_resp3(&[]);
    assert_names(&server.tcp_url(), None);
    let Some(url) = user_without(&server, &[]) else { return skip("this server has no users") };
    assert_names(&url, Some(("+role", Severity::Warning)));
    assert_names(&user_without(&server, &["+expire"]).unwrap(), Some(("+role", Severity::Danger)));

    let server = Server::start();
    let is_old = server.run::<String>(&["INFO", "server"]).contains("redis_version:6.0.");
    for query in ["", "?protocol=resp2"] {
        let url = user_without(&server, &["+hello"]).unwrap() + query;
        assert_names(&url, is_old.then_some(("+hello", Severity::Warning)));
        assert_names(&(user_without(&server, &[]).unwrap() + query), None);
    }
}
