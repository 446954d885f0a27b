//! Orphans: processes whose parent has ended. As process 1 of a container, or as a subreaper,
//! portalock becomes their parent, and has to collect their exit status.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Instant;

use crate::portalock;
use crate::process::{LONG, Program, await_end};
use crate::support::timing::at_most;
use crate::support::{Server, signal, skip, wait_until};

/// Leaves thirty orphans behind, which end at once.
const LEAVE: &str =
    "for n in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15; do (true & true &); done; echo left";

/// A run that becomes the parent of its command's orphans.
fn subreaper(server: &Server) -> Program {
    let mut program = portalock(server);
    // SAFETY: a plain system call between fork and exec. The setting survives the exec.
    unsafe {
        program.command().pre_exec(|| {
            libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1);
            Ok(())
        });
    }
    program
}

/// The same as process 1 of its own namespace, if the system permits one.
fn process_1(server: &Server) -> Option<Program> {
    let words = ["--pid", "--fork", "--kill-child"];
    let works = Command::new("unshare").args(words).arg("true").status();
    if !works.is_ok_and(|status| status.success()) {
        skip("a pid namespace needs root and unshare(1)");
        return None;
    }
    let mut program = Program::new("unshare").args(&words).arg(env!("CARGO_BIN_EXE_portalock"));
    program.env("PORTALOCK_URL", &server.url());
    Some(program)
}

/// The state and the parent of every process.
fn processes() -> Vec<(i32, char, i32)> {
    let pids = std::fs::read_dir("/proc").unwrap().flatten();
    let stat = |pid: i32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let mut rest = stat.rsplit_once(") ")?.1.split(' ');
        Some((pid, rest.next()?.chars().next()?, rest.next()?.parse().ok()?))
    };
    pids.filter_map(|entry| stat(entry.file_name().to_str()?.parse().ok()?)).collect()
}

/// The child of this process, if it has one.
pub fn child_of(parent: i32) -> Option<i32> {
    processes().iter().find(|(.., its_parent)| *its_parent == parent).map(|(pid, ..)| *pid)
}

/// The number of zombies below this process.
fn zombies(root: i32) -> usize {
    let all = processes();
    let (mut found, mut family) = (0, vec![root]);
    while let Some(parent) = family.pop() {
        for (pid, state, _) in all.iter().filter(|(_, _, its_parent)| *its_parent == parent) {
            found += usize::from(*state == 'Z');
            family.push(*pid);
        }
    }
    found
}

/// Counts only below the run: the test process has children of its own.
fn leaves_no_zombies(program: Program) {
    // The command runs while this file exists. After its end there would be no zombies to count.
    let gate = tempfile::NamedTempFile::new().unwrap();
    let path = gate.path().display();
    let script = format!("{LEAVE}; while [ -e '{path}' ]; do sleep 0.1; done; {LEAVE}; exit 7");
    let running = program.args(&["run", "x", "-c", &script]).start();
    running.await_out("left");
    let limit = at_most(std::time::Duration::from_millis(1_500));
    let gone = wait_until(limit, || zombies(running.pid()) == 0);
    assert!(gone, "{} zombies", zombies(running.pid()));
    drop(gate);
    assert_eq!(running.wait().code(), 7);
}

#[test]
fn orphans_of_the_command_do_not_stay_zombies() {
    let server = Server::start();
    leaves_no_zombies(subreaper(&server));
    if let Some(program) = process_1(&server) {
        leaves_no_zombies(program);
    }
}

/// These are children of the shell that became portalock by exec.
#[test]
fn children_that_end_during_the_wait_do_not_stay_zombies() {
    let server = Server::start();
    let holder = portalock(&server).args(&["run", "x", "-c", "echo in; sleep 60"]).start();
    holder.await_out("in");
    let mut shell = Program::new("/bin/sh");
    shell.env("PORTALOCK_URL", &server.url());
    let script = "sleep 60 & echo $!; sleep 60 & echo $!; exec \"$0\" run -w 20 x true";
    let waiter = shell.args(&["-c", script, env!("CARGO_BIN_EXE_portalock")]).start();
    assert!(wait_until(LONG, || server.members("x") == 2));
    let children: Vec<i32> = waiter.out().lines().map(|pid| pid.parse().unwrap()).collect();
    assert_eq!(children.len(), 2);
    for child in children {
        signal(child, libc::SIGKILL);
        await_end(child);
    }
    assert!(wait_until(LONG, || zombies(waiter.pid()) == 0));
    drop(holder);
    assert_eq!(waiter.wait().code(), 0);
}

#[test]
fn the_commands_exit_status_is_kept_among_many_orphans() {
    let server = Server::start();
    for _ in 0..20 {
        let script = format!("{LEAVE}; exit 7");
        let ended = subreaper(&server).args(&["run", "x", "-c", &script]).run();
        assert_eq!(ended.code(), 7);
    }
}

/// The zombies are in the process group whose end portalock awaits after a loss.
#[test]
fn zombies_do_not_delay_the_end_after_a_loss() {
    let server = Server::start();
    let script = format!("trap 'exit 3' TERM; {LEAVE}; while :; do sleep 0.01; done");
    let running = subreaper(&server).args(&["run", "--grace=60", "x", "-c", &script]).start();
    running.await_out("left");
    let begun = Instant::now();
    assert!(server.kill_client(&server.member("x").unwrap()));
    assert_eq!(running.wait().code(), 75);
    assert!(begun.elapsed() < LONG / 2, "{:?}", begun.elapsed());
}
