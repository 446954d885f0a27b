//! Each way to release each kind of lock while the server stalls, with each option that takes
//! another path.

use std::sync::mpsc::channel;
use std::thread::sleep;
use std::time::Duration;

use portalock::{Client, Hold, Lock, LockOptions, Mode, Status, Wait};

use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::reconnect::settled;
use crate::{LONG, client, ms};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Plain,
    OfHold,
    ShortLimit,
    Nowait,
    Unused,
    Drop,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Writer,
    Reader,
    Set,
    Semaphore,
    Places,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Path {
    Default,
    Period,
    PeriodWithoutLinger,
    /// No deadline ends this hold, so the release has to.
    PeriodWithoutSession,
    Reconnect,
    PeriodAndReconnect,
}

#[derive(Clone, Copy, PartialEq)]
enum Stall {
    /// It ends 2 s after the releases have begun, long before the session timeout.
    Short,
    /// It lasts until all releases have returned.
    Long,
}

#[derive(Clone, Copy, Debug)]
struct Cell(Way, Kind, Path);

impl Cell {
    fn name(self) -> String {
        format!("{:?}-{:?}-{:?}", self.0, self.1, self.2)
    }

    fn has_period(self) -> bool {
        !matches!(self.2, Path::Default | Path::Reconnect)
    }

    fn reconnects(self) -> bool {
        matches!(self.2, Path::Reconnect | Path::PeriodAndReconnect)
    }

    fn object(self, client: &Client, stall: Stall) -> Lock {
        let Self(_, kind, path) = self;
        let mut options = LockOptions::new();
        if path == Path::PeriodWithoutSession {
            options.health_check_interval(Duration::ZERO).unwrap();
        } else {
            options
                .session_timeout(if stall == Stall::Short { ms(40_000) } else { ms(10_000) })
                .unwrap();
        }
        if self.has_period() {
            options.hold_at_least(LONG * 100).unwrap();
        }
        options.linger(path != Path::PeriodWithoutLinger).reconnect(self.reconnects());
        let name = self.name();
        match kind {
            Kind::Writer => client.lock(&name, options),
            Kind::Reader => client.lock(&name, options.mode(Mode::Shared).clone()),
            Kind::Set => client
                .lock_set([name.clone(), name + "-2"].map(|it| (it, Mode::Exclusive)), options),
            Kind::Semaphore => client.semaphore(&name, 1, options),
            Kind::Places => client.places(&name, 1, options),
        }
        .unwrap()
    }

    fn release(self, lock: &Lock, hold: Hold) -> Result<(), Status> {
        match self.0 {
            Way::Plain => lock.release(),
            Way::OfHold => hold.release(),
            Way::ShortLimit => lock.release_wait(ms(100)),
            Way::Nowait => lock.release_nowait(),
            Way::Unused => lock.release_unused(),
            Way::Drop => Ok(()),
        }
        .map_err(|error| error.status())
    }

    /// What the release returns while the stall lasts. `None` if it waits for the end of the stall.
    fn during(self, stall: Stall) -> Option<Result<(), Status>> {
        match self.0 {
            Way::ShortLimit => Some(Err(Status::Timeout)),
            Way::Nowait | Way::Unused | Way::Drop => Some(Ok(())),
            _ if self.reconnects() => Some(Ok(())),
            _ if stall == Stall::Long || self.2 == Path::PeriodWithoutSession => {
                Some(Err(Status::Lost))
            }
            _ => None,
        }
    }
}

fn cells_of(kind: Kind) -> Vec<Cell> {
    use Path::*;
    let ways = [Way::Plain, Way::OfHold, Way::ShortLimit, Way::Nowait, Way::Unused, Way::Drop];
    let paths =
        [Default, Period, PeriodWithoutLinger, PeriodWithoutSession, Reconnect, PeriodAndReconnect];
    ways.into_iter().flat_map(|way| paths.map(|path| Cell(way, kind, path))).collect()
}

fn check(kind: Kind, stall: Stall) {
    let server = settled();
    let network = Proxy::before(server.port());
    let cells = cells_of(kind);
    let locks =
        Vec::from_iter(cells.iter().map(|cell| cell.object(&client(&network.url()), stall)));
    let holds = Vec::from_iter(locks.iter().map(|lock| lock.hold(Wait::For(LONG)).unwrap()));
    for lock in &locks {
        lock.verify(LONG).unwrap();
    }
    network.hold_back(BOTH_WAYS);
    // A release asks the server only if the latest confirmation is this old.
    sleep(ms(1_000));
    let (sender, outcomes) = channel();
    std::thread::scope(|scope| {
        for ((cell, lock), hold) in cells.iter().zip(&locks).zip(holds) {
            let sender = sender.clone();
            scope.spawn(move || sender.send((cell, cell.release(lock, hold))));
        }
        let early = cells.iter().filter(|cell| cell.during(stall).is_some()).count();
        for (cell, outcome) in outcomes.iter().take(early) {
            assert_eq!(Some(outcome), cell.during(stall), "{cell:?}");
        }
        if stall == Stall::Short {
            sleep(ms(1_000));
        }
        network.resume();
    });
    for (cell, outcome) in outcomes.try_iter() {
        assert_eq!(outcome, Ok(()), "{cell:?}");
    }
    drop(locks);
    let observer = client(&server.url());
    for cell in cells.iter().filter(|cell| cell.has_period() && cell.0 != Way::Unused) {
        let members = observer.permits(&cell.name(), LONG).unwrap().members;
        assert!(members.iter().any(|member| member.period.is_some()), "{cell:?}");
    }
}

fn check_all_kinds(stall: Stall) {
    for kind in [Kind::Writer, Kind::Reader, Kind::Set, Kind::Semaphore, Kind::Places] {
        check(kind, stall);
    }
}

#[test]
fn a_release_outlasts_a_stall_that_its_hold_survives() {
    check_all_kinds(Stall::Short);
}

#[test]
fn after_a_longer_stall_a_release_reports_a_loss_and_the_period_stays() {
    check_all_kinds(Stall::Long);
}

#[test]
fn a_release_that_begins_in_time_succeeds_although_the_stall_outlasts_the_time_limit() {
    const LIMIT: Duration = ms(6_000);
    let server = settled();
    let network = Proxy::before(server.port());
    let client = client(&network.url());
    let mut options = LockOptions::new();
    options.session_timeout(LIMIT * 10).unwrap();
    options.hold_at_least(LONG * 100).unwrap().hold_at_most(LIMIT).unwrap();
    let locks = [client.lock("job", options.clone()), client.semaphore("gpu", 1, options)]
        .map(Result::unwrap);
    for lock in &locks {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    network.hold_back(BOTH_WAYS);
    sleep(ms(1_000));
    std::thread::scope(|scope| {
        let releases = locks.each_ref().map(|lock| scope.spawn(|| lock.release()));
        sleep(LIMIT);
        network.resume();
        assert_eq!(releases.map(|release| release.join().unwrap()), [Ok(()), Ok(())]);
    });
}
