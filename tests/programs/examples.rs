//! Proves that the examples in C, C++ and Rust work, and work together. They run against a
//! redis-server that each test starts.
//!
//! `PORTALOCK_SERVER` names another server program. tests/programs/c_api.rs lists the variables for
//! compiling.

use std::io::BufReader;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::Once;
use std::time::Duration;

use portalock::{Client, ClientOptions, LockOptions, Wait};

use crate::support::artifacts;
use crate::support::network::Network;
use crate::support::program::{Program, await_line, remove_test_variables, root};
use crate::support::proxy::BOTH_WAYS;
use crate::support::timing::at_most;
use crate::support::{Server, die_with_parent, signal, wait_until};

/// A compiled example.
enum Example {
    Compiled(Program),
    Rust(PathBuf),
}

impl Example {
    fn compile(source: &str) -> Self {
        Self::Compiled(Program::compile(source, &["-lportalock"]))
    }

    /// An example in Rust, from the folder of this test program. Cargo builds examples only on
    /// request.
    fn rust(name: &str) -> Self {
        static BUILT: Once = Once::new();
        let profile = artifacts::profile();
        BUILT.call_once(|| {
            let mut cargo = Command::new(env!("CARGO"));
            cargo.args(["build", "--quiet", "--locked", "--offline", "--examples"]);
            // With other features it would build everything again.
            if cfg!(feature = "simulation") {
                cargo.arg("--features=command,simulation");
            }
            if cfg!(feature = "mutants") {
                cargo.arg("--features=mutants");
            }
            let folder = profile.file_name().unwrap().to_str().unwrap();
            cargo.args(["--profile", if folder == "debug" { "dev" } else { folder }]);
            remove_test_variables(&mut cargo);
            cargo.arg("--target-dir").arg(profile.parent().unwrap()).current_dir(root());
            assert!(cargo.status().unwrap().success());
        });
        Self::Rust(profile.join("examples").join(name))
    }

    fn in_all_languages(name: &str) -> [Self; 3] {
        let source = |language: &str| format!("examples/{language}/{name}.{language}");
        [Self::compile(&source("c")), Self::compile(&source("cpp")), Self::rust(name)]
    }

    fn start(&self, args: &[&str]) -> Child {
        let mut command = match self {
            Self::Compiled(program) => program.command(),
            Self::Rust(path) => Command::new(path),
        };
        die_with_parent(&mut command);
        command.args(args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }
}

fn said(outcome: &Output) -> String {
    let errors = String::from_utf8_lossy(&outcome.stderr);
    assert!(outcome.status.success(), "{}: {errors}", outcome.status);
    String::from_utf8_lossy(&outcome.stdout).into_owned()
}

fn output_of(child: &mut Child) -> BufReader<ChildStdout> {
    BufReader::new(child.stdout.take().unwrap())
}

fn end_connection_of(server: &Server, lock: &str) {
    assert!(server.kill_client(&server.member(lock).unwrap()));
}

#[test]
fn guarded_jobs_in_all_languages_take_turns() {
    let server = Server::start();
    let url = server.url();
    let jobs = Example::in_all_languages("guarded_job");
    let mut first = jobs[0].start(&[&url, "job", "1500", "the first"]);
    let mut lines = output_of(&mut first);
    await_line(&mut lines, "holds");
    let later = [&jobs[1], &jobs[2]].map(|job| job.start(&[&url, "job", "10"]));
    for outcome in later.map(|child| child.wait_with_output().unwrap()) {
        let said = said(&outcome);
        let order =
            ["waits", "sees the first hold it", "holds", "done"].map(|word| said.find(word));
        assert!(order.is_sorted() && order[0].is_some(), "{said}");
    }
    await_line(&mut lines, "done");
    assert!(first.wait().unwrap().success());
}

#[test]
fn guarded_jobs_in_all_languages_stop_after_a_loss() {
    let server = Server::start();
    for job in Example::in_all_languages("guarded_job") {
        let mut child = job.start(&[&server.url(), "job", "60000"]);
        let mut lines = output_of(&mut child);
        await_line(&mut lines, "holds");
        end_connection_of(&server, "job");
        await_line(&mut lines, "LOST");
        assert_eq!(child.wait().unwrap().code(), Some(3));
    }
}

#[test]
fn leaders_in_all_languages_take_turns() {
    let server = Server::start();
    let url = server.url();
    let programs = Example::in_all_languages("leader");
    let leaders = programs.each_ref().map(|one| one.start(&[&url, "throne", "3", "20"]));
    let pids = leaders.each_ref().map(Child::id);
    let outcomes = leaders.map(|leader| said(&leader.wait_with_output().unwrap()));
    for (said, pid) in outcomes.iter().zip(pids) {
        let round = format!("leader {pid} leads\nleader {pid} steps down\n");
        assert_eq!(*said, round.repeat(3));
    }
}

#[test]
fn leaders_in_all_languages_report_a_loss_and_lead_again() {
    let server = Server::start();
    for leader in Example::in_all_languages("leader") {
        let mut child = leader.start(&[&server.url(), "throne", "1", "1500"]);
        let mut lines = output_of(&mut child);
        await_line(&mut lines, "leads");
        end_connection_of(&server, "throne");
        let line = await_line(&mut lines, "lost it: ").pop().unwrap();
        assert!(!line.ends_with("lost it: "), "{line}");
        await_line(&mut lines, "leads");
        await_line(&mut lines, "steps down");
        assert!(child.wait().unwrap().success());
    }
}

/// Starts a leader with these arguments, and silences its network. It has to stop before a waiter
/// gets the lock.
pub fn assert_a_cut_off_leader_stops_first(start: impl FnOnce(&[&str]) -> Child) {
    let server = Server::start();
    let network = Network::to(&format!("redis://127.0.0.1:{}", server.port()), &[server.port()]);
    let mut leader = start(&[&network.url, "throne", "1", "60000"]);
    let mut lines = output_of(&mut leader);
    await_line(&mut lines, "leads");
    network.silence(BOTH_WAYS);
    let client = Client::new(&server.tcp_url(), ClientOptions::new()).unwrap();
    let next = client.lock("throne", LockOptions::new()).unwrap();
    next.acquire(Wait::For(Duration::from_secs(30))).unwrap();
    // So only what it has said until the grant counts.
    leader.kill().unwrap();
    leader.wait().unwrap();
    await_line(&mut lines, "lost it: ");
}

#[test]
fn a_cut_off_leader_and_the_next_never_hold_together() {
    let leaders = Example::in_all_languages("leader");
    std::thread::scope(|scope| {
        for leader in &leaders {
            scope.spawn(|| assert_a_cut_off_leader_stops_first(|args| leader.start(args)));
        }
    });
}

#[test]
fn one_process_refills_the_cache_and_the_others_read_it() {
    let server = Server::start();
    let url = server.url();
    let file = server.dir().join("cache");
    let args = [&url, "cache", file.to_str().unwrap()];
    let crowd = Example::in_all_languages("cache_refill");
    for _ in 0..2 {
        let _ = std::fs::remove_file(&file);
        let readers: Vec<_> = (0..9).map(|i| crowd[i % 3].start(&args)).collect();
        let outcomes = readers.into_iter().map(|child| child.wait_with_output().unwrap());
        let lines: Vec<_> = outcomes.map(|outcome| said(&outcome)).collect();
        let value = std::fs::read_to_string(&file).unwrap();
        let refills = format!("{} refills\n", value.trim());
        assert_eq!(lines.iter().filter(|line| **line == refills).count(), 1, "{lines:?}");
        let reads = format!(" reads {value}");
        assert_eq!(lines.iter().filter(|line| line.ends_with(&reads)).count(), 8, "{lines:?}");
    }
}

#[test]
fn event_loops_in_all_languages_take_over_from_each_other() {
    let server = Server::start();
    let url = server.url();
    let loops = [
        Example::compile("examples/c/poll_loop.c"),
        Example::compile("examples/cpp/poll_loop.cpp"),
        Example::rust("event_loop"),
    ];
    let mut before: Option<Child> = None;
    for one in &loops {
        let mut child = one.start(&[&url, "shard", "10"]);
        let mut lines = output_of(&mut child);
        if let Some(mut before) = before.take() {
            let both = || (0..10).all(|i| server.members(&format!("shard-{i}")) == 2);
            assert!(wait_until(Duration::from_secs(10), both));
            before.kill().unwrap();
            before.wait().unwrap();
        }
        await_line(&mut lines, "owns 10 of 10 shards");
        end_connection_of(&server, "shard-3");
        await_line(&mut lines, "is lost: ");
        await_line(&mut lines, "owns 10 of 10 shards");
        // The pipe has to stay open, although nobody reads on.
        std::mem::forget(lines);
        before = Some(child);
    }
    before.unwrap().kill().unwrap();
}

#[test]
fn the_cpp_poll_loop_ends_on_sigterm() {
    let server = Server::start();
    let poll_loop = Example::compile("examples/cpp/poll_loop.cpp");
    let mut child = poll_loop.start(&[&server.url(), "shard", "3"]);
    await_line(&mut output_of(&mut child), "owns 3 of 3 shards");
    signal(child.id() as i32, libc::SIGTERM);
    assert!(child.wait().unwrap().success());
    assert!(wait_until(at_most(Duration::from_secs(5)), || server.members("shard-0") == 0));
}
