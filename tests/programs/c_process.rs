//! Proves that locks survive and end correctly when processes fork or end in any way. The C
//! programs of tests/c run against a redis-server that each test starts.
//!
//! `PORTALOCK_SERVER` names another server program. tests/programs/c_api.rs lists the variables for
//! compiling.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use portalock::Wait;

use crate::support::locks::lone_lock;
use crate::support::process::succeed;
use crate::support::program::{Program, Recipe};
use crate::support::timing::at_most;
use crate::support::tls::{Authority, Secure};
use crate::support::{Server, is_alive, process_state, signal, skip, wait_until};

const LONG: Duration = Duration::from_secs(10);
/// How long a lock may stay held after the death of its holder.
const AT_ONCE: Duration = Duration::from_secs(2);

/// A process that this one cannot wait for. Dropping this value kills it.
struct Orphan(i32);

impl Drop for Orphan {
    fn drop(&mut self) {
        signal(self.0, libc::SIGKILL);
    }
}

impl Orphan {
    fn is_alive(&self) -> bool {
        is_alive(self.0)
    }

    /// Waits until a child of `tests/c/forks.c` has used the handles that it has inherited, or has
    /// started another program. Only then does it sleep.
    fn await_sleep(&self) {
        assert!(
            wait_until(LONG, || process_state(self.0) == Some('S')),
            "the child does not sleep"
        );
    }

    /// Kills the process, and waits until its descriptors are closed.
    fn kill(self) {
        let pid = self.0;
        drop(self);
        assert!(wait_until(LONG, || !is_alive(pid)), "the child does not end");
    }
}

/// The program `tests/c/forks.c` and its output.
struct Forker {
    process: Child,
    said: BufReader<ChildStdout>,
}

impl Forker {
    fn start(program: &Program, server: &Server, way: &str) -> Self {
        Self::of(program.start(&[&server.url(), way]))
    }

    fn over_tls(program: &Program, secure: &Secure, authority: &Authority, way: &str) -> Self {
        let mut command = program.command();
        command.args([&secure.url(), way]).env("CHECK_CA_FILE", authority.ca());
        Self::of(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }

    fn of(mut process: Child) -> Self {
        let said = BufReader::new(process.stdout.take().unwrap());
        Self { process, said }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.said.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    /// Lets the program fork, and returns the child.
    fn fork(&mut self) -> Orphan {
        writeln!(self.process.stdin.as_mut().unwrap(), "go").unwrap();
        self.child()
    }

    fn child(&mut self) -> Orphan {
        let line = self.line();
        let pid = line.strip_prefix("child ").unwrap_or_else(|| panic!("no child in {line:?}"));
        Orphan(pid.parse().unwrap())
    }

    fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for Forker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn forks() -> Program {
    Program::compile("tests/c/forks.c", &["-lportalock"])
}

fn has_members(server: &Server, members: u64) -> bool {
    wait_until(at_most(AT_ONCE), || server.members("forks") == members)
}

/// The connections of the program. Some have the name of the lock, and some have none.
fn connections(server: &Server) -> usize {
    server.clients().iter().filter(|line| !line.contains("cmd=client")).count()
}

#[test]
fn a_dead_parents_locks_are_free_while_the_child_lives() {
    let program = forks();
    for way in ["held", "thread", "exec"] {
        let server = Server::start();
        let mut parent = Forker::start(&program, &server, way);
        assert_eq!(parent.line(), "ready");
        let child = parent.fork();
        child.await_sleep();
        assert_eq!(server.members("forks"), 1, "{way}");
        parent.kill();
        assert!(has_members(&server, 0), "{way}: still held");
        assert!(
            wait_until(at_most(AT_ONCE), || connections(&server) == 0),
            "{way}: still connected"
        );
        assert!(child.is_alive(), "{way}");
    }
}

#[test]
fn a_dead_parents_waits_and_idle_connections_end() {
    let program = forks();
    for (way, members) in [("idle", 0), ("waiting", 1)] {
        let server = Server::start();
        let holder = lone_lock(&server.url(), "forks");
        holder.acquire(Wait::Default).unwrap();
        let mut parent = Forker::start(&program, &server, way);
        assert_eq!(parent.line(), "ready");
        assert!(wait_until(LONG, || server.members("forks") == 1 + members), "{way}");
        let child = parent.fork();
        parent.kill();
        assert!(has_members(&server, 1), "{way}");
        assert!(
            wait_until(at_most(AT_ONCE), || connections(&server) == 1),
            "{way}: still connected"
        );
        assert!(child.is_alive() && holder.is_held(), "{way}");
    }
}

#[test]
fn the_parent_keeps_its_locks_when_the_child_dies() {
    let program = forks();
    for way in ["held", "thread", "exec", "waiting"] {
        let server = Server::start();
        let holder = lone_lock(&server.url(), "forks");
        if way == "waiting" {
            holder.acquire(Wait::Default).unwrap();
        }
        let mut parent = Forker::start(&program, &server, way);
        assert_eq!(parent.line(), "ready");
        if way == "waiting" {
            server.await_waiters("forks", 1);
        }
        parent.fork().kill();
        if way == "waiting" {
            holder.release().unwrap();
            assert!(has_members(&server, 1));
        }
        let refused =
            lone_lock(&server.url(), "forks").acquire(Wait::For(Duration::from_millis(300)));
        assert!(refused.is_err(), "{way}: the lock is lost");
        assert_eq!(server.members("forks"), 1, "{way}");
    }
}

#[test]
fn a_fork_of_a_busy_process_causes_no_deadlock() {
    let server = Server::start();
    let program = forks();
    program.run(&server, &[&server.url(), "many"]);
}

fn fork_beside_the_first_call(moment: &str) {
    let server = Server::start();
    let program = Program::compile("tests/c/first_call_fork.c", &["-lportalock", "-ldl"]);
    program.run(&server, &[&server.url(), moment]);
}

#[test]
fn a_child_can_use_locks_if_it_is_forked_while_the_fork_handlers_are_registered() {
    fork_beside_the_first_call("before");
    fork_beside_the_first_call("after");
}

#[test]
fn a_child_learns_of_a_loss_if_its_fork_began_before_the_fork_handlers_were_registered() {
    let glibc = succeed("glibc's version", Command::new("getconf").arg("GNU_LIBC_VERSION"), LONG);
    if glibc.as_str() < "glibc 2.36" {
        return skip("before glibc 2.36, pthread_atfork waits for the end of a fork");
    }
    fork_beside_the_first_call("around");
}

#[test]
fn the_callback_thread_has_its_name_and_a_stack_of_the_promised_or_configured_size() {
    let source = "tests/c/thread_stack.c";
    let plain = Recipe { compiler: "cc", standard: "c11", flags: &[], libraries: &["-lportalock"] };
    let describe = |recipe: &Recipe, configured: &str| {
        let program = Program::compile_by(recipe, &[source]);
        succeed(source, program.command().env("RUST_MIN_STACK", configured), 6 * LONG)
    };
    assert_eq!(describe(&plain, ""), "portalock-call 2048");
    assert_eq!(describe(&plain, "5242000"), "portalock-call 5120");
    // glibc would accept a stack of 2 MB for these variables, and leave the thread almost nothing.
    let almost_full = Recipe { flags: &["-DTHREAD_LOCAL_KB=2036"], ..plain };
    assert_eq!(describe(&almost_full, ""), "portalock-call 4032");
    // The variables of a library that is loaded after libc show only when glibc refuses the stack.
    let host = Program::compile_by(&plain, &[source]);
    let late = host.compile_plugin(&Recipe { flags: &["-DTHREAD_LOCAL_KB=3000"], ..plain }, source);
    let libraries = &["-lportalock", "-Wl,--no-as-needed", "-lc", late.to_str().unwrap()];
    assert_eq!(describe(&Recipe { libraries, ..plain }, ""), "portalock-call 4096");
}

#[test]
fn a_daemon_can_create_its_own_client() {
    let server = Server::start();
    let program = forks();
    let mut parent = Forker::start(&program, &server, "daemon");
    let daemon = parent.child();
    assert!(daemon.is_alive());
    assert_eq!(server.members("forks"), 1);
}

#[test]
fn workers_of_a_prefork_server_exclude_each_other() {
    let server = Server::start();
    let program = Program::compile("tests/c/prefork.c", &["-lportalock"]);
    let counter = server.dir().join("counter");
    program.run(&server, &[&server.url(), counter.to_str().unwrap()]);
}

#[test]
fn a_child_does_not_inherit_locks() {
    let server = Server::start();
    Program::compile("tests/c/fork.c", &["-lportalock"]).run(&server, &[&server.url()]);
}

/// Parent and child have the TLS session in memory, but only the parent may use its socket.
#[test]
fn forks_work_the_same_with_tls() {
    needs!(Tls);
    let authority = Authority::new();
    let program = Program::compile("tests/c/fork.c", &["-lportalock"]);
    let secure = Secure::start(&authority, "no");
    let mut command = program.command();
    let status = command.arg(secure.url()).env("CHECK_CA_FILE", authority.ca()).status().unwrap();
    assert!(status.success(), "{status}");

    let program = forks();
    for way in ["held", "thread", "exec"] {
        let secure = Secure::start(&authority, "no");
        let mut parent = Forker::over_tls(&program, &secure, &authority, way);
        assert_eq!(parent.line(), "ready");
        let child = parent.fork();
        child.await_sleep();
        assert_eq!(secure.server.members("forks"), 1, "{way}");
        parent.kill();
        assert!(has_members(&secure.server, 0), "{way}: still held");
        assert!(wait_until(at_most(AT_ONCE), || connections(&secure.server) == 0), "{way}");
        assert!(child.is_alive(), "{way}");
    }
    let mut parent = Forker::over_tls(&program, &secure, &authority, "held");
    assert_eq!(parent.line(), "ready");
    parent.fork().kill();
    let refused =
        lone_lock(&secure.server.url(), "forks").acquire(Wait::For(Duration::from_millis(300)));
    assert!(refused.is_err(), "the parent has lost its lock");
    assert_eq!(secure.server.members("forks"), 1);
}

#[test]
fn a_c_program_can_use_tls() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = authority.certify("client", |_| {});
    let stranger = Authority::new();
    let files = [authority.ca(), certificate, key, stranger.ca()];
    let program = Program::compile("tests/c/tls.c", &["-lportalock"]);
    let status = program.command().arg(secure.url()).args(files).status().unwrap();
    assert!(status.success(), "{status}");
}

#[test]
fn the_lock_is_free_however_its_process_ends() {
    let server = Server::start();
    let program = Program::compile("tests/c/leave.c", &["-lportalock"]);
    for (way, signal) in [
        ("return", None),
        ("exit", None),
        ("_exit", None),
        ("pthread_exit", None),
        ("abort", Some(6)),
        ("waiting", None),
        ("callback", None),
        ("atexit", None),
        ("thread", None),
        ("killed", Some(15)),
    ] {
        let mut child = program.start(&[&server.url(), way]);
        let mut said = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut said).unwrap();
        assert_eq!((said.trim(), server.members("leaving")), ("held", 1), "{way}");
        writeln!(child.stdin.take().unwrap(), "go").unwrap();
        // pthread_exit ends only the main thread. The keep-alive thread keeps the process and the
        // lock alive.
        if way == "pthread_exit" {
            let is_zombie = || process_state(child.id() as i32) == Some('Z');
            assert!(wait_until(LONG, is_zombie), "the main thread does not end");
            child.kill().unwrap();
            child.wait().unwrap();
        } else {
            let over =
                wait_until(at_most(Duration::from_secs(5)), || child.try_wait().unwrap().is_some());
            assert!(over, "{way} hangs");
            let status = child.wait().unwrap();
            let as_wanted = match signal {
                None => status.success(),
                Some(_) => status.signal() == signal,
            };
            assert!(as_wanted, "{way}: {status}");
        }
        let free = wait_until(at_most(Duration::from_secs(1)), || server.members("leaving") == 0);
        assert!(free, "still held after {way}");
    }
}

#[test]
fn a_closed_connection_raises_no_sigpipe() {
    let server = Server::start();
    let program = Program::compile("tests/c/leave.c", &["-lportalock"]);
    let mut process = program.start(&[&server.url(), "sigpipe"]);
    let mut said = String::new();
    BufReader::new(process.stdout.take().unwrap()).read_line(&mut said).unwrap();
    writeln!(process.stdin.as_mut().unwrap(), "go").unwrap();
    let mut killed = 0;
    let over = wait_until(LONG, || {
        for kind in ["pubsub", "normal"] {
            killed += server.run::<u64>(&["CLIENT", "KILL", "TYPE", kind]);
        }
        if killed > 30 {
            process.stdin = None;
        }
        process.try_wait().unwrap().is_some()
    });
    assert!(over && killed > 30, "{killed} killed");
    let status = process.wait().unwrap();
    assert!(status.success(), "{status}");
}

#[test]
fn static_cpp_objects_can_outlive_main() {
    let server = Server::start();
    let program = Program::compile("tests/cpp/statics.cpp", &["-lportalock"]);
    let mut process = program.start(&[&server.url()]);
    assert!(wait_until(LONG, || process.try_wait().unwrap().is_some()), "the program hangs");
    assert!(process.wait().unwrap().success());
    assert!(wait_until(at_most(AT_ONCE), || server.members("leaving") == 0));
}

#[test]
fn the_log_of_the_process_has_an_event_queue() {
    Program::compile("tests/c/log_events.c", &["-lportalock"]).run(&Server::start(), &[]);
}
