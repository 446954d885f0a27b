//! Sends signals to the processes of a job: the command, its process group, and the tree. Each gets
//! a signal once.

use rustix::process::{
    Pid, Signal, getpgid, kill_process, kill_process_group, test_kill_process_group,
};

use super::tree::{Process, Tree};

/// The processes of a job. Any of them may have ended, so a signal that fails is no error.
pub struct Processes {
    /// The command, until it has ended. After that, another process may have its number.
    pub command: Option<Pid>,
    /// The command's own process group, if it has one. Without /proc, this is the only way to reach
    /// the job's other processes.
    pub group: Option<Pid>,
    pub tree: Tree,
}

impl Processes {
    pub fn new(command: Pid, shares_group: bool, tree: Tree) -> Self {
        Self { command: Some(command), group: (!shares_group).then_some(command), tree }
    }

    /// Whether a process belongs to the job, or that cannot be ruled out. One such as /bin/kill has
    /// exited before it can be looked up, and a hidden one may be in no readable list of children.
    pub fn may_contain(&self, pid: Pid) -> bool {
        self.command == Some(pid)
            || self.tree.all().iter().any(|one| one.pid == pid)
            || Process::find(pid).is_none_or(|one| one.is_hidden())
    }

    /// Whether a process is left in the command's own group.
    pub fn has_group(&mut self) -> bool {
        // Forget the group once it is empty, because an unrelated group may get its number.
        self.group = self.group.filter(|group| test_kill_process_group(*group).is_ok());
        self.group.is_some()
    }

    /// Sends a signal to the command. If it has its own process group, the whole group gets the
    /// signal.
    pub fn signal_command(&self, signal: Signal) {
        if let Some(group) = self.group {
            let _ = kill_process_group(group, signal);
        }
        let is_outside =
            |pid: &Pid| self.group.is_none_or(|group| getpgid(Some(*pid)) != Ok(group));
        if let Some(command) = self.command.filter(is_outside) {
            let _ = kill_process(command, signal);
        }
    }

    /// Sends a signal to all processes.
    pub fn signal_all(&self, signal: Signal) {
        // List the processes before any gets the signal. A process that is then started to clean up
        // must not get it too.
        //
        // An inner run passes signals on, so its job would get them twice. Only with `SIGCONT` does
        // that do no harm, and a process that stayed stopped could not act on any other signal.
        let all =
            if signal == Signal::CONT { self.tree.all() } else { self.tree.without_inner_runs() };
        self.signal_command(signal);
        let lacks_it = |one: &&Process| Some(one.pid) != self.command && !one.is_in(self.group);
        for one in all.iter().filter(lacks_it) {
            one.signal(signal);
        }
    }

    /// Kills all processes. One that starts meanwhile may be missed, so repeat this until none is
    /// left.
    pub fn kill(&self) {
        // Halt the command first, because the search of /proc takes time.
        self.signal_command(if self.group.is_some() { Signal::KILL } else { Signal::STOP });
        // First stop all processes, parents first. A running parent, such as a shell script, would
        // go on to its next step when its child dies. Then kill them, children first. If a parent
        // died first, its child's process group could become orphaned, and the system sends SIGCONT
        // to such a group.
        let all = self.tree.all();
        for one in &all {
            one.signal(Signal::STOP);
        }
        for one in all.iter().rev() {
            one.signal(Signal::KILL);
        }
        self.signal_command(Signal::KILL);
    }
}
