//! Processes that /proc hides, as it does with `hidepid` or systemd's `ProtectProc=invisible`.

use crate::process::{LONG, Program, Running, await_end};
use crate::signals::is_stopped;
use crate::support::{Server, skip, wait_until};

/// Runs its arguments without the privileges that would let root see all processes. Kernels that
/// know the word `invisible` apply the option only to the new mount.
const WITH_HIDEPID: &str = "mount -t proc -o hidepid=invisible,gid=65534 proc /proc && \
    exec setpriv --bounding-set=-sys_ptrace --inh-caps=-sys_ptrace \"$@\"";

/// Makes itself not dumpable, so that /proc hides it, and starts a visible worker in a new session.
/// Prints both process ids. With `STOP_RUN` in its environment, a hidden child then sends SIGTERM
/// to the program's parent.
const HIDDEN: &str = "
import ctypes, os, signal, subprocess, time
PR_SET_DUMPABLE = 4
ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, 0, 0, 0, 0)
worker = subprocess.Popen(['sleep', '120'], start_new_session=True)
print(os.getpid(), worker.pid, flush=True)
parent = os.getppid()
if 'STOP_RUN' in os.environ and os.fork() == 0:
    os.kill(parent, signal.SIGTERM)
time.sleep(120)
";

struct Job {
    run: Running,
    hidden: i32,
    worker: i32,
}

/// Starts `portalock run` with these words, followed by the hidden program. Reports a skip and
/// returns `None` if /proc cannot be mounted.
fn start(server: &Server, words: &[&str]) -> Option<Job> {
    let with_hidepid =
        || Program::new("env").args(&["unshare", "-m", "sh", "-c", WITH_HIDEPID, "-"]);
    let trial = with_hidepid().arg("true").run();
    if trial.code() != 0 {
        skip(&format!("cannot mount /proc with hidepid: {}", trial.err));
        return None;
    }
    let run =
        with_hidepid().args(&[env!("CARGO_BIN_EXE_portalock"), "run", "--url", &server.url()]);
    let run = run.args(words).args(&["python3", "-c", HIDDEN]).start();
    run.await_out("\n");
    let ids = Vec::from_iter(run.out().split_whitespace().map(|id| id.parse().unwrap()));
    Some(Job { run, hidden: ids[0], worker: ids[1] })
}

#[test]
fn sigterm_reaches_a_hidden_command() {
    let server = Server::start();
    let words = ["--hold-for-job", "--signal-command-only", "x"];
    let Some(job) = start(&server, &words) else { return };
    job.run.signal(libc::SIGTERM);
    assert_eq!(job.run.wait().code(), 128 + libc::SIGTERM);
}

#[test]
fn a_hidden_daemon_and_its_worker_end_with_the_run() {
    let server = Server::start();
    for number in [libc::SIGTERM, libc::SIGKILL] {
        let words = ["--hold-for-job", "x", "setsid", "-f"];
        let Some(job) = start(&server, &words) else { return };
        job.run.signal(number);
        await_end(job.hidden);
        await_end(job.worker);
    }
}

#[test]
fn a_hidden_command_and_its_worker_are_suspended_and_resumed_with_the_run() {
    let server = Server::start();
    let words = ["--session-timeout=4", "--grace=1", "x"];
    let Some(job) = start(&server, &words) else { return };
    job.run.signal(libc::SIGSTOP);
    assert!(wait_until(LONG, || is_stopped(job.hidden) && is_stopped(job.worker)));
    job.run.signal(libc::SIGCONT);
    assert!(wait_until(LONG, || !is_stopped(job.hidden) && !is_stopped(job.worker)));
    job.run.signal(libc::SIGTERM);
    assert_eq!(job.run.wait().code(), 128 + libc::SIGTERM);
}

#[test]
fn the_signal_of_a_hidden_child_of_a_hidden_command_reaches_the_run() {
    let server = Server::start();
    let Some(job) = start(&server, &["x", "env", "STOP_RUN=1"]) else { return };
    assert_eq!(job.run.wait().code(), 128 + libc::SIGTERM);
}
