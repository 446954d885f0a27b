//! How a run finds the processes of its job.

use crate::orphans::child_of;
use crate::portalock;
use crate::process::{LONG, Program};
use crate::support::{Server, is_alive, signal, skip, wait_until};

/// Waits until the job has written a worker's id into the file `pid`.
fn worker_in(dir: &tempfile::TempDir) -> i32 {
    let read = || std::fs::read_to_string(dir.path().join("pid")).unwrap_or_default();
    assert!(wait_until(LONG, || read().ends_with('\n')), "the worker does not start");
    read().trim().parse().unwrap()
}

/// On a host with thousands of processes, reading them all would outlast the job's grace.
#[test]
fn a_job_is_stopped_and_ended_without_reading_other_processes() {
    if !std::fs::exists("/proc/thread-self/children").unwrap() {
        return skip("the kernel keeps no lists of children");
    }
    let server = Server::start();
    for (for_run, for_worker) in
        [(libc::SIGTERM, "SIGTERM"), (libc::SIGKILL, "SIGKILL"), (libc::SIGSTOP, "SIGSTOP")]
    {
        let dir = tempfile::tempdir().unwrap();
        let mut strace = Program::new("strace")
            .args(&["-f", "-o", "calls", "-e", "trace=%file,kill", env!("CARGO_BIN_EXE_portalock")])
            .args(&["run", "--url", &server.url(), "--session-timeout=2", "--grace=1", "x", "-c"])
            .arg("setsid sh -c 'echo $$ >pid; exec sleep 60'; true");
        strace.command().current_dir(&dir);
        let strace = strace.start();
        let worker = worker_in(&dir);
        let run = child_of(strace.pid()).unwrap();

        signal(run, for_run);
        let calls = || std::fs::read_to_string(dir.path().join("calls")).unwrap();
        let is_sent =
            wait_until(LONG, || calls().contains(&format!("kill({worker}, {for_worker}")));
        if for_run == libc::SIGSTOP {
            signal(run, libc::SIGKILL);
        }
        strace.wait();
        assert!(is_sent, "{for_worker}");
        assert!(calls().contains(&format!("/proc/{worker}/")), "{for_worker}");
        assert!(!calls().contains(&format!("/proc/{}/", server.pid())), "{for_worker}");
    }
}

/// The second job has more threads than a search follows.
#[test]
fn a_process_that_the_last_of_many_threads_has_started_gets_the_signal() {
    const JOB: &str = "
import _thread, subprocess, sys, time
_thread.stack_size(256 * 1024)
for _ in range(int(sys.argv[1])):
    _thread.start_new_thread(time.sleep, (120,))
worker = ['setsid', 'sh', '-c', 'echo $$ >pid; exec sleep 120']
_thread.start_new_thread(subprocess.run, (worker,))
time.sleep(120)
";
    let server = Server::start();
    for threads in ["3", "1100"] {
        let dir = tempfile::tempdir().unwrap();
        // With this option no SIGKILL follows, so the run ends only if the worker gets SIGTERM.
        let mut run =
            portalock(&server).args(&["run", "--on-lost=term", "x", "python3", "-c", JOB, threads]);
        run.command().current_dir(&dir);
        let run = run.start();
        let worker = worker_in(&dir);
        run.signal(libc::SIGTERM);
        assert_eq!(run.wait().code(), 128 + libc::SIGTERM, "{threads}");
        assert!(!is_alive(worker), "{threads}");
    }
}
