//! How a server proves for how long it has been the master, and for how long it has to pause.

use std::thread;

use portalock::protocol::Names;
use portalock::{LockOptions, Mode, Status, Wait};

use super::{brief, has_returned, held, is_told_first, keys, settled, waiter};
use crate::support::locks::{census, client, lone_lock, watch};
use crate::support::proxy::Proxy;
use crate::support::reconnect::{GRACE, TIMEOUT, options, settle, uptime};
use crate::support::{Server, wait_until};
use crate::{LONG, failure, ms};

#[test]
fn exclusion_holds_if_the_address_leads_to_a_server_that_has_run_for_long() {
    let replaces = |new: Server, takes_over: &dyn Fn(&Server) -> Option<Server>| {
        assert!(wait_until(LONG, || uptime(&new) > TIMEOUT + GRACE + ms(1_100)));
        let mut old = settled();
        let proxy = Proxy::before(old.port());
        let holder = held(&client(&proxy.url()), "job", Mode::Exclusive);
        let losses = watch(&holder);
        proxy.hold();
        old.kill();
        let _replica = takes_over(&new);
        let (_next, granted) = waiter(&client(&new.url()), options(), Mode::Exclusive);
        is_told_first(&losses, &granted);
    };
    // A replica that never synchronised forgets its promotion when it gets a replica of its own.
    let promote = |new: &Server| {
        new.run::<()>(&["REPLICAOF", "NO", "ONE"]);
        let replica = Server::with(&[("replicaof", &format!("127.0.0.1 {}", new.port()))]);
        assert!(wait_until(LONG, || new.run::<String>(&["INFO"]).contains("connected_slaves:1")));
        Some(replica)
    };
    let unwilling = Server::with(&[("requirepass", "unknown")]);
    let of_unwilling = format!("127.0.0.1 {}", unwilling.port());
    thread::scope(|scope| {
        scope.spawn(|| replaces(Server::with(&[]), &|_| None));
        replaces(Server::with(&[("replicaof", &of_unwilling)]), &promote);
    });
}

#[test]
fn exclusion_holds_between_members_with_different_times() {
    let restarts = |parameter: &str| {
        let mut server = settled();
        let (proxy, url) = (Proxy::before(server.port()), server.tcp_url());
        let holder = held(&client(&proxy.url()), "job", Mode::Exclusive);
        let losses = watch(&holder);
        // Without the parameter, one waiter has met the holder, and tells the new master.
        let witness = parameter.is_empty().then(|| waiter(&client(&url), brief(), Mode::Exclusive));
        if witness.is_some() {
            assert!(wait_until(LONG, || census(&url, "job") == (1, 1)));
            holder.verify(LONG).unwrap();
        }
        proxy.hold();
        server.restart();
        if let Some((witness, granted)) = &witness {
            assert!(wait_until(LONG, || !keys(&server).is_empty() || !holder.is_held()));
            assert!(granted.recv_timeout(ms(700)).is_err() || !holder.is_held());
            witness.close();
        }
        let url = format!("redis://127.0.0.1:{}{parameter}", server.port());
        let (_next, granted) = waiter(&client(&url), brief(), Mode::Exclusive);
        is_told_first(&losses, &granted);
    };
    thread::scope(|scope| {
        scope.spawn(|| restarts("?reservation_time=2.4"));
        restarts("");
    });
}

#[test]
fn exclusion_holds_between_lock_objects_of_one_client_with_different_times() {
    let mut server = settled();
    let proxy = Proxy::before(server.port());
    let own = client(&proxy.url());
    let holder = own.lock("job", options().session_timeout(ms(8_000)).unwrap().clone()).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    // The holder notices the restart only after a quarter of its session timeout.
    proxy.silence_open_connections();
    server.restart();
    let (_next, granted) = waiter(&own, brief(), Mode::Exclusive);
    assert!(wait_until(LONG, || own.stats().unwrap().returns == 1 || !holder.is_held()));
    assert!(granted.try_recv().is_err() && holder.is_held());
}

#[test]
fn exclusion_holds_if_a_waiter_has_seen_only_the_reservation_of_a_holder_with_longer_times() {
    let restarts = |mode: Mode| {
        let mut server = settled();
        let (proxy, url) = (Proxy::before(server.port()), server.tcp_url());
        let holder = held(&client(&proxy.url()), "job", mode);
        let losses = watch(&holder);
        let beside = client(&url).lock("job", brief()).unwrap();
        assert_eq!(beside.try_acquire_shared().is_ok(), mode == Mode::Shared);
        proxy.hold();
        let (_next, granted) = waiter(&client(&url), brief(), Mode::Exclusive);
        // A waiter takes its seat after the answer to its first claim.
        let seats = Names::new("job").unwrap().seats().to_string();
        assert!(wait_until(LONG, || server.members(&seats) == 1));
        beside.close();
        server.restart();
        is_told_first(&losses, &granted);
    };
    thread::scope(|scope| {
        scope.spawn(|| restarts(Mode::Shared));
        restarts(Mode::Exclusive);
    });
}

#[test]
fn exclusion_holds_if_a_client_has_read_beside_a_holder_with_longer_times() {
    let mut server = settled();
    let proxy = Proxy::before(server.port());
    let holder = held(&client(&proxy.url()), "job", Mode::Shared);
    let (losses, own) = (watch(&holder), client(&server.tcp_url()));
    let beside = own.lock("job", brief()).unwrap();
    beside.try_acquire_shared().unwrap();
    beside.release_wait(LONG).unwrap();
    proxy.hold();
    server.restart();
    let (_next, granted) = waiter(&own, brief(), Mode::Exclusive);
    is_told_first(&losses, &granted);
}

#[test]
fn exclusion_holds_if_only_a_reap_scan_has_shown_a_holder_with_longer_times() {
    let mut server = settled();
    let (proxy, url) = (Proxy::before(server.port()), server.tcp_url());
    let mut patient = options();
    patient.session_timeout(TIMEOUT * 2).unwrap();
    let holder = client(&proxy.url()).lock("job", patient).unwrap();
    holder.try_acquire().unwrap();
    let losses = watch(&holder);
    proxy.hold();
    // So no claim sees the entry, as behind a full window or among many readers.
    server.run::<()>(&["DEL", "job-lock-hold"]);
    let (_next, granted) = waiter(&client(&url), brief(), Mode::Exclusive);
    // A waiter notes a silent member after it has listed it.
    assert!(wait_until(LONG, || !server.run::<Vec<String>>(&["KEYS", "job-{*"]).is_empty()));
    server.restart();
    is_told_first(&losses, &granted);
}

#[test]
fn exclusion_holds_if_a_waiter_in_the_line_has_heard_a_member_with_longer_times() {
    let mut server = settled();
    let (proxy, url) = (Proxy::before(server.port()), server.tcp_url());
    let first = lone_lock(&url, "job");
    first.try_acquire().unwrap();
    let (holder, holds) = waiter(&client(&proxy.url()), options(), Mode::Exclusive);
    let losses = watch(&holder);
    let mut between = Vec::new();
    for before in 1..=4 {
        server.await_waiters("job", before);
        between.push(waiter(&client(&url), LockOptions::new(), Mode::Exclusive).0);
    }
    server.await_waiters("job", 5);

    let mut connection = server.connection();
    let mut spy = connection.as_pubsub();
    spy.set_read_timeout(Some(LONG)).unwrap();
    spy.psubscribe("job-00000000000000010*").unwrap();
    let (_last, granted) = waiter(&client(&url), brief(), Mode::Exclusive);
    server.await_waiters("job", 6);
    let ticket: u64 = server.run(&["GET", "job-lock-line"]);
    let (channel, id) = (format!("job-{:016x}{ticket:016x}", 1), holder.holder_id().unwrap());
    let is_sign_of_life = |message: redis::Msg| {
        message.get_channel_name() == channel
            && message.get_payload::<String>().unwrap().contains(&id.to_string())
    };
    while !is_sign_of_life(spy.get_message().unwrap()) {}
    // The last waiter answers this question after it has read that message.
    assert_eq!(census(&url, "job"), (1, 6));

    first.release().unwrap();
    holds.recv_timeout(LONG).unwrap();
    proxy.hold();
    server.kill();
    for lock in &between {
        lock.close();
    }
    server.restart();
    is_told_first(&losses, &granted);
}

#[test]
fn a_dead_reader_keeps_writers_out_only_for_its_own_time() {
    let server = settled();
    let mut patient = options();
    patient.grace(LONG * 3).unwrap();
    let _dead = held(&client(&server.url()), "job", Mode::Shared);
    let own = client(&server.url());
    let reader = own.lock("job", patient).unwrap();
    reader.try_acquire_shared().unwrap();
    let left = || ms(server.run(&["PTTL", "job-lock-hold-shared"]));
    assert!(left() > LONG * 2);
    reader.release_wait(LONG).unwrap();
    // With RESP2, the removal follows on the other connection.
    own.flush(LONG).unwrap();
    assert!((ms(1)..TIMEOUT + GRACE * 2).contains(&left()), "{:?}", left());
}

#[test]
fn a_token_of_a_clock_that_was_ahead_stays_below_the_next_one() {
    let mut server = settled();
    let (seconds, _): (u64, u64) = server.run(&["TIME"]);
    server.run::<()>(&["SET", "job-fence", &((seconds + 600) * 1_000_000).to_string()]);
    let mut timed = options();
    timed.session_timeout(LONG).unwrap().fencing_clock(true).fencing_expiry(LONG).unwrap();
    let own = client(&server.tcp_url());
    let holder = own.lock("job", timed).unwrap();
    holder.try_acquire().unwrap();
    let token = holder.fencing_token();
    server.restart();
    assert!(has_returned(&own, 1));
    holder.release_wait(LONG).unwrap();
    assert!(server.run::<i64>(&["TTL", "job-fence"]) > 500);
    settle(&server);
    holder.try_acquire().unwrap();
    assert!(holder.fencing_token() > token);
}

#[test]
fn a_loss_names_what_the_restarted_server_refuses_with() {
    needs!(SlowLoading, ScriptsAwaitReplicas);
    let refuses = |code: &str, settings: &[(&str, &str)]| {
        let mut server = Server::with(settings);
        server.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
        settle(&server);
        let mut fill = redis::pipe();
        for n in 0..1_000 {
            fill.cmd("SET").arg(n).arg("x".repeat(200));
        }
        fill.cmd("SAVE").exec(&mut server.connection()).unwrap();
        let mut patient = options();
        patient.session_timeout(TIMEOUT * 2).unwrap();
        let holder = client(&server.tcp_url()).lock("job", patient).unwrap();
        holder.try_acquire().unwrap();
        let losses = watch(&holder);
        server.kill();
        thread::sleep(ms(100));
        server.restart();
        let (_, loss) = losses.recv_timeout(LONG).unwrap();
        assert!(loss.message.contains(code), "{loss:?}");
    };
    let slow = [
        ("key-load-delay", "4500"),
        ("loading-process-events-interval-bytes", "1024"),
        ("rdbcompression", "no"),
    ];
    thread::scope(|scope| {
        scope.spawn(|| refuses("NOREPLICAS", &[("min-replicas-to-write", "1")]));
        refuses("LOADING", &slow);
    });
}

#[test]
fn a_refusal_inside_a_script_ends_the_acquire_and_names_the_command() {
    let server = settled();
    server.run::<()>(&["SET", "job-lock-hold", "of another program"]);
    let error =
        failure(client(&server.url()).lock("job", options()).unwrap().acquire(Wait::Forever));
    assert_eq!(error.status(), Status::Unsupported, "{error}");
    assert!(
        error.message().contains("HEXISTS") && error.message().contains("WRONGTYPE"),
        "{error}"
    );
}

/// These values are as earlier versions write them, and as their script reads them.
#[test]
fn the_keys_have_the_form_that_earlier_versions_know() {
    let server = Server::with(&[]);
    let info: String = server.run(&["INFO", "replication"]);
    let id = info.lines().find_map(|line| line.strip_prefix("master_replid:")).unwrap();
    let (seconds, _): (u64, u64) = server.run(&["TIME"]);
    let since = format!("{id} {}", (seconds - 60) * 1_000);
    server.run::<()>(&["SET", "portalock-master", &since]);
    server.run::<()>(&[
        "HSET",
        "job-lock-hold",
        "01",
        &format!("{id} {} {{}}", (seconds + 60) * 1_000),
    ]);
    let lock = client(&server.url()).lock("job", options()).unwrap();
    assert_eq!(failure(lock.try_acquire()).status(), Status::Locked);
    server.run::<()>(&["HDEL", "job-lock-hold", "01"]);
    lock.try_acquire().unwrap();
    assert_eq!(server.run::<String>(&["GET", "portalock-master"]), since);
    let entry = server.run::<Vec<String>>(&["HVALS", "job-lock-hold"]).remove(0);
    let parts: Vec<_> = entry.splitn(3, ' ').collect();
    assert!(
        parts[0] == id
            && parts[1].parse::<u64>().unwrap() > seconds * 1_000
            && parts[2].starts_with('{')
    );
}
