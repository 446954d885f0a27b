//! How a run finds the processes of its job.

use crate::orphans::child_of;
use crate::portalock;
use crate::process::{LONG, Program, Running, await_pid};
use crate::support::{Server, is_alive, signal, skip, wait_until};

/// A job whose first and last thread each start a worker in a new session. Its argument is the
/// number of threads between them.
const THREADS: &str = "
import _thread, subprocess, sys, time
def worker(name):
    return ['setsid', 'sh', '-c', f'echo $$ >{name}; exec sleep 120']
first = subprocess.Popen(worker('first'))
_thread.stack_size(256 * 1024)
for _ in range(int(sys.argv[1])):
    _thread.start_new_thread(time.sleep, (120,))
_thread.start_new_thread(subprocess.run, (worker('last'),))
time.sleep(120)
";

/// The working directory of a job.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn start(&self, mut program: Program) -> Running {
        program.command().current_dir(&self.0);
        program.start()
    }

    /// Starts `portalock run` below strace, which writes the file `calls`.
    fn trace(&self, server: &Server, arguments: &[&str]) -> Running {
        let strace = Program::new("strace").args(&["-f", "-o", "calls", "-e", "trace=%file,kill"]);
        let run = [env!("CARGO_BIN_EXE_portalock"), "run", "--url", &server.url()];
        self.start(strace.args(&run).args(arguments))
    }

    fn calls(&self) -> String {
        std::fs::read_to_string(self.0.path().join("calls")).unwrap_or_default()
    }

    /// Waits until a worker has written its id into this file.
    fn worker(&self, name: &str) -> i32 {
        await_pid(self.0.path().join(name))
    }

    /// The place in the trace at which a process gets a signal.
    fn place_of(&self, signal: &str, pid: i32) -> Option<usize> {
        self.calls().find(&format!("kill({pid}, {signal}"))
    }
}

/// On a host with thousands of processes, reading them all would outlast the job's grace.
#[test]
fn a_job_is_stopped_and_ended_without_reading_other_processes() {
    if !std::fs::exists("/proc/thread-self/children").unwrap() {
        return skip("the kernel keeps no lists of children");
    }
    let server = Server::start();
    let job = "setsid sh -c 'echo $$ >pid; exec sleep 120'; true";
    for (number, name) in
        [(libc::SIGTERM, "SIGTERM"), (libc::SIGKILL, "SIGKILL"), (libc::SIGSTOP, "SIGSTOP")]
    {
        let folder = Folder::new();
        let strace = folder.trace(&server, &["--session-timeout=4", "--grace=1", "x", "-c", job]);
        let worker = folder.worker("pid");
        let run = child_of(strace.pid()).unwrap();

        signal(run, number);
        let is_sent = wait_until(LONG, || folder.place_of(name, worker).is_some());
        if number == libc::SIGSTOP {
            signal(run, libc::SIGKILL);
        }
        strace.wait();
        assert!(is_sent, "{name}");
        let calls = folder.calls();
        assert!(calls.contains(&format!("/proc/{worker}/")), "{name}");
        assert!(!calls.contains(&format!("/proc/{}/", server.pid())), "{name}");
    }
}

#[test]
fn the_children_of_different_threads_get_a_signal_in_the_order_of_their_ids() {
    let server = Server::start();
    let folder = Folder::new();
    let strace = folder.trace(&server, &["x", "python3", "-c", THREADS, "0"]);
    let mut workers = [folder.worker("first"), folder.worker("last")];
    workers.sort_unstable();
    signal(child_of(strace.pid()).unwrap(), libc::SIGTERM);
    strace.wait();
    assert!(workers.map(|worker| folder.place_of("SIGTERM", worker).unwrap()).is_sorted());
}

#[test]
fn a_job_with_more_threads_than_a_search_follows_gets_the_signal() {
    let server = Server::start();
    let folder = Folder::new();
    // With this option no SIGKILL follows, so the run ends only if the workers get SIGTERM.
    let run = portalock(&server).args(&["run", "--on-lost=term", "x"]);
    let run = folder.start(run.args(&["python3", "-c", THREADS, "1100"]));
    let workers = [folder.worker("first"), folder.worker("last")];
    run.signal(libc::SIGTERM);
    assert_eq!(run.wait().code(), 128 + libc::SIGTERM);
    assert_eq!(workers.map(is_alive), [false, false]);
}
