//! What observers learn of periods, and what they say if the server cannot show them.

use std::time::Duration;

use portalock::{LockOptions, State, Status, Wait};

use crate::support::locks::sharing_client;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, lock};

fn hourly() -> LockOptions {
    LockOptions::new().hold_at_least(Duration::from_secs(3_600)).unwrap().linger(false).clone()
}

#[test]
fn a_waiter_on_the_same_connection_does_not_hide_a_period() {
    let server = Server::start();
    let own = sharing_client(&server.url());
    let job = own.lock("job", hourly()).unwrap();
    let hold = job.hold(Wait::For(LONG)).unwrap();
    hold.verify(LONG).unwrap();
    hold.release().unwrap();
    own.event_descriptor().unwrap();
    job.start_acquire(None, Wait::Forever, None).unwrap();
    let seen = || {
        let members = own.members("job", LONG).unwrap().into_iter();
        Vec::from_iter(members.map(|one| (one.holder.state, one.period.map(|it| it.is_alone))))
    };
    assert!(
        wait_until(LONG, || seen() == [(State::Held, Some(true)), (State::Waiting, None)]),
        "{:?}",
        seen()
    );
    let period = own.members("job", LONG).unwrap()[0].period;
    assert_eq!(own.list("*", LONG).unwrap()[0].periods, [period]);
    let leader = own.watch_leader("job").unwrap().next_member(Some(LONG)).unwrap();
    assert_eq!(leader.unwrap().period, period);
}

#[test]
fn no_observer_calls_a_lock_free_while_the_server_loads_its_period() {
    needs!(SlowLoading);
    let mut server = Server::with(&[
        ("key-load-delay", "5000"),
        ("loading-process-events-interval-bytes", "1024"),
        ("rdbcompression", "no"),
    ]);
    let (url, fill) =
        (server.tcp_url(), "for i = 1, 1100 do redis.call('SET', i, string.rep('x', 1100)) end");
    let job = client(&url).lock("job", hourly()).unwrap();
    job.acquire(Wait::For(LONG)).unwrap();
    job.verify(LONG).unwrap();
    drop(job);
    server.run::<()>(&["EVAL", fill, "0"]);
    server.run::<()>(&["SAVE"]);
    server.kill();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let own = client(&url);
            let is_loading = |error: portalock::Error| {
                error.status() == Status::Server && error.message().contains("LOADING")
            };
            assert!(wait_until(LONG, || own.holders("job", LONG).is_err_and(is_loading)));
            let watch = own.watch_leader("job").unwrap();
            assert!(is_loading(own.permits("job", LONG).unwrap_err()));
            assert!(is_loading(own.list("*", LONG).unwrap_err()));
            assert!(is_loading(own.evict("job", LONG).unwrap_err()));
            let live = lock(&own, "live");
            live.acquire(Wait::For(LONG)).unwrap();
            assert_eq!(own.holders("live", LONG).unwrap().len(), 1);
            assert_eq!(failure(watch.next(Some(LONG)).map(drop)).status(), Status::Unclear);
            assert!(watch.next_member(Some(LONG * 3)).unwrap().unwrap().period.unwrap().is_alone);
        });
        server.restart();
    });
}
