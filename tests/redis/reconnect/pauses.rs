//! What lengthens the pause of a new master, and what ends it.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, LockOptions, Mode, Status, Wait};

use super::{brief, has_returned, held, is_told_first, settled, waiter};
use crate::support::locks::{census, client, sharing_client, watch};
use crate::support::process::alone;
use crate::support::proxy::Proxy;
use crate::support::reconnect::{GRACE, TIMEOUT, options, uptime};
use crate::support::{Server, wait_until};
use crate::{LONG, failure, ms};

/// A time that no test waits for.
const HOUR: Duration = Duration::from_secs(3_600);

fn for_an_hour(mut options: LockOptions) -> LockOptions {
    options.session_timeout(HOUR).unwrap().clone()
}

#[test]
fn exclusion_holds_if_another_address_has_used_the_replacement_before() {
    let (mut old, new) = (settled(), Server::with(&[]));
    held(&client(&new.tcp_url()), "smoke", Mode::Exclusive).release_wait(LONG).unwrap();
    let (before, after) = (Proxy::before(old.port()), Proxy::before(new.port()));
    let holder = held(&client(&before.url()), "job", Mode::Exclusive);
    let losses = watch(&holder);
    before.hold();
    old.kill();
    let (_next, granted) = waiter(&client(&after.url()), options(), Mode::Exclusive);
    is_told_first(&losses, &granted);
    let mut clocks: Vec<String> = new.run(&["KEYS", "*portalock-master"]);
    clocks.retain(|key| !key.starts_with("127.0.0.1:"));
    assert_eq!(clocks, [""; 0]);
}

#[test]
fn exclusion_holds_for_a_waiter_behind_others_at_a_semaphore() {
    let mut server = settled();
    let (proxy, url) = (Proxy::before(server.port()), server.tcp_url());
    let holder = client(&proxy.url()).semaphore("gpu", 1, options()).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    let losses = watch(&holder);
    let (sender, granted) = std::sync::mpsc::channel();
    let waiters =
        [proxy.url(), url.clone()].map(|url| client(&url).semaphore("gpu", 1, brief()).unwrap());
    for (ahead, waiter) in (1..).zip(&waiters) {
        let sender = sender.clone();
        let done = move |_: &portalock::Result<()>| sender.send(Instant::now()).unwrap_or(());
        waiter.start_acquire(None, Wait::Forever, Some(Box::new(done))).unwrap();
        assert!(wait_until(LONG, || server.members("gpu") == ahead));
    }
    // The second waiter answers this question after it has read the entries.
    assert_eq!(census(&url, "gpu"), (0, 2));
    proxy.hold();
    server.restart();
    is_told_first(&losses, &granted);
}

#[test]
fn the_release_of_a_writer_that_has_returned_ends_the_pause_of_its_lock_alone() {
    let mut server = settled();
    let (own, other) = (client(&server.tcp_url()), client(&server.tcp_url()));
    let long = for_an_hour(options());
    let writer = own.lock("job", long.clone()).unwrap();
    let reader = own.lock("read", long.clone()).unwrap();
    let permit = own.semaphore("gpu", 2, long.clone()).unwrap();
    writer.try_acquire().unwrap();
    reader.try_acquire_shared().unwrap();
    permit.try_acquire().unwrap();
    let (next, granted) = waiter(&other, options(), Mode::Exclusive);
    assert!(wait_until(LONG, || census(&server.url(), "job") == (1, 1)));
    server.restart();
    assert!(has_returned(&own, 3));
    for lock in [&writer, &reader, &permit] {
        lock.release_wait(LONG).unwrap();
    }
    granted.recv_timeout(LONG).unwrap();
    next.release_wait(LONG).unwrap();
    writer.acquire(Wait::For(LONG)).unwrap();
    permit.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(permit.slot(), Some(0));

    let second = other.semaphore("gpu", 2, long.clone()).unwrap();
    for paused in
        [other.lock("read", long.clone()).unwrap(), other.lock("new", long).unwrap(), second]
    {
        let error = failure(paused.acquire(Wait::For(ms(300))));
        assert!(error.message().contains("holders to reconnect"), "{}: {error}", paused.name());
    }
    // The evidence is for one term.
    writer.release_wait(LONG).unwrap();
    server.run::<()>(&["SAVE"]);
    server.restart();
    assert!(server.run::<String>(&["GET", "job-lock-hold-pause"]).ends_with("returned"));
    assert_eq!(failure(writer.acquire(Wait::For(ms(300)))).status(), Status::Server);
}

#[test]
fn a_single_attempt_in_a_pause_is_refused_as_soon_as_the_holder_is_back() {
    let mut server = settled();
    let proxy = Proxy::before(server.port());
    let own = client(&proxy.url());
    let writer = own.lock("job", for_an_hour(options())).unwrap();
    writer.try_acquire().unwrap();
    proxy.hold();
    server.restart();
    let (next, (sender, ended)) = (client(&server.url()), std::sync::mpsc::channel());
    let next = next.lock("job", for_an_hour(options())).unwrap();
    let done = move |outcome: &portalock::Result<()>| sender.send(outcome.clone()).unwrap_or(());
    next.start_acquire(None, Wait::Once, Some(Box::new(done))).unwrap();
    assert!(wait_until(LONG, || server.run(&["EXISTS", "job-lock-hold-pause"])));
    proxy.resume();
    assert!(has_returned(&own, 1));
    assert_eq!(failure(ended.recv_timeout(LONG).unwrap()).status(), Status::Locked);
}

#[test]
fn a_fixed_server_is_as_old_as_its_process_also_after_a_backup() {
    let mut server = Server::with(&[]);
    let fixed = format!("redis://127.0.0.1:{}?fixed_server=yes", server.port());
    let attempt =
        |url: &str, name| client(url).lock(name, brief()).unwrap().acquire(Wait::For(ms(100)));
    assert!(wait_until(LONG, || uptime(&server) > ms(2_000)));
    let error = failure(attempt(&server.url(), "plain"));
    assert!(error.message().contains("add fixed_server=yes"), "{error}");
    attempt(&fixed, "first").unwrap();

    let id = || {
        server
            .run::<String>(&["INFO", "replication"])
            .split("replid:")
            .nth(1)
            .map(|rest| rest[..40].to_owned())
    };
    let (before, port) = (id(), server.port().to_string());
    server.run::<()>(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
    let mut backup = Command::new("redis-cli");
    assert!(
        backup
            .args(["-p", &port, "--rdb", "-"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .unwrap()
            .success()
    );
    assert_ne!(id(), before);
    attempt(&fixed, "second").unwrap();

    server.restart();
    let error =
        failure(client(&fixed).lock("third", options()).unwrap().acquire(Wait::For(ms(100))));
    assert!(
        error.status() == Status::Server && !error.message().contains("fixed_server"),
        "{error}"
    );
    for wrong in [
        "redis://h?fixed_server=1",
        "redis-cluster://h?fixed_server=yes",
        "redis-sentinel://h/m?fixed_server=yes",
    ] {
        let error = Client::new(wrong, ClientOptions::new()).unwrap_err();
        assert!(error.message().contains("fixed_server"), "{error}");
    }
}

#[test]
fn a_member_without_the_option_lengthens_no_pause() {
    let server = Server::with(&[]);
    let own = client(&server.url()).lock("job", brief()).unwrap();
    own.acquire(Wait::For(LONG)).unwrap();
    for visitor in [client(&server.url()), sharing_client(&server.url())] {
        let visitor = visitor.lock("job", for_an_hour(LockOptions::new())).unwrap();
        assert_eq!(failure(visitor.try_acquire()).status(), Status::Locked);
        own.release_wait(LONG).unwrap();
        visitor.acquire(Wait::For(LONG)).unwrap();
        assert_eq!(failure(own.try_acquire()).status(), Status::Locked);
        visitor.release_wait(LONG).unwrap();
        own.acquire(Wait::For(LONG)).unwrap();
    }
}

#[test]
fn a_stored_pause_is_named_to_all_and_is_not_stored_again_after_its_removal() {
    let mut server = settled();
    let (proxy, url) = (Proxy::before(server.port()), server.tcp_url());
    let holder = client(&proxy.url()).lock("job", for_an_hour(options())).unwrap();
    holder.try_acquire().unwrap();
    let (_next, granted) = waiter(&client(&url), brief(), Mode::Exclusive);
    assert!(wait_until(LONG, || census(&url, "job") == (1, 1)));
    proxy.hold();
    server.restart();
    assert!(wait_until(LONG, || server.run(&["HEXISTS", "job-lock-hold", "pause"])));
    assert!(granted.recv_timeout(ms(1_200)).is_err());
    let error = failure(client(&url).lock("job", brief()).unwrap().acquire(Wait::For(ms(100))));
    assert!(
        error.status() == Status::Server && error.message().contains("holders to reconnect"),
        "{error}"
    );
    server.run::<()>(&["HDEL", "job-lock-hold", "pause"]);
    granted.recv_timeout(LONG).unwrap();

    let (seconds, _): (u64, u64) = server.run(&["TIME"]);
    server.run::<()>(&[
        "HSET",
        "old-lock-hold",
        "pause",
        &format!("0 {}", (seconds + 600) * 1_000),
    ]);
    let error = failure(client(&url).lock("old", LockOptions::new()).unwrap().try_acquire());
    assert!(
        error.status() == Status::Locked && error.message().contains("a recovery pause"),
        "{error}"
    );
}

#[test]
fn a_single_attempt_at_a_semaphore_waits_for_the_end_of_a_pause() {
    let (started, server) = (Instant::now(), Server::with(&[]));
    let own = client(&server.url());
    let permit = |client: &Client| client.semaphore("gpu", 3, options()).unwrap();
    // It gives up before the end, so nobody else would run the job.
    let first = permit(&own);
    first.start_acquire(None, Wait::For(TIMEOUT / 2), Some(Box::new(|_| ()))).unwrap();
    assert!(wait_until(LONG, || server.members("gpu") == 1 && server.members("gpu-permit-2") == 1));
    let attempts = [permit(&own), permit(&client(&server.url())), permit(&client(&server.url()))];
    std::thread::scope(|scope| {
        for attempt in &attempts {
            scope.spawn(|| attempt.try_acquire().unwrap());
        }
        let error = failure(permit(&client(&server.url())).acquire(Wait::For(ms(300))));
        assert!(
            error.status() == Status::Server && error.message().contains("holders to reconnect"),
            "{error}"
        );
    });
    assert!(started.elapsed() > TIMEOUT + GRACE);
    first.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    assert!(wait_until(LONG, || server.members("gpu") == 1));
    assert_eq!(failure(permit(&own).try_acquire()).status(), Status::Locked);
}

#[test]
fn a_semaphore_whose_holders_are_back_is_locked_and_not_paused() {
    let mut server = settled();
    let own = client(&server.tcp_url());
    let permit = |client: &Client| client.semaphore("gpu", 1, for_an_hour(options())).unwrap();
    let holder = permit(&own);
    holder.try_acquire().unwrap();
    server.restart();
    assert!(has_returned(&own, 1));
    // A waiter that came before the return has left this record.
    let entry = server.run::<Vec<String>>(&["HVALS", "gpu-permit-0-lock-hold"]).remove(0);
    let record = format!("{} 0", &entry[..entry.find(" {").unwrap()]);
    server.run::<()>(&["SET", "gpu-permits-1-lock-hold-pause", &record]);
    let [first, second] = [(); 2].map(|()| permit(&client(&server.url())));
    first.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    assert!(wait_until(LONG, || server.members("gpu") == 1));
    assert_eq!(failure(second.try_acquire()).status(), Status::Locked);
    assert_eq!(failure(second.acquire(Wait::For(ms(300)))).status(), Status::Timeout);
}

/// Returns the URL of a way to the server on which these fields of `INFO` have other names.
fn hiding(server: &Server, fields: &'static [&str]) -> String {
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_reply() {
            for field in fields {
                piece.replace(field, &field.to_uppercase());
            }
        }
    });
    proxy.url()
}

#[test]
fn exclusion_holds_through_a_restart_of_a_server_that_tells_only_its_run_id() {
    let mut server = Server::with(&[]);
    let (url, blind) =
        (hiding(&server, &["master_replid"]), hiding(&server, &["master_replid", "run_id"]));
    let error = failure(client(&blind).lock("job", options()).unwrap().acquire(Wait::Forever));
    assert!(error.status() == Status::Unsupported && error.message().contains("run_id"), "{error}");

    let proxy = Proxy::before(url.rsplit_once(':').unwrap().1.parse().unwrap());
    let other = client(&url).lock("other", options()).unwrap();
    other.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    // The file has the old clocks, and no entry.
    let holder = client(&proxy.url()).lock("job", options()).unwrap();
    assert!(wait_until(LONG, || server.members("other") == 1));
    assert_eq!(failure(holder.acquire(Wait::For(ms(100)))).status(), Status::Server);
    server.run::<()>(&["SAVE"]);
    holder.acquire(Wait::For(LONG)).unwrap();
    assert!(wait_until(LONG, || other.is_held()));
    let losses = watch(&holder);
    proxy.hold();
    server.restart();
    let (_next, granted) = waiter(&client(&url), options(), Mode::Exclusive);
    is_told_first(&losses, &granted);
    other.verify(LONG).unwrap();
}

/// Its 900 acquires would keep the keep-alive thread from the locks of other tests.
#[test]
fn no_single_attempt_is_refused_in_a_pause_if_its_join_waits_behind_many() {
    alone(|| {
        let server = Server::with(&[]);
        let proxy = Proxy::before(server.port());
        let (waiting, trying) = (sharing_client(&server.tcp_url()), sharing_client(&proxy.url()));
        let (ends, ended) = std::sync::mpsc::channel();
        let start = |client: &Client, number: usize, wait| {
            let options = for_an_hour(options()).unavailable_timeout(LONG).unwrap().clone();
            let (lock, ends) =
                (client.lock(&format!("job-{number}"), options).unwrap(), ends.clone());
            let tell = move |end: &portalock::Result<()>| _ = ends.send(end.clone());
            lock.start_acquire(None, wait, Some(Box::new(tell))).unwrap();
            lock
        };
        let _waiters =
            Vec::from_iter((0..300).map(|number| start(&waiting, number, Wait::Forever)));
        let _connected = start(&trying, 300, Wait::Forever);
        assert!(wait_until(LONG, || server.members("job-299") + server.members("job-300") == 2));
        proxy.hold();
        let _tries = Vec::from_iter((0..600).map(|number| start(&trying, number / 2, Wait::Once)));
        proxy.resume();
        let end = ended.recv_timeout(ms(3_000));
        assert!(end.is_err(), "{end:?}");
    });
}
