//! A server that has just started may have forgotten reservations.

use std::time::Instant;

use portalock::{LossReason, Mode, Status, Wait};

use super::{has_returned, held, settled, waiter};
use crate::support::locks::{client, lone_lock, sharing_client, waiting_in, watch};
use crate::support::proxy::Proxy;
use crate::support::reconnect::{GRACE, TIMEOUT, options, settle};
use crate::support::{Server, wait_until};
use crate::{LONG, failure, ms};

#[test]
fn exclusion_holds_through_a_restart_and_the_next_token_is_higher() {
    let mut server = settled();
    let ahead_of_the_clock = 1_u64 << 60;
    server.run::<()>(&["SET", "job-fence", &ahead_of_the_clock.to_string()]);
    let own = client(&server.tcp_url());
    // A fallback to RESP2 costs tokens, so it has to happen on another lock.
    held(&own, "first", Mode::Exclusive).release_wait(LONG).unwrap();
    let holder = held(&own, "job", Mode::Exclusive);
    let losses = watch(&holder);
    let (next, granted) = waiter(&client(&server.tcp_url()), options(), Mode::Exclusive);
    let token = holder.fencing_token();
    assert_eq!(token, Some(ahead_of_the_clock + 1));
    server.restart();
    assert!(has_returned(&own, 1));
    assert!(granted.recv_timeout(TIMEOUT + GRACE + ms(1_200)).is_err());
    assert_eq!(holder.fencing_token(), token);
    holder.release().unwrap();
    granted.recv_timeout(LONG).unwrap();
    assert!(next.fencing_token() > token && losses.try_recv().is_err());
}

#[test]
fn a_server_that_loads_old_data_serves_plain_locks_and_gets_the_token_of_a_holder() {
    needs!(SlowLoading);
    let slow = [
        ("key-load-delay", "1000"),
        ("loading-process-events-interval-bytes", "1024"),
        ("rdbcompression", "no"),
    ];
    let mut server = Server::with(&slow);
    settle(&server);
    let mut fill = redis::pipe();
    for n in 0..1_000 {
        fill.cmd("SET").arg(n).arg("x".repeat(200));
    }
    fill.cmd("SAVE").cmd("SET").arg("job-fence").arg(1_000).exec(&mut server.connection()).unwrap();
    let own = client(&server.tcp_url());
    let mut patient = options();
    patient.session_timeout(LONG).unwrap();
    let holder = own.lock("job", patient).unwrap();
    holder.try_acquire().unwrap();
    let url = server.tcp_url();
    let is_loading = || {
        let connection =
            redis::Client::open(url.split('?').next().unwrap()).unwrap().get_connection();
        connection.is_ok_and(|mut its| {
            redis::cmd("PING").exec(&mut its).is_err_and(|why| why.code() == Some("LOADING"))
        })
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            assert!(wait_until(LONG, is_loading));
            lone_lock(&url, "other").try_acquire().unwrap();
        });
        server.restart();
    });
    assert!(has_returned(&own, 1));
    holder.verify(LONG).unwrap();
    assert!(server.run::<String>(&["INFO", "errorstats"]).contains("errorstat_LOADING"));
    assert_eq!(server.run::<u64>(&["GET", "job-fence"]), holder.fencing_token().unwrap());
    assert!(holder.fencing_token() > Some(1_000));
}

#[test]
fn exclusion_holds_if_the_holder_does_not_reach_the_new_server() {
    let mut server = settled();
    let proxy = Proxy::before(server.port());
    let holder = held(&client(&proxy.url()), "job", Mode::Exclusive);
    let losses = watch(&holder);
    let (_next, granted) = waiter(&client(&server.tcp_url()), options(), Mode::Exclusive);
    proxy.hold();
    server.restart();
    let (told, _) = losses.recv_timeout(LONG).unwrap();
    assert!(granted.recv_timeout(LONG).unwrap() > told + GRACE / 2);
}

#[test]
fn a_single_attempt_waits_for_a_new_server_and_a_short_one_names_the_cause() {
    let started = Instant::now();
    let server = Server::with(&[]);
    let own = sharing_client(&server.url());
    let short = own.lock("job", options()).unwrap();
    let error = failure(short.acquire(Wait::For(ms(100))));
    assert_eq!(error.status(), Status::Server);
    // At a plain URL, the client cannot tell how long the server has been running as the master.
    for cause in ["just started", "first use of reconnect"] {
        assert!(error.message().contains(cause), "{error}");
    }

    // The waiter ahead gives up, too. So nobody else would run the job.
    short.start_acquire(None, Wait::For(ms(500)), Some(Box::new(|_| ()))).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| own.lock("other", options()).unwrap().try_acquire().unwrap());
        client(&server.url()).lock("job", options()).unwrap().try_acquire().unwrap();
    });
    assert!(started.elapsed() > TIMEOUT + GRACE);
}

#[test]
fn a_single_attempt_waits_through_an_outage_and_a_second_pause() {
    let mut server = Server::with(&[]);
    let mut patient = portalock::ClientOptions::new();
    patient.connect_timeout(LONG).unwrap();
    let own = portalock::Client::new(&server.url(), patient).unwrap();
    let mut options = options();
    options.session_timeout(TIMEOUT * 3).unwrap();
    let locks = [
        own.lock("job", options.clone()).unwrap(),
        own.places("report", 2, options.clone()).unwrap(),
        // One of these holds the gate, and the other waits there.
        own.semaphore("gpu", 2, options.clone()).unwrap(),
        own.semaphore("gpu", 2, options.clone()).unwrap(),
        own.lock_set([("a", Mode::Exclusive), ("b", Mode::Shared)], options).unwrap(),
    ];
    std::thread::scope(|scope| {
        for lock in &locks {
            scope.spawn(|| lock.try_acquire().unwrap());
        }
        assert!(wait_until(LONG, || waiting_in(&own) == locks.len()));
        // A third of the pause passes, and then an outage of the same length.
        std::thread::sleep(TIMEOUT);
        server.kill();
        std::thread::sleep(TIMEOUT);
        server.restart();
    });
    assert!(locks.iter().all(|lock| lock.is_held()));
}

#[test]
fn a_holder_that_returns_gives_way_to_one_without_the_option() {
    let mut server = settled();
    let proxy = Proxy::before(server.port());
    let mut patient = options();
    patient.session_timeout(LONG).unwrap();
    let holder = client(&proxy.url()).lock("job", patient).unwrap();
    holder.try_acquire().unwrap();
    let losses = watch(&holder);
    proxy.hold();
    server.restart();
    let rival = lone_lock(&server.url(), "job");
    rival.try_acquire().unwrap();
    proxy.resume();
    assert_eq!(losses.recv_timeout(LONG).unwrap().1.reason, LossReason::Unreserved);
    rival.verify(LONG).unwrap();
}
