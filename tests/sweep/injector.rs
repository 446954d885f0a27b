//! Makes chosen system calls of a program fail, through seccomp's notifications. A preloaded
//! library would miss the calls that rustix makes without libc, and strace counts for each thread.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::{fmt, io};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use crate::calls::{CALLS, object_of};
use crate::support::skip;

/// The descriptor at which the program keeps its end of the notifications for the test.
const LISTENER: i32 = 200;

/// Calls that are counted together. One count for all calls would vary too much between plays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site {
    /// "main", or "fork" for a child that runs the same program.
    pub process: &'static str,
    pub call: &'static str,
    pub object: &'static str,
}

pub struct Fault {
    pub site: Site,
    /// Which calls of the site fail. The first has the number 1.
    pub numbers: RangeInclusive<usize>,
    pub error: i32,
}

impl Fault {
    pub fn new(site: Site, numbers: RangeInclusive<usize>) -> Self {
        let (.., error) = CALLS.iter().find(|(_, name, _)| *name == site.call).unwrap();
        Self { site, numbers, error: *error }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Site { process, call, object } = self.site;
        write!(f, "{process} {call} {object} {:?}", self.numbers)
    }
}

/// The calls of one play.
#[derive(Default)]
pub struct Record {
    pub counts: BTreeMap<Site, usize>,
    pub failed: usize,
}

/// Whether the system allows what the injector needs. Otherwise the test counts as skipped.
pub fn is_possible() -> bool {
    let outcome = intercept(&mut Command::new("true")).spawn().and_then(|mut child| {
        let listener = listener_of(child.id().cast_signed());
        child.kill()?;
        child.wait().and(listener)
    });
    outcome
        .inspect_err(|error| skip(&format!("system calls cannot be intercepted: {error}")))
        .is_ok()
}

/// Makes the program and its descendants wait for an [`Injector`] in each of the `CALLS`.
pub fn intercept(command: &mut Command) -> &mut Command {
    use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W};
    let step = |code: u32, k, jf| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut filter = vec![step(BPF_LD | BPF_W | BPF_ABS, 0, 0)];
    for (number, ..) in CALLS {
        filter.push(step(BPF_JMP | BPF_JEQ, *number as u32, 1));
        filter.push(step(BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0));
    }
    filter.push(step(BPF_RET, libc::SECCOMP_RET_ALLOW, 0));
    // SAFETY: plain system calls between fork and exec. The filter outlives them.
    unsafe {
        command.env_remove("LD_LIBRARY_PATH").pre_exec(move || {
            let program =
                libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
            let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
            let listener =
                libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &program);
            if listener < 0 {
                return Err(io::Error::last_os_error());
            }
            libc::dup2(listener as i32, LISTENER);
            Ok(())
        })
    }
}

fn listener_of(pid: i32) -> io::Result<OwnedFd> {
    let process = pidfd_open(Pid::from_raw(pid).unwrap(), PidfdFlags::empty())?;
    Ok(pidfd_getfd(process, LISTENER, PidfdGetfdFlags::empty())?)
}

/// Answers the calls of an [intercepted](intercept) program. If it is dropped, it goes on until the
/// program's processes have ended.
pub struct Injector {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<Record>,
}

impl Injector {
    pub fn attach(pid: i32, fault: Option<Fault>) -> Self {
        let mut supervisor = Supervisor {
            listener: listener_of(pid).unwrap(),
            program: std::fs::read_link(format!("/proc/{pid}/exe")).unwrap(),
            pid,
            fault,
            record: Record::default(),
        };
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = is_over.clone();
        let thread = std::thread::spawn(move || {
            while !ends.load(Ordering::Relaxed) && supervisor.serve() {}
            supervisor.record
        });
        Self { is_over, thread }
    }

    pub fn finish(self) -> Record {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

struct Supervisor {
    listener: OwnedFd,
    program: PathBuf,
    pid: i32,
    fault: Option<Fault>,
    record: Record,
}

impl Supervisor {
    /// Answers one call, if it comes soon. Returns whether any process is left.
    fn serve(&mut self) -> bool {
        let mut entry = [PollFd::new(&self.listener, PollFlags::IN)];
        let _ = poll(&mut entry, Some(&Timespec { tv_sec: 1, tv_nsec: 0 }));
        let ready = entry[0].revents();
        if ready.contains(PollFlags::IN) {
            self.answer();
        }
        !ready.contains(PollFlags::HUP)
    }

    /// A signal can withdraw a call at any moment. It then comes again, so it is not counted.
    fn answer(&mut self) {
        let listener = self.listener.as_raw_fd();
        // SAFETY: the structure has only numbers.
        let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the request takes this structure.
        if unsafe { libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut call) } != 0 {
            return;
        }
        let site = self.site_of(&call);
        let error = site.and_then(|site| self.error_at(site));
        let flags = if error.is_some() { 0 } else { libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32 };
        let answer =
            libc::seccomp_notif_resp { id: call.id, val: 0, error: -error.unwrap_or(0), flags };
        // SAFETY: the request takes this structure.
        let is_answered =
            unsafe { libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &answer) } == 0;
        if is_answered && let Some(site) = site {
            *self.record.counts.entry(site).or_default() += 1;
            self.record.failed += usize::from(error.is_some());
        }
    }

    fn error_at(&self, site: Site) -> Option<i32> {
        let number = self.record.counts.get(&site).unwrap_or(&0) + 1;
        let fault = self.fault.as_ref()?;
        (fault.site == site && fault.numbers.contains(&number)).then_some(fault.error)
    }

    /// `None` for a call that is never made to fail, such as one of the job.
    fn site_of(&self, call: &libc::seccomp_notif) -> Option<Site> {
        let thread = call.pid;
        if std::fs::read_link(format!("/proc/{thread}/exe")).ok()? != self.program {
            return None;
        }
        let is_main = Path::new(&format!("/proc/{}/task/{thread}", self.pid)).exists();
        let (_, name, _) = CALLS.iter().find(|(number, ..)| *number as i32 == call.data.nr)?;
        let object = object_of(thread, name, call.data.args)?;
        Some(Site { process: if is_main { "main" } else { "fork" }, call: name, object })
    }
}
