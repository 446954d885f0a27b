//! Finds all processes below a process in /proc. On other systems than Linux it finds none.
//!
//! With the mount option `hidepid`, which systemd's `ProtectProc` sets, /proc hides processes of
//! other users, and those that are setuid, have file capabilities, or are not dumpable. A hidden
//! process is still running, and can often be signalled.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::children::descendants;
use super::proc_files;

/// How often to check the state of processes when no signal and no report of the guard would
/// announce a change.
pub const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The process name of a guard. It does not contain "portalock", so that the guard survives
/// `pkill -KILL portalock`, and ends the job.
const GUARD: &[u8] = b"job-guard";

/// Gives this process the name of a guard.
pub fn name_as_guard() {
    let _ = portalock::retry_at_once(|| std::fs::write("/proc/self/comm", GUARD));
}

/// What /proc says of a process at one moment. Zombies are included, because a running process
/// whose first thread has ended looks like one.
///
/// A hidden process counts as running, and as ignoring no signal.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    pub pid: Pid,
    pub session: Option<Pid>,
    pub is_stopped: bool,
    /// Whether the process is a zombie without further threads.
    pub has_exited: bool,
    parent: Option<Pid>,
    group: Option<Pid>,
    /// The start time, which tells this process from a later one with the same id. `None` if
    /// the process is hidden.
    start: Option<u64>,
    /// One bit for each signal that the process ignores.
    ignored: u64,
    is_guard: bool,
}

impl Process {
    /// Returns `None` if there is no such process, or if /proc is not usable.
    pub fn find(pid: Pid) -> Option<Self> {
        is_usable().then(|| Self::read(pid).or_else(|| Self::hidden(pid, None)))?
    }

    /// Describes a process without /proc. Returns `None` if there is no such process.
    fn hidden(pid: Pid, parent: Option<Pid>) -> Option<Self> {
        let raw = pid.as_raw_nonzero().get();
        // SAFETY: plain system calls. rustix's wrappers do not allow for the result 0, which stands
        // for a group or a session that was created in another pid namespace.
        let [group, session] = unsafe { [libc::getpgid(raw), libc::getsid(raw)] };
        (group >= 0 && session >= 0).then(|| Self {
            pid,
            session: Pid::from_raw(session),
            is_stopped: false,
            has_exited: false,
            parent,
            group: Pid::from_raw(group),
            start: None,
            ignored: 0,
            is_guard: false,
        })
    }

    fn read(pid: Pid) -> Option<Self> {
        Self::parse(pid, &proc_files::read(format!("/proc/{pid}/stat"))?)
    }

    fn parse(pid: Pid, stat: &[u8]) -> Option<Self> {
        // The name may contain any bytes: brackets, spaces, and half of a character.
        let (head, rest) = stat.split_at(stat.iter().rposition(|byte| *byte == b')')?);
        let name = head.splitn(2, |byte| *byte == b'(').nth(1)?;
        let fields: Vec<_> = str::from_utf8(rest).ok()?.split(' ').skip(1).collect();
        let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
        let pid_at = |at| Pid::from_raw(number(at)?.try_into().ok()?);
        Some(Self {
            pid,
            is_stopped: matches!(*fields.first()?, "T" | "t"),
            has_exited: *fields.first()? == "Z" && number(17)? <= 1,
            parent: pid_at(1),
            group: pid_at(2),
            session: pid_at(3),
            start: Some(number(19)?),
            ignored: number(30)?,
            is_guard: name == GUARD,
        })
    }

    pub fn is_hidden(&self) -> bool {
        self.start.is_none()
    }

    /// Whether both describe the same process. It may be hidden in only one of them, because `exec`
    /// can change that.
    fn is_same_as(&self, other: &Self) -> bool {
        self.pid == other.pid
            && (self.start == other.start || self.is_hidden() || other.is_hidden())
    }

    pub fn exists(&self) -> bool {
        Self::find(self.pid).is_some_and(|now| now.is_same_as(self))
    }

    /// Whether there is such a process group, and this process is in it.
    pub fn is_in(&self, group: Option<Pid>) -> bool {
        group.is_some() && self.group == group
    }

    pub fn is_child_of(&self, parent: Pid) -> bool {
        self.parent == Some(parent)
    }

    pub fn shares_group_with(&self, other: &Self) -> bool {
        self.group == other.group
    }

    pub fn ignores(&self, signal: Signal) -> bool {
        (self.ignored >> (signal.as_raw() - 1)) & 1 == 1
    }

    pub fn signal(&self, signal: Signal) {
        let _ = kill_process(self.pid, signal);
    }
}

/// The processes below one process.
#[derive(Clone, Debug)]
pub struct Tree {
    root: Pid,
    left_out: Vec<Process>,
}

impl Tree {
    pub fn below(root: Pid) -> Self {
        Self { root, left_out: Vec::new() }
    }

    /// Excludes the processes that are in the tree at this moment, and all their descendants, from
    /// later searches.
    pub fn leave_out_present(&mut self) {
        self.left_out = self.all();
    }

    /// All processes, parents before their children.
    pub fn all(&self) -> Vec<Process> {
        self.walk(|_| true)
    }

    /// All processes but the guard and the job of an inner `portalock run`. That run passes signals
    /// on by itself, so its job would get them twice.
    pub fn without_inner_runs(&self) -> Vec<Process> {
        self.walk(|one| !one.is_guard)
    }

    /// Stops all processes that run, and returns them.
    pub fn stop(&self) -> Vec<Process> {
        let (mut seen, mut stopped) = (HashSet::new(), Vec::new());
        // Repeat until no new process shows up, because a process can start another one before
        // SIGSTOP reaches it.
        loop {
            let before = stopped.len();
            let new = self
                .all()
                .into_iter()
                .filter(|one| !one.is_stopped && seen.insert((one.pid, one.start)));
            stopped.extend(new.filter(|one| kill_process(one.pid, Signal::STOP).is_ok()));
            if stopped.len() == before {
                return stopped;
            }
        }
    }

    fn walk(&self, is_wanted: impl Fn(&Process) -> bool) -> Vec<Process> {
        let mut children: HashMap<_, Vec<_>> = HashMap::new();
        for one in candidates(self.root) {
            if is_wanted(&one) && !self.left_out.iter().any(|other| other.is_same_as(&one)) {
                children.entry(one.parent).or_default().push(one);
            }
        }
        let (mut found, mut parents) = (Vec::new(), vec![self.root]);
        while let Some(parent) = parents.pop() {
            let mut below = children.remove(&Some(parent)).unwrap_or_default();
            // Siblings get their signals in the order of their ids, whichever thread has started
            // them. A job can depend on that: a reader that outlives its writer takes the input for
            // complete.
            below.sort_by_key(|one| one.pid.as_raw_nonzero());
            parents.extend(below.iter().map(|one| one.pid));
            found.extend(below);
        }
        found
    }
}

/// The processes that may be below `root`. Reading all processes is the last resort: on a large or
/// busy host that takes so long that the next holder can start before the job is stopped.
fn candidates(root: Pid) -> Vec<Process> {
    if !is_usable() {
        return Vec::new();
    }
    let Some(listed) = descendants(root) else {
        return every_id().filter_map(Process::read).collect();
    };
    let describe =
        |(&pid, &parent)| Process::read(pid).or_else(|| Process::hidden(pid, Some(parent)));
    let mut found: Vec<_> = listed.iter().filter_map(describe).collect();
    // The children of a hidden process are in no readable list, but the visible ones name it as
    // their parent.
    if found.iter().any(Process::is_hidden) {
        found.extend(every_id().filter(|id| !listed.contains_key(id)).filter_map(Process::read));
    }
    found
}

fn every_id() -> impl Iterator<Item = Pid> {
    let entries = proc_files::list("/proc").into_iter();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name()?.to_str()?.parse().ok()?))
}

/// Whether /proc belongs to this pid namespace. The ids in another namespace's /proc mean other
/// processes here, so signals would hit the wrong ones.
pub fn is_usable() -> bool {
    let own = std::process::id().to_string();
    !cfg!(like_macos)
        && proc_files::link("/proc/self").is_some_and(|link| link.to_str() == Some(&own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_does_not_disturb_the_parser() {
        let rest = b") T 4 5 6 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 777 0 0 0 0 0 0 0 0 0 0 2 0";
        for name in [&b"a"[..], b"a) S (b", b"\xd1\x80\xd0", b"a\nb", b""] {
            let one =
                Process::parse(Pid::INIT, &[b"1 (", name, rest].concat()).expect("no process");
            assert_eq!([one.parent, one.group, one.session], [4, 5, 6].map(Pid::from_raw));
            assert_eq!((one.start, one.is_stopped), (Some(777), true));
            assert!(one.ignores(Signal::INT) && !one.ignores(Signal::HUP));
        }
        assert!(Process::parse(Pid::INIT, b"").is_none());
    }
}
