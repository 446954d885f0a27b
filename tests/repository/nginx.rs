//! examples/nginx in a real nginx, with two unprivileged workers and a key that only the master can
//! read. The server wants that key.

mod backend;
mod host;

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use portalock::{Status, Wait};

use self::backend::{Backend, WORK};
use self::host::{Nginx, Site};
use crate::support::locks::{census, lone_lock};
use crate::support::process::{LONG, Running};
use crate::support::tls::{Authority, Secure};
use crate::support::{Server, SetAtEnd, is_alive, signal, skip, wait_until};

const LOCK: &str = "account:ann";
const PATH: &str = "/accounts/ann";
const SLOW_PATH: &str = "/accounts/ann?slow";

/// The stages share one test, because the build of the module takes longer than all of them.
#[test]
fn nginx_passes_one_request_at_a_time_to_its_backend() {
    needs!(Tls);
    // SAFETY: a plain system call.
    let is_root = unsafe { libc::geteuid() } == 0;
    if !is_root || !Path::new(host::SOURCES).exists() {
        return skip("it needs root, and the package nginx-dev");
    }
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let backend = Backend::start();
    let site = Site::new(&authority, &secure.url(), backend.port);
    the_check_of_the_configuration_finds_a_wrong_key(&site);

    let nginx = Nginx::start(&site);
    let scene = Scene { server: &secure.server, backend: &backend, site: &site, nginx: &nginx };
    scene.the_workers_lock_although_they_cannot_read_the_key();
    scene.a_wait_ends_at_its_timeout_or_when_the_client_leaves();
    scene.the_lock_stays_while_the_backend_works_for_a_client_that_has_left();
    scene.a_quitting_worker_serves_its_waiting_request();
    scene.a_loss_ends_the_request();
    scene.traffic_goes_on_through_reloads_and_a_killed_worker();
    assert_eq!(backend.counts().overlaps, 0);

    // nginx raises an alert for a crash, and for a connection that a worker has left open.
    let log = nginx.quit();
    let is_grave =
        |line: &&str| ["[alert]", "[crit]", "[emerg]"].iter().any(|it| line.contains(it));
    let grave: Vec<_> = log.lines().filter(is_grave).collect();
    assert!(grave.len() == 1 && grave[0].contains("exited on signal 9"), "{grave:?}");
}

fn the_check_of_the_configuration_finds_a_wrong_key(site: &Site) {
    let file = site.file("client.key");
    let key = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, key.replace("-----END", "")).unwrap();
    let ended = Running::start(site.command().arg("-t")).wait();
    assert!(ended.code() == 1 && ended.err.contains("the private key in"), "{ended:?}");
    std::fs::write(&file, key).unwrap();
}

struct Scene<'a> {
    server: &'a Server,
    backend: &'a Backend,
    site: &'a Site,
    nginx: &'a Nginx,
}

impl Scene<'_> {
    fn await_members(&self, count: u64) {
        self.nginx.await_that("the lock has its members", || self.server.members(LOCK) == count);
    }

    fn await_requests(&self, count: usize) {
        let goal = self.backend.counts().begun + count;
        self.nginx.await_that("the backend gets requests", || self.backend.counts().begun >= goal);
    }

    fn await_end_of(&self, workers: &[i32]) {
        self.nginx.await_that("the workers end", || !workers.iter().any(|pid| is_alive(*pid)));
    }

    fn the_workers_lock_although_they_cannot_read_the_key(&self) {
        self.nginx.await_that("both workers serve", || {
            assert_eq!(self.site.send(PATH).status(), Some(200));
            self.backend.counts().workers.len() == 2
        });
        let key = self.site.file("client.key").metadata().unwrap();
        assert_eq!((key.uid(), key.mode() & 0o777), (0, 0o600));
        for worker in self.nginx.workers() {
            let status = std::fs::read_to_string(format!("/proc/{worker}/status")).unwrap();
            let users = status.lines().find(|line| line.starts_with("Uid:")).unwrap();
            assert!(users.split_whitespace().all(|user| user != "0"), "{users}");
        }
        assert_eq!(self.site.send("/redirected").status(), Some(200));
    }

    fn a_wait_ends_at_its_timeout_or_when_the_client_leaves(&self) {
        let rival = lone_lock(&self.server.url(), LOCK);
        rival.acquire(Wait::For(LONG)).unwrap();
        let begun = self.backend.counts().begun;
        let request = self.site.send(PATH);
        self.await_members(2);
        drop(request);
        self.await_members(1);
        assert_eq!(self.site.send("/hasty").status(), Some(503));
        rival.release().unwrap();
        assert_eq!(self.site.send(PATH).status(), Some(200));
        assert_eq!(self.backend.counts().begun, begun + 1);
    }

    fn the_lock_stays_while_the_backend_works_for_a_client_that_has_left(&self) {
        let request = self.site.send(SLOW_PATH);
        let work = self.backend.slow_work();
        drop(request);
        let rival = lone_lock(&self.server.url(), LOCK);
        assert_eq!(rival.acquire(Wait::For(30 * WORK)).unwrap_err().status(), Status::Timeout);
        work.answer();
        rival.acquire(Wait::For(LONG)).unwrap();
    }

    fn a_quitting_worker_serves_its_waiting_request(&self) {
        let rival = lone_lock(&self.server.url(), LOCK);
        rival.acquire(Wait::For(LONG)).unwrap();
        let request = self.site.send(PATH);
        self.await_members(2);
        let old = self.nginx.reload();
        self.nginx.await_that("the idle worker ends", || !old.iter().all(|pid| is_alive(*pid)));
        assert_eq!(census(&self.server.url(), LOCK), (1, 1));
        rival.release().unwrap();
        assert_eq!(request.status(), Some(200));
        self.await_end_of(&old);
    }

    fn a_loss_ends_the_request(&self) {
        let request = self.site.send(SLOW_PATH);
        let work = self.backend.slow_work();
        self.await_members(1);
        work.stop_after(|| assert!(self.server.kill_client(&self.server.member(LOCK).unwrap())));
        assert_eq!(request.status(), None);
    }

    fn traffic_goes_on_through_reloads_and_a_killed_worker(&self) {
        let is_over = AtomicBool::new(false);
        let is_killed = AtomicBool::new(false);
        let (site, backend) = (self.site, self.backend);
        let patient_client = || {
            while !is_over.load(Ordering::SeqCst) {
                let status = site.send(PATH).status();
                let may_be_cut_off = is_killed.load(Ordering::SeqCst);
                assert!(status == Some(200) || status.is_none() && may_be_cut_off, "{status:?}");
            }
        };
        // It leaves before, during and after the backend's work. Then it waits for another request's
        // turn, because a fixed rate of TLS handshakes would overload a slow machine.
        let hasty_client = || {
            for turn in (0..16).cycle().take_while(|_| !is_over.load(Ordering::SeqCst)) {
                let request = site.send(PATH);
                std::thread::sleep(WORK * turn / 2);
                drop(request);
                let begun = backend.counts().begun;
                wait_until(LONG, || {
                    is_over.load(Ordering::SeqCst) || backend.counts().begun > begun
                });
            }
        };
        std::thread::scope(|scope| {
            let _end = SetAtEnd(&is_over);
            for _ in 0..3 {
                scope.spawn(patient_client);
                scope.spawn(hasty_client);
            }
            for _ in 0..3 {
                self.await_requests(30);
                self.await_end_of(&self.nginx.reload());
            }
            let _request = site.send(SLOW_PATH);
            let work = self.backend.slow_work();
            let holder = work.worker;
            is_killed.store(true, Ordering::SeqCst);
            work.stop_after(|| signal(holder, libc::SIGKILL));
            self.await_requests(30);
        });
    }
}
