//! No process of a job works beside the next holder, however the run ends.

use std::os::unix::fs::PermissionsExt;

use crate::orphans::child_of;
use crate::portalock;
use crate::process::{LONG, Running, await_end, await_pid};
use crate::pty::Pty;
use crate::signals::is_stopped;
use crate::support::network::Network;
use crate::support::proxy::{BOTH_WAYS, SILENCES};
use crate::support::{Server, is_alive, signal, stop, wait_until};
use crate::terminal::shell;

/// A worker that runs its first argument when it is asked to end. It starts no process meanwhile.
const WORKER: &str = "#!/bin/sh\ntrap \"$1\" TERM INT HUP\nmkfifo never; exec 3<>never\necho $$ >pid\n\
    while :; do read line <&3; done\n";
/// The kernel cuts this name inside a character.
const CUT_NAME: &str = "резервная-копия.sh";
/// The arguments of a worker that needs time to end, and of one that does not end.
const SLOW: &str = "'trap \"\" TERM INT HUP; sleep 0.2; echo done >>log; exit'";
const STUBBORN: &str = "'echo told >>log'";

/// The ways in which a worker is not the command itself.
fn jobs(worker: &str) -> [String; 5] {
    [
        format!("./worker {worker}; true"),
        format!("timeout 60 ./worker {worker}; true"),
        format!("./{CUT_NAME} {worker}; true"),
        format!("(./worker {worker} &); exec sleep 60"),
        format!("(setsid ./worker {worker} &); exec sleep 60"),
    ]
}

/// A server, and a folder for one job.
struct Scene<'a> {
    server: &'a Server,
    dir: tempfile::TempDir,
}

impl<'a> Scene<'a> {
    fn new(server: &'a Server) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for name in ["worker", CUT_NAME] {
            let path = dir.path().join(name);
            std::fs::write(&path, WORKER).unwrap();
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        Self { server, dir }
    }

    fn run(&self, options: &[&str], job: &str) -> Running {
        let mut program = portalock(self.server).arg("run").args(options).args(&["x", "-c", job]);
        program.command().current_dir(&self.dir);
        program.start()
    }

    /// The same in an interactive shell. Returns the terminal, and the process of portalock.
    fn type_in(&self, options: &str, job: &str) -> (Pty, i32) {
        std::fs::write(self.dir.path().join("job"), job).unwrap();
        let mut shell = shell(self.server);
        let dir = self.dir.path().display();
        shell.type_in(&format!("cd {dir}; $portalock run {options} x sh job; echo status $?.\n"));
        self.worker();
        let pid = child_of(shell.child.id().cast_signed()).unwrap();
        (shell, pid)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(name)).unwrap_or_default()
    }

    /// Waits until the worker works, and returns its process.
    fn worker(&self) -> i32 {
        await_pid(self.dir.path().join("pid"))
    }

    /// Calls `act` while another run waits. Returns the state in which that run finds the worker,
    /// or `gone`.
    fn next_finds(&self, act: impl FnOnce()) -> String {
        let look = format!(
            "read pid name state rest </proc/{}/stat; echo ${{state:-gone}}",
            self.worker()
        );
        let next = self.run(&[], &look);
        assert!(wait_until(LONG, || self.server.members("x") == 2));
        act();
        next.wait().out.trim().to_owned()
    }

    fn lose(&self) {
        assert!(self.server.kill_client(&self.server.member("x").unwrap()));
    }
}

#[test]
fn after_a_signal_the_whole_job_ends_before_the_release() {
    let server = Server::start();
    for number in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP] {
        for job in jobs(SLOW) {
            let scene = Scene::new(&server);
            let run = scene.run(&[], &job);
            assert_eq!(scene.next_finds(|| run.signal(number)), "gone", "{number}: {job}");
            assert_eq!(scene.read("log"), "done\n", "{number}: {job}");
            assert_eq!(run.wait().code(), 128 + number);
        }
    }
}

#[test]
fn on_a_terminal_the_whole_job_ends_before_the_release() {
    let server = Server::start();
    for by_key in [false, true] {
        for job in jobs(SLOW) {
            let scene = Scene::new(&server);
            let (mut shell, run) = scene.type_in("", &job);
            let end = || if by_key { shell.type_in("\x03") } else { signal(run, libc::SIGTERM) };
            assert_eq!(scene.next_finds(end), "gone", "{by_key}: {job}");
            assert_eq!(scene.read("log"), "done\n", "{by_key}: {job}");
        }
    }
}

#[test]
fn a_worker_that_outlasts_the_grace_is_told_once_and_killed_before_the_release() {
    let server = Server::start();
    let inner = format!("'{}' run inner ", env!("CARGO_BIN_EXE_portalock"));
    for prefix in ["", "setsid ", &inner] {
        let scene = Scene::new(&server);
        let run = scene.run(&["--grace=1"], &format!("{prefix}./worker {STUBBORN}; true"));
        assert_eq!(scene.next_finds(|| run.signal(libc::SIGTERM)), "gone", "{prefix}");
        assert_eq!(scene.read("log"), "told\n", "{prefix}");
    }
}

#[test]
fn the_job_ends_before_the_release_if_the_command_or_the_guard_is_killed() {
    let server = Server::start();
    for is_guard in [false, true] {
        let scene = Scene::new(&server);
        let run = scene.run(&[], &jobs(SLOW)[4]);
        let kill = || {
            let guard = child_of(run.pid()).unwrap();
            signal(if is_guard { guard } else { child_of(guard).unwrap() }, libc::SIGKILL);
        };
        assert_eq!(scene.next_finds(kill), "gone");
        assert_eq!(run.wait().code(), 128 + 9);
    }
}

#[test]
fn after_a_loss_the_whole_job_ends_before_portalock() {
    let server = Server::start();
    for (options, worker) in [
        ("--grace=0.1", STUBBORN),
        ("--on-lost=stop --grace=0.1", STUBBORN),
        ("--on-lost=term", SLOW),
    ] {
        for job in jobs(worker) {
            let scene = Scene::new(&server);
            let (mut shell, _) = scene.type_in(options, &job);
            scene.lose();
            shell.await_shown("status 75.");
            assert!(!exists(scene.worker()), "{options}: {job}");
        }
    }
}

fn exists(pid: i32) -> bool {
    std::fs::exists(format!("/proc/{pid}")).unwrap()
}

#[test]
fn the_whole_job_dies_with_the_group_of_portalock() {
    let server = Server::start();
    for job in jobs(STUBBORN) {
        let (plain, typed) = (Scene::new(&server), Scene::new(&server));
        let run = plain.run(&["-s"], &job);
        let (_shell, other) = typed.type_in("-s", &job);
        for (worker, group) in [(plain.worker(), run.pid()), (typed.worker(), other)] {
            let guard = child_of(group).unwrap();
            signal(-group, libc::SIGKILL);
            assert!(wait_until(LONG, || !exists(worker)), "{job}");
            await_end(guard);
        }
    }
}

#[test]
fn ctrl_z_stops_the_whole_job_before_the_next_one_starts() {
    let server = Server::start();
    let scene = Scene::new(&server);
    let (mut shell, run) = scene.type_in("--session-timeout=2 --grace=0.5", &jobs(STUBBORN)[1]);
    // Nobody wants the lock, so the job goes on, also after the deadline.
    shell.type_in("\x1a");
    assert!(wait_until(LONG, || is_stopped(scene.worker()) && is_stopped(run)));
    std::thread::sleep(std::time::Duration::from_millis(2_600));
    signal(-run, libc::SIGCONT);
    assert!(wait_until(LONG, || !is_stopped(scene.worker())));

    assert_eq!(scene.next_finds(|| signal(-run, libc::SIGTSTP)), "T");
    signal(-run, libc::SIGCONT);
    await_end(scene.worker());
    assert_eq!(scene.read("log"), "");
}

#[test]
fn the_job_of_a_stopped_portalock_stands_still_before_the_next_one_starts() {
    let server = Server::start();
    let scene = Scene::new(&server);
    let run = scene.run(&["--session-timeout=2", "--grace=2"], &jobs(STUBBORN)[4]);
    assert_eq!(scene.next_finds(|| signal(-run.pid(), libc::SIGSTOP)), "T");
    run.signal(libc::SIGCONT);
    assert_eq!(run.wait().code(), 75);
    assert!(!is_alive(scene.worker()));
    assert_eq!(scene.read("log"), "");
}

#[test]
fn a_stopped_portalock_leaves_no_background_process_stopped() {
    let server = Server::start();
    let scene = Scene::new(&server);
    let run = scene.run(
        &["--session-timeout=2", "--grace=0"],
        "./worker exit & until [ -e end ]; do sleep 0.05; done",
    );
    let worker = scene.worker();
    stop(run.pid());
    std::fs::write(scene.dir.path().join("end"), "").unwrap();
    // The stop outlasts the session timeout and the least grace of 100 ms. A run that resumes near
    // the end of its grace has no time for another health check, and reports a loss.
    std::thread::sleep(std::time::Duration::from_millis(2_200));
    assert!(wait_until(LONG, || is_stopped(worker)));
    run.signal(libc::SIGCONT);
    let (code, was_stopped) = (run.wait().code(), is_stopped(worker));
    signal(worker, libc::SIGKILL);
    assert_eq!((code, was_stopped), (0, false));
}

#[test]
fn a_job_that_is_cut_off_is_killed_before_the_next_one_starts() {
    let check = |directions, option, job: &str| {
        let server = Server::start();
        let network = Network::to(&server.tcp_url(), &[server.port()]);
        let scene = Scene::new(&server);
        let run =
            scene.run(&["--url", &network.url, "--session-timeout=2", "--grace=2", option], job);
        assert_eq!(
            scene.next_finds(|| network.silence(directions)),
            "gone",
            "{directions:?} {option}"
        );
        assert_eq!((run.wait().code(), scene.read("log").as_str()), (75, "told\n"));
    };
    std::thread::scope(|scope| {
        for directions in SILENCES {
            scope.spawn(move || check(directions, "--on-lost=kill", &jobs(STUBBORN)[4]));
        }
        scope.spawn(move || check(BOTH_WAYS, "--on-lost=stop", &jobs(STUBBORN)[4]));
        scope.spawn(move || {
            check(BOTH_WAYS, "--hold-for-job", &format!("setsid -f ./worker {STUBBORN}"))
        });
    });
}

/// portalock stands still over the deadline, and learns of the loss in the middle of the grace.
#[test]
fn the_time_of_the_kill_counts_from_the_deadline() {
    let server = Server::start();
    let network = Network::to(&server.tcp_url(), &[server.port()]);
    let scene = Scene::new(&server);
    let run =
        scene.run(&["--url", &network.url, "--session-timeout=2", "--grace=5"], &jobs(STUBBORN)[0]);
    let pause = || {
        stop(run.pid());
        network.silence(BOTH_WAYS);
        std::thread::sleep(std::time::Duration::from_millis(4_500));
        run.signal(libc::SIGCONT);
    };
    assert_eq!(scene.next_finds(pause), "gone");
    assert_eq!(run.wait().code(), 75);
}

#[test]
fn a_pause_of_the_server_or_of_portalock_does_not_end_the_job() {
    let server = Server::start();
    let scene = Scene::new(&server);
    let run = scene.run(&[], &jobs(SLOW)[0]);
    let pauses = || {
        for pid in [server.pid(), run.pid()] {
            stop(pid);
            std::thread::sleep(std::time::Duration::from_millis(2_500));
            signal(pid, libc::SIGCONT);
        }
        assert!(!is_stopped(scene.worker()));
        run.signal(libc::SIGTERM);
    };
    assert_eq!(scene.next_finds(pauses), "gone");
    assert_eq!(run.wait().code(), 128 + 15);
}
