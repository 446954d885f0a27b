//! Restarts and failovers under contenders with `reconnect`. The checker learns of no fault, so it excuses no overlap.

mod servers;

use std::process::Child;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::checker::Checker;
use crate::support::cluster::Cluster;
use crate::support::cut_off::SESSION_TIMEOUT;
use crate::support::dice::Dice;
use crate::support::sentinel::Estate;
use crate::support::{Server, wait_until};
use crate::{number, worker};
use servers::Servers;

const CONTENDERS: usize = 20;
/// How many sections there are at least after a fault, and again before the next one.
const SECTIONS: u64 = 20;
/// Longer than a failover and the wait of the new master take on a busy machine.
const LONG: Duration = Duration::from_secs(90);

#[test]
#[ignore = "takes twelve minutes: ./dev soak chaos"]
fn holders_with_reconnect_never_overlap_in_restarts_and_failovers() {
    let each = number("PORTALOCK_CHAOS_FAILOVERS", 102).div_ceil(3);
    let mut dice = Dice::new();
    let [first, second, third] = [1, 2, 3].map(|number| dice.child(number));
    thread::scope(|scope| {
        scope.spawn(|| run("one server", Server::with(&[]), each, first));
        scope.spawn(|| run("sentinels", Estate::start().with_one_candidate(), each, second));
        scope.spawn(|| run("a cluster", Cluster::start(), each, third));
    });
}

fn run(title: &str, mut servers: impl Servers, faults: u64, mut dice: Dice) {
    let contenders = Contenders::start(&servers.url(), &mut dice);
    let checker = &contenders.checker;
    let (mut kept, mut lost, mut released) = (0, 0, 0);
    for _ in 0..faults {
        contenders.await_sections(title);
        let fault = servers.prepare(&mut dice);
        // A replica that lags misses these.
        contenders.await_sections(title);
        contenders.set_staying(true);
        contenders.expect(title, "no holder stays", || checker.staying_holder().is_some());
        let token = checker.staying_holder();
        // The fault meets any moment between two renewals.
        thread::sleep(Duration::from_millis(dice.below(SESSION_TIMEOUT.as_millis() as u64 / 4)));
        checker.count(fault.words());
        if dice.one_in(4) {
            let after = Duration::from_millis(dice.below(300));
            thread::scope(|scope| {
                scope.spawn(|| {
                    thread::sleep(after);
                    contenders.set_staying(false);
                });
                servers.inject(fault, &mut dice);
            });
            released += 1;
        } else {
            servers.inject(fault, &mut dice);
            // By then the holder has returned or given up. In the longer stays the new master begins to grant.
            thread::sleep(SESSION_TIMEOUT * dice.pick(&[1, 1, 3]));
            *if checker.staying_holder() == token { &mut kept } else { &mut lost } += 1;
            contenders.set_staying(false);
        }
    }
    checker.expect_more();
    contenders
        .expect(title, "a process gets the lock no more", || checker.has_everyone_been_served());
    let report = checker.report();
    println!(
        "{title}, {CONTENDERS} processes\n{report}\
         holds that met a fault        {kept} kept, {lost} lost, {released} released meanwhile\n"
    );
    assert!(report.unexcused == 0 && report.excused.is_empty(), "{title}: two holders");
    assert_eq!(report.low_tokens, 0, "{title}: tokens do not rise");
    assert!(kept >= lost, "{title}: most holds are lost");
}

struct Contenders {
    checker: Arc<Checker>,
    workers: Vec<Child>,
    _dir: TempDir,
}

impl Contenders {
    fn start(url: &str, dice: &mut Dice) -> Self {
        let (checker, dir) = (Arc::<Checker>::default(), TempDir::new().unwrap());
        let socket = dir.path().join("checker.sock");
        checker.listen(&socket);
        let spawn = |number| worker::spawn(number, url, &socket, dice.below(1 << 31), true);
        Self { checker, workers: (0..CONTENDERS).map(spawn).collect(), _dir: dir }
    }

    fn set_staying(&self, stays: bool) {
        (0..CONTENDERS).for_each(|number| self.checker.set_staying(number, stays));
    }

    fn await_sections(&self, title: &str) {
        let enough = self.checker.report().sections + SECTIONS;
        self.expect(title, "too few sections", || self.checker.report().sections >= enough);
    }

    fn expect(&self, title: &str, otherwise: &str, done: impl FnMut() -> bool) {
        assert!(wait_until(LONG, done), "{title}: {otherwise}\n{}", self.checker.report());
    }
}

impl Drop for Contenders {
    fn drop(&mut self) {
        for worker in &mut self.workers {
            let _ = worker.kill();
            let _ = worker.wait();
        }
    }
}
