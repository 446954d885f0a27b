//! Injects faults into processes, connections, network paths and the server.

use std::process::Child;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::checker::Checker;
use crate::support::dice::Dice;
use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::{Server, signal, wait_until};
use crate::worker::{Kind, NAME, SESSION_TIMEOUT, spawn};

/// One third of the processes uses TCP, one third the unix socket, and one third these proxies.
const PROXIES: usize = 2;

pub struct Chaos {
    checker: Arc<Checker>,
    dice: Dice,
    server: Server,
    proxies: Vec<Proxy>,
    workers: Vec<Child>,
    /// When to end the faults that last for a while.
    repairs: Vec<(Instant, Repair)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repair {
    Continue(usize),
    Speak(usize),
    ContinueServer,
}

impl Chaos {
    /// Starts the server and this many processes.
    pub fn start(checker: &Arc<Checker>, processes: usize) -> Self {
        let server = Server::with(&[]);
        checker.listen(&server.dir().join("checker.sock"));
        let proxies = (0..PROXIES).map(|_| Proxy::before(server.port())).collect();
        let dice = Dice::new();
        let mut chaos = Self {
            checker: checker.clone(),
            dice,
            server,
            proxies,
            workers: Vec::new(),
            repairs: Vec::new(),
        };
        for number in 0..processes {
            let worker = chaos.spawn(number);
            chaos.workers.push(worker);
        }
        chaos
    }

    fn path_of(number: usize) -> Option<usize> {
        (number % 3 == 2).then_some(number / 3 % PROXIES)
    }

    fn spawn(&mut self, number: usize) -> Child {
        let url = match (number % 3, Self::path_of(number)) {
            (_, Some(proxy)) => self.proxies[proxy].url(),
            (0, None) => self.server.url(),
            _ => self.server.tcp_url(),
        };
        let seed = self.dice.below(1 << 31);
        spawn(number, &url, &self.server.dir().join("checker.sock"), seed, Kind::Hasty)
    }

    /// Silences the path of a holder until it is reaped, without another fault that could excuse an
    /// overlap.
    pub fn cut_off_a_holder(&mut self) {
        self.keep_holder_on(0, Duration::from_secs(20));
        self.set_silent(0, true);
        std::thread::sleep(SESSION_TIMEOUT * 2);
        self.set_silent(0, false);
    }

    /// Waits a moment, ends the faults that are due, and injects one more.
    pub fn inject_fault(&mut self) {
        std::thread::sleep(Duration::from_millis(40 + self.dice.below(300)));
        self.repair(Instant::now());
        match self.dice.below(200) {
            0..35 => self.kill_process(),
            35..85 => self.stop_process(),
            85..140 => self.kill_connection(),
            140..165 => self.cut_path(),
            165..188 => self.silence_path(),
            188..196 => self.stop_server(),
            _ => self.restart_server(),
        }
    }

    fn later(&mut self, most_ms: u64, repair: Repair) {
        let span = Duration::from_millis(100 + self.dice.below(most_ms));
        self.repairs.push((Instant::now() + span, repair));
    }

    fn repair(&mut self, now: Instant) {
        let (due, rest) = self.repairs.drain(..).partition(|(at, _)| *at <= now);
        self.repairs = rest;
        let due: Vec<(Instant, Repair)> = due;
        for (_, repair) in due {
            match repair {
                Repair::Continue(number) => {
                    self.checker.set_stopped(number, false);
                    signal(self.workers[number].id() as i32, libc::SIGCONT);
                }
                Repair::Speak(proxy) => self.set_silent(proxy, false),
                Repair::ContinueServer => {
                    self.set_all_stalled(false);
                    self.server.cont();
                }
            }
        }
    }

    fn disconnects_all(&self, how: &'static str) {
        for number in 0..self.workers.len() {
            self.checker.disconnects(number, how);
        }
    }

    fn set_all_stalled(&self, stalled: bool) {
        for number in 0..self.workers.len() {
            self.checker.set_stalled(number, stalled);
        }
    }

    fn workers_on(&self, proxy: usize) -> impl Iterator<Item = usize> {
        (0..self.workers.len()).filter(move |number| Self::path_of(*number) == Some(proxy))
    }

    /// Sections are so short that a silence would hardly ever meet one.
    fn keep_holder_on(&self, proxy: usize, limit: Duration) {
        for number in self.workers_on(proxy) {
            self.checker.set_staying(number, true);
        }
        wait_until(limit, || self.workers_on(proxy).any(|number| self.checker.is_inside(number)));
    }

    fn set_silent(&self, proxy: usize, silent: bool) {
        for number in self.workers_on(proxy) {
            self.checker.set_stalled(number, silent);
            self.checker.set_staying(number, silent);
        }
        self.proxies[proxy].hold_back(if silent { BOTH_WAYS } else { &[] });
    }

    /// Takes back a planned repair. Returns `false` if there was none.
    fn forget(&mut self, repair: Repair) -> bool {
        let at = self.repairs.iter().position(|(_, planned)| *planned == repair);
        at.map(|at| self.repairs.remove(at)).is_some()
    }

    fn any_worker(&mut self) -> usize {
        self.dice.index(self.workers.len())
    }

    fn kill_process(&mut self) {
        let number = self.any_worker();
        self.checker.count("process killed");
        self.checker.disconnects(number, "process killed");
        let _ = self.workers[number].kill();
        let _ = self.workers[number].wait();
        self.checker.died(number);
        if self.forget(Repair::Continue(number)) {
            self.checker.set_stopped(number, false);
        }
        self.workers[number] = self.spawn(number);
    }

    fn stop_process(&mut self) {
        let number = self.any_worker();
        if self
            .repairs
            .iter()
            .any(|(_, repair)| matches!(repair, Repair::Continue(n) if *n == number))
        {
            return;
        }
        self.checker.count("process stopped");
        self.checker.set_stopped(number, true);
        signal(self.workers[number].id() as i32, libc::SIGSTOP);
        self.later(4_000, Repair::Continue(number));
    }

    fn kill_connection(&mut self) {
        if self.is_server_stopped() {
            return;
        }
        let mut names = self.server.client_names();
        names.retain(|name| name.starts_with(&format!("{NAME}-lock-")));
        if names.is_empty() {
            return;
        }
        let name = &names[self.dice.index(names.len())];
        self.checker.count("connection killed");
        self.checker.killed(name);
        self.server.kill_client(name);
    }

    fn cut_path(&mut self) {
        let proxy = self.dice.index(PROXIES);
        self.checker.count("path cut");
        // Twice, because an acquire may begin in between.
        let note = || {
            for number in self.workers_on(proxy) {
                self.checker.disconnects(number, "path cut");
            }
        };
        note();
        self.proxies[proxy].cut();
        note();
    }

    fn silence_path(&mut self) {
        let proxy = self.dice.index(PROXIES);
        if self.repairs.iter().any(|(_, repair)| matches!(repair, Repair::Speak(n) if *n == proxy))
        {
            return;
        }
        self.checker.count("path silent");
        self.keep_holder_on(proxy, Duration::from_millis(200));
        self.set_silent(proxy, true);
        self.later(4_000, Repair::Speak(proxy));
    }

    fn is_server_stopped(&self) -> bool {
        self.repairs.iter().any(|(_, repair)| matches!(repair, Repair::ContinueServer))
    }

    fn stop_server(&mut self) {
        if self.is_server_stopped() {
            return;
        }
        self.checker.count("server stopped");
        self.set_all_stalled(true);
        self.server.stop();
        self.later(1_500, Repair::ContinueServer);
    }

    fn restart_server(&mut self) {
        self.checker.count("server restarted");
        if self.forget(Repair::ContinueServer) {
            self.set_all_stalled(false);
        }
        self.disconnects_all("server restarted");
        self.server.kill();
        // The length of the outage.
        std::thread::sleep(Duration::from_millis(self.dice.below(300)));
        self.disconnects_all("server restarted");
        self.server.restart();
    }

    /// Ends all faults.
    pub fn end_all_faults(&mut self) -> String {
        let far = Instant::now() + Duration::from_secs(3600);
        let repairs = self.repairs.len();
        self.repair(far);
        format!("{repairs} faults ended at once")
    }

    /// Ends all processes, and checks that no connection is left.
    pub fn end(mut self) {
        self.checker.end();
        for worker in &mut self.workers {
            let mut status = None;
            wait_until(Duration::from_secs(40), || {
                status = worker.try_wait().unwrap();
                status.is_some()
            });
            let status = status.expect("a process does not end");
            assert!(status.success(), "a process has failed: {status}");
        }
        let left = || self.server.clients().iter().filter(|line| line.contains("-lock-")).count();
        assert!(wait_until(Duration::from_secs(5), || left() == 0), "{:?}", self.server.clients());
        assert_eq!(self.server.members(NAME), 0);
    }
}

impl Drop for Chaos {
    fn drop(&mut self) {
        for worker in &mut self.workers {
            let _ = worker.kill();
            let _ = worker.wait();
        }
    }
}
