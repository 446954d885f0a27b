//! What daemons in C and C++ need: a release for event loops, examples that can be copied, hidden
//! symbols, and sanitizers.

use std::process::Command;
use std::time::Duration;

use crate::support::process::Running;
use crate::support::program::{Program, Recipe, root};
use crate::support::{Server, is_alive, wait_until};

fn compile(source: &str) -> Program {
    Program::compile(source, &["-lportalock"])
}

#[test]
fn every_kind_of_lock_is_released_without_the_server() {
    let (program, server) = (compile("tests/cpp/nowait.cpp"), Server::start());
    let mut talk = program.talk(&[&server.url()]);
    // The first stall is for the releases. Then each of the three kinds is verified in a stall.
    for _ in 0..4 {
        talk.expect("stop");
        server.stop();
        talk.done();
        talk.expect("continue");
        server.cont();
        talk.done();
    }
    talk.expect("kill subscribers");
    server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    talk.done();
    talk.ends();
}

#[test]
fn errors_are_equal_across_libraries_with_hidden_symbols() {
    for compiler in ["g++", "clang++"] {
        let build = |flags: &[&str], libraries: &[&str]| {
            let flags =
                &[&["-O0", "-fvisibility=hidden", "-fvisibility-inlines-hidden"], flags].concat();
            Program::compile_by(
                &Recipe { compiler, standard: "c++17", flags, libraries },
                &["tests/cpp/hidden.cpp"],
            )
        };
        let inner = build(&["-DINNER", "-fPIC"], &["-shared", "-lportalock"]);
        let program = build(&[], &[inner.path().to_str().unwrap(), "-lportalock"]);
        assert!(program.command().status().unwrap().success(), "{compiler}");
    }
}

#[test]
fn examples_with_a_loop_end_at_a_wrong_password() {
    let server = Server::start();
    let url = format!("redis://nobody:wrong@127.0.0.1:{}", server.port());
    for source in ["examples/c/poll_loop.c", "examples/cpp/poll_loop.cpp", "examples/c/shutdown.c"]
    {
        let program = compile(source);
        let ended = Running::start(program.command().args([&url, "job"])).wait();
        assert!(ended.code() == 1 && ended.err.contains("password"), "{source}: {ended:?}");
    }
}

#[test]
fn sigterm_ends_a_wait_and_lets_a_job_finish() {
    let (program, server) = (compile("examples/c/shutdown.c"), Server::start());
    let start = || Running::start(program.command().args([&server.url(), "job"]));
    let client = portalock::Client::new(&server.url(), portalock::ClientOptions::new()).unwrap();
    let lock = client.lock("job", portalock::LockOptions::new()).unwrap();
    lock.acquire(portalock::Wait::Default).unwrap();
    let waiting = start();
    assert!(wait_until(Duration::from_secs(20), || server.members("job") == 2));
    waiting.signal(libc::SIGTERM);
    let ended = waiting.wait();
    assert_eq!((ended.code(), &*ended.out), (0, ""));

    lock.release_nowait().unwrap();
    let working = start();
    working.await_out("begins");
    working.signal(libc::SIGTERM);
    let ended = working.wait();
    assert!(ended.code() == 0 && ended.out.ends_with("the job is done\n"), "{ended:?}");
}

#[test]
fn the_worker_of_a_leader_takes_signals_and_ends_with_its_term() {
    let (program, server) = (compile("examples/c/leader.c"), Server::start());
    let leader = Running::start(program.command().args([&server.url(), "throne", "1", "600000"]));
    let worker = |term: usize| -> i32 {
        assert!(wait_until(Duration::from_secs(20), || leader.err().matches('\n').count() > term));
        leader.err().lines().nth(term).unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    };
    let first = worker(0);
    let status = std::fs::read_to_string(format!("/proc/{first}/status")).unwrap();
    assert!(status.contains("SigBlk:\t0000000000000000"), "{status}");
    assert!(server.kill_client(&server.member("throne").unwrap()));
    leader.await_out("lost it");
    assert!(!is_alive(first));

    let second = worker(1);
    leader.signal(libc::SIGKILL);
    assert!(wait_until(Duration::from_secs(20), || !is_alive(second)));
}

#[test]
fn the_stack_that_the_header_asks_for_is_enough() {
    let server = Server::start();
    let kilobytes = if cfg!(debug_assertions) { "256" } else { "32" };
    compile("tests/c/small_stack.c").run(&server, &[&server.url(), kilobytes]);
}

fn suppressions(tool: &str) -> String {
    format!("suppressions={}/packaging/suppressions/portalock-{tool}.supp", root().display())
}

#[test]
fn the_thread_sanitizer_of_a_program_reports_only_its_own_races() {
    let recipe = Recipe {
        compiler: "gcc",
        standard: "c11",
        flags: &["-fsanitize=thread"],
        libraries: &["-lportalock"],
    };
    let (program, server) = (Program::compile_by(&recipe, &["tests/c/watched.c"]), Server::start());
    let run = |fault: &str| {
        // The sanitizer does not start with the random addresses of new kernels.
        let mut command = Command::new("setarch");
        command.arg("-R").arg(program.path()).args([&server.url(), fault]);
        Running::start(command.env("TSAN_OPTIONS", suppressions("tsan"))).wait()
    };
    let correct = run("none");
    assert_eq!(correct.code(), 0, "{}", correct.err);
    let racy = run("race");
    assert!(racy.err.contains("data race") && racy.err.contains("on_grant"), "{racy:?}");
}

#[test]
fn valgrind_reports_only_the_leaks_of_the_program() {
    let (program, server) = (compile("tests/c/watched.c"), Server::start());
    let run = |fault: &str| {
        let mut command = Command::new("valgrind");
        command.args(["-q", "--leak-check=full", "--error-exitcode=99", "--fair-sched=yes"]);
        command.arg(format!("--{}", suppressions("valgrind"))).arg(program.path());
        let mut running = Running::start(command.args([&server.url(), fault]));
        assert!(running.ends_within(Duration::from_secs(120)));
        running.wait()
    };
    let correct = run("none");
    assert_eq!(correct.code(), 0, "{}", correct.err);
    let leaky = run("leak");
    assert!(leaky.code() == 99 && leaky.err.contains("definitely lost"), "{leaky:?}");
}
