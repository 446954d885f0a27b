//! A real etcd of one member, and its own lock command.
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, OnceLock};

use super::Member;
use crate::process::{die_with_parent, signal};
use crate::work::now;

pub const ETCD: &str = "etcd with a lease of 5 s";
/// etcd takes whole seconds. This is the next above the default session timeout plus grace.
const LEASE_SECONDS: &str = "5";

/// Returns the server when it is ready, or `None` if it has ended.
pub fn launch(port: u16, dir: &Path) -> Option<Child> {
    launch_with(&[], port, dir)
}

/// Does the same for a server that does not wait for its disk.
pub fn launch_without_fsync(port: u16, dir: &Path) -> Option<Child> {
    launch_with(&["--unsafe-no-fsync"], port, dir)
}

fn launch_with(options: &[&str], port: u16, dir: &Path) -> Option<Child> {
    // No peer ever comes, so a socket in the folder saves a second port.
    let (clients, peers) = (format!("http://127.0.0.1:{port}"), "unix://localhost:0");
    let mut command = Command::new("etcd");
    command
        .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
        .args(["--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers])
        .args(["--initial-cluster", &format!("default={peers}")])
        .args(options)
        .current_dir(dir)
        .stderr(Stdio::piped());
    die_with_parent(&mut command);
    let mut child = command.spawn().expect("cannot run etcd");
    let mut log = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    if log.any(|line| line.contains("ready to serve client requests")) {
        // etcd would end if nobody read its log.
        std::thread::spawn(|| log.count());
        return Some(child);
    }
    child.wait().unwrap();
    None
}

/// `etcdctl lock`. It prints its key when it has the lock, and ends when it learns of a loss.
pub struct Etcdctl {
    child: Child,
    times: Arc<[OnceLock<u64>; 2]>,
}

impl Etcdctl {
    pub fn join(url: &str) -> Self {
        let mut command = Command::new("etcdctl");
        command
            .args(["--endpoints", url.trim_start_matches("redis://"), "--dial-timeout", "60s"])
            .args(["lock", "job", "--ttl", LEASE_SECONDS])
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        die_with_parent(&mut command);
        let mut child = command.spawn().expect("cannot run etcdctl");
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let times = Arc::<[OnceLock<u64>; 2]>::default();
        let own = times.clone();
        std::thread::spawn(move || {
            let [granted, told] = &*own;
            for _line in lines {
                granted.get_or_init(now);
            }
            told.get_or_init(now);
        });
        Self { child, times }
    }
}

impl Member for Etcdctl {
    fn times(&mut self) -> [Option<u64>; 2] {
        self.times.each_ref().map(|time| time.get().copied())
    }

    fn signal(&self, number: i32) {
        signal(&self.child, number);
    }
}

impl Drop for Etcdctl {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
