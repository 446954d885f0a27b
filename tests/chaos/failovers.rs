//! Restarts and failovers under contenders with default options, and with `reconnect`. The checker
//! learns of no fault, so it excuses no overlap.

mod servers;

use std::process::Child;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::checker::Checker;
use crate::support::cluster::Cluster;
use crate::support::cut_off::SESSION_TIMEOUT;
use crate::support::dice::Dice;
use crate::support::sentinel::{Estate, MASTER};
use crate::support::{Server, wait_until};
use crate::worker::Kind;
use crate::{number, worker};
use servers::{Fault, Servers, WithMaxPause};

const CONTENDERS: usize = 20;
/// How many sections there are at least after a fault, and again before the next one.
const SECTIONS: u64 = 20;
/// Longer than a failover and the wait of the new master take. Sentinels that split their vote try
/// again after six minutes.
const LONG: Duration = Duration::from_secs(600);
/// The defaults of Redis for the settings that other tests shorten.
const OF_REPLICAS: [(&str, &str); 2] =
    [("repl-diskless-sync-delay", "5"), ("repl-ping-replica-period", "10")];
const OF_NODES: [(&str, &str); 2] =
    [("cluster-node-timeout", "15000"), ("cluster-replica-validity-factor", "10")];
const OF_SENTINELS: [(&str, &str); 2] =
    [("down-after-milliseconds", "30000"), ("failover-timeout", "180000")];

#[test]
#[ignore = "takes ten minutes: ./dev soak chaos"]
fn holders_with_default_options_never_overlap_in_restarts_and_failovers() {
    let each = number("PORTALOCK_CHAOS_FAILOVERS", 102).div_ceil(3);
    let mut dice = Dice::new();
    let [first, second, third] = [1, 2, 3].map(|number| dice.child(number));
    thread::scope(|scope| {
        scope.spawn(|| run_defaults("one server", Server::with(&[]), each, first));
        scope.spawn(|| {
            run_defaults("sentinels", Estate::start().with_one_candidate(), each, second)
        });
        scope.spawn(|| run_defaults("a cluster", Cluster::start(), each, third));
    });
}

#[test]
#[ignore = "takes twelve minutes: ./dev soak chaos"]
fn holders_with_reconnect_never_overlap_in_restarts_and_failovers() {
    let each = number("PORTALOCK_CHAOS_FAILOVERS", 102).div_ceil(3);
    let mut dice = Dice::new();
    let [first, second, third] = [1, 2, 3].map(|number| dice.child(number));
    // The session timeouts are those that the library chooses for these servers.
    let [with_sentinels, in_cluster] = [6_667, 6_000].map(Duration::from_millis);
    thread::scope(|scope| {
        scope.spawn(|| run("one server", Server::with(&[]), SESSION_TIMEOUT, each, first));
        scope.spawn(|| {
            run("sentinels", Estate::start().with_one_candidate(), with_sentinels, each, second)
        });
        scope.spawn(|| run("a cluster", Cluster::start(), in_cluster, each, third));
    });
}

#[test]
#[ignore = "takes twenty minutes: ./dev soak chaos"]
fn holds_with_reconnect_outlive_failovers_with_default_settings() {
    let each = number("PORTALOCK_CHAOS_SLOW_FAILOVERS", 12).div_ceil(2);
    let mut dice = Dice::new();
    let [first, second] = [1, 2].map(|number| dice.child(number));
    let [with_sentinels, in_cluster] = [44, 34].map(Duration::from_secs);
    let lines = OF_SENTINELS.map(|(name, value)| format!("sentinel {name} {MASTER} {value}\n"));
    let needless_losses = thread::scope(|scope| {
        let sentinels = scope.spawn(|| {
            let estate = Estate::with(&OF_REPLICAS, &lines.concat());
            run("sentinels with default settings", estate, with_sentinels, each, first)
        });
        let cluster = Cluster::with(&[OF_REPLICAS, OF_NODES].concat());
        let of_cluster = run("a cluster with default settings", cluster, in_cluster, each, second);
        [sentinels.join().unwrap(), of_cluster]
    });
    assert_eq!(needless_losses, [0, 0], "holds are lost in failovers within their session");
}

#[test]
#[ignore = "takes five minutes: ./dev soak chaos"]
fn holders_with_max_pause_never_overlap_in_failovers() {
    let faults = number("PORTALOCK_CHAOS_MAX_PAUSE_FAILOVERS", 16);
    let servers = WithMaxPause(Estate::start().with_one_candidate());
    // The default session timeout at this URL.
    let session = Duration::from_millis(4_830);
    run("sentinels with max_pause=8", servers, session, faults, Dice::new());
}

/// Each fault meets a holder, which then loses the lock and works on.
fn run_defaults(title: &str, mut servers: impl Servers, faults: u64, mut dice: Dice) {
    let title = &format!("{title} with default options");
    let contenders = Contenders::start(&servers.url(), Kind::Default, &mut dice);
    let checker = &contenders.checker;
    for _ in 0..faults {
        let fault = contenders.prepare(title, &mut servers, &mut dice);
        let token = checker.staying_holder();
        servers.inject(fault, &mut dice);
        contenders.expect(title, "the holder goes on", || checker.staying_holder() != token);
        contenders.set_staying(false);
    }
    contenders.judge(title, "");
}

/// Returns how many holds were lost although there was a new master before their deadline.
fn run(
    title: &str,
    mut servers: impl Servers,
    session: Duration,
    faults: u64,
    mut dice: Dice,
) -> u64 {
    let contenders = Contenders::start(&servers.url(), Kind::Reconnecting, &mut dice);
    let checker = &contenders.checker;
    let (mut kept, mut lost, mut needless, mut released) = (0, 0, 0, 0);
    for _ in 0..faults {
        let fault = contenders.prepare(title, &mut servers, &mut dice);
        let token = checker.staying_holder();
        // The fault meets any moment between two renewals.
        thread::sleep(Duration::from_millis(dice.below(session.as_millis() as u64 / 4)));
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
            let begun = Instant::now();
            servers.inject(fault, &mut dice);
            // The last renewal may have been a quarter of the session before the fault.
            let is_in_time = begun.elapsed() < session * 3 / 4;
            // By then the holder has returned or given up. In the longer stays the new master
            // begins to grant.
            thread::sleep(session * dice.pick(&[1, 1, 3]));
            let is_kept = checker.staying_holder() == token;
            if is_kept {
                kept += 1;
            } else {
                lost += 1;
            }
            needless += u64::from(!is_kept && is_in_time);
            contenders.set_staying(false);
        }
    }
    let holds = format!(
        "holds that met a fault        {kept} kept, {lost} lost ({needless} in time), {released} released meanwhile\n"
    );
    contenders.judge(title, &holds);
    assert!(kept >= lost, "{title}: most holds are lost");
    needless
}

struct Contenders {
    checker: Arc<Checker>,
    workers: Vec<Child>,
    _dir: TempDir,
}

impl Contenders {
    fn start(url: &str, kind: Kind, dice: &mut Dice) -> Self {
        let (checker, dir) = (Arc::<Checker>::default(), TempDir::new().unwrap());
        let socket = dir.path().join("checker.sock");
        checker.listen(&socket);
        let spawn = |number| worker::spawn(number, url, &socket, dice.below(1 << 31), kind);
        Self { checker, workers: (0..CONTENDERS).map(spawn).collect(), _dir: dir }
    }

    /// Chooses the next fault, and returns once a holder stays for it.
    fn prepare(&self, title: &str, servers: &mut impl Servers, dice: &mut Dice) -> Fault {
        self.await_sections(title);
        let fault = servers.prepare(dice);
        // A replica that lags misses these.
        self.await_sections(title);
        self.set_staying(true);
        self.expect(title, "no holder stays", || self.checker.staying_holder().is_some());
        self.checker.count(fault.words());
        fault
    }

    /// Prints the report with `more` lines, and checks it.
    fn judge(&self, title: &str, more: &str) {
        self.checker.expect_more();
        let are_served = || self.checker.has_everyone_been_served();
        self.expect(title, "a process gets the lock no more", are_served);
        let report = self.checker.report();
        println!("{title}, {CONTENDERS} processes\n{report}{more}");
        assert!(report.unexcused == 0 && report.excused.is_empty(), "{title}: two holders");
        assert_eq!(report.low_tokens, 0, "{title}: tokens do not rise");
    }

    fn set_staying(&self, stays: bool) {
        for number in 0..CONTENDERS {
            self.checker.set_staying(number, stays);
        }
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
