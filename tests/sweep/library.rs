//! The program `tests/c/sweep.c` with a failing system call.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use portalock::{Status, Wait};

use crate::injector::{Fault, Injector, Record, Site, intercept, is_possible};
use crate::support::locks::lone_lock;
use crate::support::process::LONG;
use crate::support::program::Program;
use crate::support::{Server, wait_until};
use crate::{play_all, sweep};

fn program() -> Program {
    Program::compile("tests/c/sweep.c", &["-lportalock"])
}

fn pollers_of(pid: u32) -> usize {
    let files = std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
    let links = files.filter_map(|file| std::fs::read_link(file.path()).ok());
    links.filter(|link| link.as_os_str() == "anon_inode:[eventpoll]").count()
}

fn play(program: &Program, scene: &str, fault: Option<Fault>) -> Record {
    let server = Server::start();
    let rival = lone_lock(&server.url(), "x");
    rival.acquire(Wait::For(LONG)).unwrap();
    let mut command = program.command();
    command.args([scene, &server.tcp_url()]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = intercept(command.stderr(Stdio::piped())).spawn().unwrap();
    let injector = Injector::attach(child.id().cast_signed(), fault);
    let mut done = Vec::new();
    for order in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        match &*order {
            "await me" => assert!(wait_until(LONG, || server.members("x") == 2)),
            "release" => rival.release().unwrap(),
            "try" => assert_eq!(rival.try_acquire().unwrap_err().status(), Status::Locked),
            "kill" => server.run(&["CLIENT", "KILL", "TYPE", "pubsub"]),
            "count pollers" => assert!(wait_until(LONG, || pollers_of(child.id()) <= 1)),
            _ => panic!("unknown order: {order}"),
        }
        let _ = writeln!(child.stdin.as_mut().unwrap(), "done");
        done.push(order);
    }
    let ended = child.wait_with_output().unwrap();
    assert!(ended.status.success() && ended.stderr.is_empty(), "after {done:?}: {ended:?}");
    injector.finish()
}

#[test]
fn a_program_waits_holds_loses_and_campaigns() {
    let program = program();
    for scene in ["own", "shared"] {
        sweep(|fault| play(&program, scene, fault));
    }
}

#[test]
fn wake_ups_and_commands_outlast_many_failures() {
    if !is_possible() {
        return;
    }
    let program = program();
    let mut faults = Vec::new();
    for (call, object, last) in [("write", "pipe", 6), ("sendto", "unix", 1), ("sendto", "tcp", 6)]
    {
        let site = Site { process: "main", call, object };
        faults.extend((1..=last).map(|first| Fault::new(site, first..=first + 30)));
    }
    let planned = faults.len();
    assert!(play_all(faults, |fault| play(&program, "own", fault)) * 2 > planned);
}

#[test]
fn dead_keep_alive_threads_leave_no_descriptors() {
    if !is_possible() {
        return;
    }
    let site = Site { process: "main", call: "epoll_pwait", object: "any" };
    // A sandbox can refuse a call in this way.
    let fault = Fault { site, numbers: 1..=5, error: libc::ENOSYS };
    assert_eq!(play(&program(), "deaths", Some(fault)).failed, 5);
}
