//! Proves that the C interface does what its header says. The C programs of tests/c and examples/c
//! are compiled with the system's compiler, linked with the shared library, and run against a
//! redis-server that each test starts.
//!
//! * `PORTALOCK_SERVER`: another server program.
//! * `PORTALOCK_CC`, `PORTALOCK_CXX`, `PORTALOCK_CFLAGS`, `PORTALOCK_LDFLAGS`: other compilers and
//!   further flags.
//! * `PORTALOCK_VALGRIND`: runs the programs with valgrind.
//! * `PORTALOCK_SCHEDULES_SECONDS`, `PORTALOCK_SCHEDULES_SEED`: see tests/c/schedules.c.

use std::io::BufReader;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use crate::support::nowhere::closed_port;
use crate::support::program::{Program, await_line, library};
use crate::support::timing::at_most;
use crate::support::{Server, signal, wait_until};

fn run_program(source: &str) {
    let server = Server::start();
    Program::compile(source, &["-lportalock"]).run(&server, &[&server.url()]);
}

#[test]
fn wrong_arguments_are_refused() {
    run_program("tests/c/arguments.c");
}

#[test]
fn a_lock_is_created_acquired_released_and_freed() {
    run_program("tests/c/lifecycle.c");
}

#[test]
fn calls_in_random_order_cause_no_crash_or_hang() {
    run_program("tests/c/schedules.c");
}

#[test]
fn a_cancellation_ends_only_the_queries_of_its_handle() {
    run_program("tests/c/cancel.c");
}

#[test]
fn an_event_loop_can_wait_for_locks() {
    run_program("tests/c/events.c");
}

#[test]
fn abandoning_never_waits_for_the_server() {
    run_program("tests/c/abandon.c");
}

/// Without a handler the library logs nothing. With one it logs nothing above the chosen level.
#[test]
fn the_log_is_empty_without_trouble() {
    let server = Server::start();
    let program = Program::compile("tests/c/logging.c", &["-lportalock"]);
    program.run(&server, &[&server.url()]);
    let outcome = program.command().args([&server.url(), "quiet"]).output().unwrap();
    assert!(outcome.status.success(), "{outcome:?}");
    assert!(outcome.stdout.is_empty() && outcome.stderr.is_empty(), "{outcome:?}");
}

#[test]
fn threads_can_share_a_lock_object() {
    run_program("tests/c/threads.c");
}

#[test]
fn old_answers_prove_nothing_after_a_suspend() {
    let server = Server::start();
    let program = Program::compile("tests/c/suspended.c", &["-lportalock"]);
    program.run(&server, &[&server.url(), &server.pid().to_string()]);
}

#[test]
fn closed_standard_streams_do_not_lead_to_the_server() {
    run_program("tests/c/daemon.c");
}

#[test]
fn a_hold_tells_its_time_limit_from_an_eviction() {
    run_program("tests/c/time_limit.c");
}

#[test]
fn memory_locks_need_no_server() {
    let program = Program::compile("tests/c/memory.c", &["-lportalock"]);
    let outcome = program.command().output().unwrap();
    // Errors that valgrind finds in the child do not change its exit status.
    assert!(outcome.status.success() && outcome.stderr.is_empty(), "{outcome:?}");
}

#[test]
fn the_library_can_be_loaded_and_unloaded() {
    let server = Server::start();
    let program = Program::compile("tests/c/unload.c", &["-ldl"]);
    program.run(&server, &[&server.url(), library().to_str().unwrap()]);
}

/// Runs a copy of the smallest example with this port. At the example's own port a server of the
/// user may run.
fn run_smallest_example(port: u16) -> Output {
    let source = include_str!("../../examples/c/hello.c");
    let (before, after) = source.split_once("127.0.0.1:6379").unwrap();
    let dir = tempfile::TempDir::new().unwrap();
    let copy = dir.path().join("hello.c");
    std::fs::write(&copy, format!("{before}127.0.0.1:{port}{after}")).unwrap();
    Program::compile(&path(&copy), &["-lportalock"]).command().output().unwrap()
}

#[test]
fn the_smallest_example_gets_its_lock() {
    let server = Server::start();
    let outcome = run_smallest_example(server.port());
    assert!(outcome.status.success(), "{outcome:?}");
    assert_eq!(String::from_utf8_lossy(&outcome.stdout), "I am the only one here.\n");
}

#[test]
fn the_smallest_example_prints_its_error() {
    let port = closed_port();
    let outcome = run_smallest_example(port);
    assert_eq!(outcome.status.code(), Some(1), "{outcome:?}");
    let said = String::from_utf8_lossy(&outcome.stderr);
    assert!(said.contains(&format!("127.0.0.1:{port}")), "{said}");
}

#[test]
fn guarded_jobs_wait_for_each_other() {
    let server = Server::start();
    let program = Program::compile("examples/c/guarded_job.c", &["-lportalock"]);
    let journal = server.dir().join("journal");
    // All queue behind this holder, however long they take to start.
    let holder = crate::support::locks::lone_lock(&server.url(), "job");
    holder.acquire(portalock::Wait::Forever).unwrap();
    let args = |label| [server.url(), "job".into(), "200".into(), label, path(&journal)];
    let mut arrived = 0;
    let start = |(label, sight): (&str, &str)| {
        let args = args(label.to_owned());
        let mut child = program.start(&args.each_ref().map(String::as_str));
        let mut said = BufReader::new(child.stdout.take().unwrap());
        // A job first makes a try, which the server would count as a waiter for a moment.
        await_line(&mut said, "waits");
        await_line(&mut said, sight);
        arrived += 1;
        server.await_waiters("job", arrived);
        (child, said)
    };
    let jobs = [("one", "sees"), ("two", "sees one"), ("three", "sees")].map(start);
    holder.release().unwrap();
    for (mut job, _said) in jobs {
        assert!(job.wait().unwrap().success());
    }
    let lines = std::fs::read_to_string(&journal).unwrap();
    let events: Vec<_> = lines.lines().map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(events, ["enter", "leave"].repeat(3));
}

#[test]
fn a_guarded_job_stops_when_its_lock_is_lost() {
    let server = Server::start();
    let program = Program::compile("examples/c/guarded_job.c", &["-lportalock"]);
    let mut job = program.start(&[&server.url(), "job", "60000"]);
    let mut said = BufReader::new(job.stdout.take().unwrap());
    await_line(&mut said, "holds");
    assert!(server.kill_client(&server.member("job").unwrap()));
    let over = wait_until(at_most(Duration::from_secs(5)), || job.try_wait().unwrap().is_some());
    assert!(over, "the job does not stop");
    let said = std::io::read_to_string(said).unwrap();
    assert_eq!(job.wait().unwrap().code(), Some(3), "{said}");
    assert!(said.contains("LOST"), "{said}");
}

#[test]
fn a_poll_loop_takes_over_a_hundred_locks() {
    let mut server = Server::start();
    let program = Program::compile("examples/c/poll_loop.c", &["-lportalock"]);
    let url = server.url();
    let start = || {
        let mut process = program.start(&[&url, "shard"]);
        let said = BufReader::new(process.stdout.take().unwrap());
        (process, said)
    };
    let (mut first, mut first_said) = start();
    await_line(&mut first_said, "owns 100 of 100 shards");
    let (mut second, mut second_said) = start();
    assert!(wait_until(Duration::from_secs(60), || server.members("shard-99") == 2));
    first.kill().unwrap();
    first.wait().unwrap();
    await_line(&mut second_said, "owns 100 of 100 shards");
    // Two threads: the program's own, and the keep-alive thread for all locks. The thread sanitizer
    // has one more.
    let threads = std::fs::read_dir(format!("/proc/{}/task", second.id())).unwrap().count();
    let flags = std::env::var("PORTALOCK_CFLAGS").unwrap_or_default();
    assert_eq!(threads, 2 + usize::from(flags.contains("-fsanitize=thread")));
    server.restart();
    let lines = await_line(&mut second_said, "owns 100 of 100 shards");
    let lost = lines.iter().filter(|line| line.contains("is lost: ")).count();
    assert_eq!(lost, 100, "{lines:?}");
    signal(second.id() as i32, libc::SIGTERM);
    await_line(&mut second_said, "has left");
    assert!(second.wait().unwrap().success());
    assert!(wait_until(at_most(Duration::from_secs(1)), || server.members("shard-0") == 0));
}

fn path(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}
