//! `portalock run` with a failing system call.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use portalock::Wait;

use crate::injector::{Fault, Injector, Record, Site, intercept, is_possible};
use crate::support::locks::lone_lock;
use crate::support::process::{LONG, Running};
use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::{Server, die_with_parent, is_alive, process_state, wait_until};
use crate::{play_all, sweep};

/// Prints the ids of its two processes. Both ignore SIGTERM, and one has left the process group.
const STUBBORN: &str = "trap '' TERM; setsid sleep 90 & echo $$ $!; exec sleep 90";

#[derive(Clone, Copy, PartialEq)]
enum Scene {
    /// The job ends by itself.
    Ends,
    /// The network goes silent, so portalock has to kill the job.
    CutOff,
    /// portalock is stopped, so the guard has to stop the job.
    Stalls,
}

fn start(url: &str, job: &str) -> Running {
    let mut command = Command::new(env!("CARGO_BIN_EXE_portalock"));
    command.args(["--url", url, "run", "--session-timeout=2", "--grace=4", "x", "sh", "-c", job]);
    // SAFETY: a plain system call between fork and exec.
    unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
    die_with_parent(command.stdin(Stdio::null()));
    Running::start(intercept(&mut command))
}

fn play(scene: Scene, fault: Option<Fault>) -> Record {
    // Only a lack of files, processes or sockets may keep the job from starting.
    let may_refuse = fault.as_ref().is_some_and(|fault| fault.site.object == "any");
    let server = Server::start();
    let network = Proxy::before(server.port());
    let mut run =
        start(&network.url(), if scene == Scene::Ends { "echo $$; exit 3" } else { STUBBORN });
    let injector = Injector::attach(run.pid(), fault);
    assert!(wait_until(LONG, || run.is_over() || !run.out().is_empty()), "no job: {}", run.err());
    let job: Vec<i32> = run.out().split_whitespace().map(|pid| pid.parse().unwrap()).collect();
    match scene {
        _ if job.is_empty() => {}
        Scene::Ends => {}
        Scene::CutOff => network.swallow(BOTH_WAYS),
        Scene::Stalls => run.signal(libc::SIGSTOP),
    }
    let rival = lone_lock(&server.url(), "x");
    rival.acquire(Wait::For(LONG)).expect("the run keeps the lock");
    let works = |pid: &i32| is_alive(*pid) && process_state(*pid) != Some('T');
    assert!(!job.iter().any(works), "the job works beside the rival: {}", run.err());
    if scene == Scene::Stalls && !job.is_empty() {
        run.signal(libc::SIGCONT);
    }

    let ended = run.wait();
    assert!(!ended.err.contains("panicked") && !job.iter().copied().any(is_alive), "{ended:?}");
    if job.is_empty() {
        assert!(may_refuse && ended.out.is_empty(), "{ended:?}");
        assert!(ended.code() != 0 && ended.err.starts_with("portalock: "), "{ended:?}");
    } else if scene == Scene::Ends {
        assert_eq!(ended.code(), 3, "{ended:?}");
    } else {
        assert!(ended.code() == 75 && ended.err.contains("is lost"), "{ended:?}");
    }
    injector.finish()
}

#[test]
fn a_run_returns_the_status_of_its_job() {
    sweep(|fault| play(Scene::Ends, fault));
}

#[test]
fn a_run_that_is_cut_off_kills_its_job_before_a_rival_holds() {
    sweep(|fault| play(Scene::CutOff, fault));
}

#[test]
fn the_guard_of_a_stalled_run_stops_the_job_before_a_rival_holds() {
    sweep(|fault| play(Scene::Stalls, fault));
}

#[test]
fn each_message_between_a_run_and_its_guard_outlasts_many_failures() {
    if !is_possible() {
        return;
    }
    let mut faults = Vec::new();
    for process in ["main", "fork"] {
        for call in ["sendto", "recvfrom"] {
            let site = Site { process, call, object: "unix" };
            faults.extend((1..=8).map(|first| Fault::new(site, first..=first + 50)));
        }
    }
    let planned = faults.len();
    assert!(play_all(faults, |fault| play(Scene::Ends, fault)) * 2 > planned);
}
