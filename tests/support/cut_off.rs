//! What a lock with default options promises on a bad network, in every topology.

use std::fmt::Debug;
use std::sync::Mutex;
use std::sync::mpsc::Receiver;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use portalock::{Client, Lock, Loss, Mode, Status, Wait};

use super::Server;
use super::dice::Dice;
use super::features::{Feature, has};
use super::locks::{census, client, lock, sharing_client, watch};
use super::network::Network;
use super::proxy::{BOTH_WAYS, SILENCES};
use super::timing::{at_most, is_exact};
use super::wait_until;
use super::worker::Worker;

/// The documented defaults.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(4);
pub const GRACE: Duration = Duration::from_millis(500);
/// A pause that loses nothing.
pub const PAUSE: Duration = Duration::from_millis(2_500);
/// The documented time from the beginning of a silence to the next grant.
const NEXT_GRANT: Duration = Duration::from_secs(6);
const LONG: Duration = Duration::from_secs(30);

/// One way to hold a lock.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    pub mode: Mode,
    pub shares_connection: bool,
    pub resp2: bool,
}

impl Kind {
    pub fn all() -> Vec<Self> {
        let all = pairs(&[Mode::Exclusive, Mode::Shared], &pairs(&[false, true], &[false, true]));
        let kind = |(mode, (shares_connection, resp2))| Self { mode, shares_connection, resp2 };
        all.into_iter().map(kind).collect()
    }

    fn url(self, url: &str) -> String {
        format!("{url}{}", if self.resp2 { "?protocol=resp2" } else { "" })
    }

    pub fn client(self, url: &str) -> Client {
        if self.shares_connection { sharing_client(&self.url(url)) } else { client(&self.url(url)) }
    }

    pub fn worker(self, url: &str, name: &str) -> Worker {
        Worker::spawn_with(&self.url(url), name, self.worker_options())
    }

    fn worker_options(self) -> &'static [&'static str] {
        if self.shares_connection { &["shared=1"] } else { &[] }
    }

    /// Makes a worker acquire its lock.
    pub fn hold(self, worker: &mut Worker) {
        let verb = if self.mode == Mode::Shared { "s" } else { "x" };
        worker.expect(&format!("{verb} 20000"), &format!("got {verb}"));
    }
}

pub fn pairs<A: Copy, B: Copy>(firsts: &[A], seconds: &[B]) -> Vec<(A, B)> {
    firsts.iter().flat_map(|first| seconds.iter().map(|second| (*first, *second))).collect()
}

/// Runs each case in a thread that is named after it, with a lock name of its own. The starts are
/// spread over one interval of the health checks.
pub fn side_by_side<T: Copy + Debug + Send>(cases: &[T], run: impl Fn(T, &str) + Sync) {
    thread::scope(|scope| {
        for (number, &case) in cases.iter().enumerate() {
            let (thread, run) = (thread::Builder::new().name(format!("{case:?}")), &run);
            thread.spawn_scoped(scope, move || run(case, &format!("jobs{number}."))).unwrap();
            // Spread the starts, so that the cases do not all need the processor at once.
            sleep(SESSION_TIMEOUT / 4 / cases.len() as u32);
        }
    });
}

/// Waits for the lock, and returns the time of the grant.
pub fn granted(lock: &Lock) -> Instant {
    lock.acquire(Wait::For(LONG)).unwrap();
    Instant::now()
}

/// A held lock, and the calls of its failure callback.
pub struct Held {
    pub lock: Lock,
    losses: Receiver<(Instant, Loss)>,
}

impl Held {
    pub fn new(lock: Lock, mode: Mode) -> Self {
        let losses = watch(&lock);
        lock.acquire_mode(mode, Wait::For(LONG)).unwrap();
        Self { lock, losses }
    }

    /// Checks that the callback came `grace` before the grant whose time `next` returns, and that
    /// `is_held` was false from then on. Returns the time of the grant.
    pub fn stops_before(&self, grace: Duration, next: impl FnOnce() -> Instant) -> Instant {
        let lock = &self.lock;
        let (granted, believed) = thread::scope(|scope| {
            let (running, ended) = std::sync::mpsc::channel::<()>();
            let believed = scope.spawn(move || last_held(lock, &ended));
            let granted = next();
            drop(running);
            (granted, believed.join().unwrap())
        });
        let (told, _) = self.losses.try_recv().expect("a grant before the callback");
        let stopped = believed.map_or(told, |believed| believed.max(told));
        assert!(stopped + grace <= granted, "only {:?} to stop", granted - stopped);
        assert_eq!(lock.certain_for(), None);
        assert_eq!(lock.release().unwrap_err().status(), Status::Lost);
        granted
    }
}

/// Asks `is_held` until the channel is closed. Returns when it was last true.
fn last_held(lock: &Lock, ended: &Receiver<()>) -> Option<Instant> {
    let goes_on = Err(std::sync::mpsc::RecvTimeoutError::Timeout);
    let mut last = None;
    while ended.recv_timeout(Duration::from_millis(20)) == goes_on {
        let asked = Instant::now();
        if lock.is_held() {
            last = Some(asked);
        }
    }
    last
}

/// The servers behind a URL.
pub struct Topology<'a> {
    url: String,
    masters: &'a [Server],
    ports: Vec<u16>,
}

impl<'a> Topology<'a> {
    pub fn new(url: String, masters: &'a [Server], sentinel_ports: &[u16]) -> Self {
        let ports = masters.iter().map(Server::port).chain(sentinel_ports.iter().copied());
        Self { url, masters, ports: ports.collect() }
    }

    pub fn of(server: &'a Server) -> Self {
        Self::new(format!("redis://127.0.0.1:{}", server.port()), std::slice::from_ref(server), &[])
    }

    /// Creates the user `portalock` as a page of the documentation says, and logs in as that user.
    /// On a server without users nothing changes.
    pub fn with_user_of(self, rules: &str) -> Self {
        if !has(Feature::Users) {
            return self;
        }
        let rule = rules.lines().find(|line| line.starts_with("ACL SETUSER portalock on >secret "));
        let words: Vec<_> = rule.expect("no such user").split(' ').collect();
        for master in self.masters {
            master.run_acl(&words);
        }
        Self { url: self.url.replace("://", "://portalock:secret@"), ..self }
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn network(&self) -> Network {
        Network::to(&self.url, &self.ports)
    }

    /// Returns the keys with this lock name in them, and the seconds that each has to live.
    pub fn keys(&self, name: &str) -> Vec<(String, i64)> {
        let of = |master: &'a Server| {
            let keys: Vec<String> = master.run(&["KEYS", &format!("*{name}*")]);
            keys.into_iter().map(|key| (key.clone(), master.run(&["TTL", &key])))
        };
        self.masters.iter().flat_map(of).collect()
    }

    /// Returns a holder behind a network of its own.
    pub fn holder(&self, kind: Kind, name: &str) -> (Held, Network) {
        let network = self.network();
        (Held::new(lock(&kind.client(&network.url), name), kind.mode), network)
    }

    /// Only the URL of one server can ask for RESP2.
    fn kinds(&self) -> Vec<Kind> {
        let is_offered = |kind: &Kind| !kind.resp2 || self.url.starts_with("redis://");
        Kind::all().into_iter().filter(is_offered).collect()
    }

    fn await_waiter(&self, name: &str) {
        assert!(wait_until(LONG, || census(&self.url, name) == (1, 1)), "no waiter for {name}");
    }

    /// A holder whose network falls silent has its grace before the next grant.
    pub fn check_silence(&self) {
        let cases = pairs(&self.kinds(), &pairs(&SILENCES, &[false, true]));
        let dice = Mutex::new(Dice::new());
        let sleep_below = |limit| {
            let span = Duration::from_millis(dice.lock().unwrap().below(limit));
            sleep(span);
        };
        let check = |(kind, (silence, waits_already)): (Kind, (_, bool)), name: &str| {
            let (holder, network) = self.holder(kind, name);
            let next = lock(&kind.client(&self.url), name);
            thread::scope(|scope| {
                let waiting = waits_already.then(|| scope.spawn(|| granted(&next)));
                if waits_already {
                    self.await_waiter(name);
                }
                sleep_below(1_500);
                assert!(holder.lock.is_held());
                network.silence(silence);
                holder.stops_before(GRACE, || match waiting {
                    Some(waiting) => waiting.join().unwrap(),
                    None => {
                        sleep_below(4_500);
                        granted(&next)
                    }
                });
            });
            network.mend();
            next.release_wait(LONG).unwrap();
            holder.lock.acquire(Wait::For(LONG)).unwrap();
        };
        // Under a sanitizer all cases together need more than a core, and a starved holder cannot
        // stop in time.
        let at_once = if super::crowd::slowdown() > 1 { 8 } else { cases.len() };
        for cases in cases.chunks(at_once) {
            side_by_side(cases, check);
        }
    }

    /// Pauses of the holders, of their network and of the masters lose no hold, no release and no
    /// waiter.
    pub fn check_pauses(&self) {
        let (network, kinds) = (self.network(), self.kinds());
        let name = |stem: &str, number: usize| format!("jobs-{stem}{number}");
        let workers = |stem| -> Vec<_> {
            let worker = |(at, kind): (_, &Kind)| kind.worker(&network.url, &name(stem, at));
            kinds.iter().enumerate().map(worker).collect()
        };
        let hold = |workers: &mut [Worker]| {
            for (kind, worker) in kinds.iter().zip(workers) {
                kind.hold(worker);
            }
        };
        let (mut keeping, mut releasing) = (workers("kept"), workers("released"));
        hold(&mut keeping);
        let mut waiters = Vec::new();
        for (at, kind) in kinds.iter().enumerate() {
            waiters.push(kind.worker(&self.url, &name("kept", at)));
            waiters[at].tell("x 60000");
            self.await_waiter(&name("kept", at));
        }
        let holders: Vec<_> = keeping.iter().chain(&releasing).map(Worker::pid).collect();
        let masters: Vec<_> = self.masters.iter().map(Server::pid).collect();
        for (what, processes, silence) in
            [("holder", holders, &[][..]), ("network", vec![], BOTH_WAYS), ("server", masters, &[])]
        {
            println!("a pause of the {what}");
            hold(&mut releasing);
            let end = Instant::now() + PAUSE;
            for pid in &processes {
                super::signal(*pid, libc::SIGSTOP);
            }
            network.silence(silence);
            // By then a release has to ask the server.
            sleep(PAUSE / 4);
            for worker in &mut releasing {
                worker.tell("release");
            }
            sleep(end.saturating_duration_since(Instant::now()));
            for pid in &processes {
                super::signal(*pid, libc::SIGCONT);
            }
            network.mend();
            for worker in &releasing {
                worker.await_line("released", LONG);
            }
            // A loss would show by the next health check.
            sleep(SESSION_TIMEOUT / 4);
            for worker in &mut keeping {
                worker.expect("held", "true");
            }
        }
        for (holder, waiter) in keeping.iter_mut().zip(&waiters) {
            assert!(waiter.is_silent(Duration::ZERO));
            holder.expect("r", "released");
            waiter.await_line("got x", LONG);
        }
    }

    /// One default acquire gets past a dead host, and so does a waiter that has just had a pong.
    pub fn check_default_acquire(&self) {
        side_by_side(&self.kinds(), |kind, name| {
            let (_holder, network) = self.holder(kind, name);
            let next = lock(&kind.client(&self.url), name);
            network.silence(BOTH_WAYS);
            // The default timeout leaves only 0.4 s to spare.
            next.acquire(if is_exact() { Wait::Default } else { Wait::For(LONG) }).unwrap();
            next.release().unwrap();
            let (_holder, network) = self.holder(kind, name);
            thread::scope(|scope| {
                let waiting = scope.spawn(|| granted(&next));
                // The waiter has to have had its pong. `Server::await_answers` says why each
                // further question proves one step towards that.
                for _ in 0..5 {
                    self.await_waiter(name);
                }
                network.silence(BOTH_WAYS);
                let since = Instant::now();
                let took = waiting.join().unwrap() - since;
                assert!(took < at_most(NEXT_GRANT), "{took:?}");
            });
        });
    }

    /// So does a row of acquires that are each too short, from new processes. No key is left.
    pub fn check_short_acquires(&self) {
        side_by_side(&self.kinds(), |kind, name| {
            let order = if kind.mode == Mode::Shared { "x 1000" } else { "x 1" };
            let (holder, network) = self.holder(kind, name);
            assert_eq!(self.keys(name), [], "a free lock has written a key");
            network.silence(BOTH_WAYS);
            holder.stops_before(GRACE, || {
                let gets_it = || {
                    // The pause between two short attempts.
                    sleep(Duration::from_millis(300));
                    Worker::ask_new(&kind.url(&self.url), name, kind.worker_options(), order)
                        == "got x"
                };
                assert!(wait_until(LONG, gets_it), "the dead host keeps the lock");
                Instant::now()
            });
            assert!(wait_until(LONG, || self.keys(name).is_empty()), "{:?}", self.keys(name));
        });
    }

    /// A holder that comes back removes the note about its silence, so the next pause begins anew.
    /// It does so even if it has released meanwhile: a shared connection keeps its name.
    pub fn check_return(&self) {
        let mut cases = pairs(&self.kinds(), &[false, true]);
        cases.retain(|(kind, releases)| kind.shares_connection || !releases);
        side_by_side(&cases, |(kind, releases), name| {
            let (holder, network) = self.holder(kind, name);
            for rest in [SESSION_TIMEOUT, Duration::ZERO] {
                holder.lock.verify(LONG).unwrap();
                network.silence(BOTH_WAYS);
                if releases {
                    holder.lock.release_wait(Duration::from_millis(10)).unwrap_err();
                }
                let waiter = lock(&client(&self.url), name);
                waiter.acquire(Wait::For(SESSION_TIMEOUT / 2)).unwrap_err();
                let notes = self.keys(name);
                network.mend();
                assert!(matches!(notes[..], [(_, 1..)]), "not one key that expires: {notes:?}");
                let is_removed = wait_until(LONG, || self.keys(name).is_empty());
                assert!(is_removed, "the note stays; the lock: {:?}", holder.lock.check());
                if releases {
                    holder.lock.acquire_mode(kind.mode, Wait::For(LONG)).unwrap();
                }
                sleep(rest);
            }
            holder.lock.release_wait(LONG).unwrap();
        });
    }
}
