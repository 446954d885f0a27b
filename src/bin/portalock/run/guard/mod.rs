//! The guard: a process between portalock and the command.
//!
//! The guard adopts the job's orphans, so every process of the job stays its descendant. Signals to
//! the process group of portalock do not reach the guard. So it can end the job when portalock is
//! killed, and stop the job when portalock stalls. Otherwise the job would run without the lock.

mod messages;
mod process;
mod socket;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use portalock::{Client, StoredEntry};
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, waitpid};

use super::notify::Manager;
use super::spawn::Setup;
use super::tree::Tree;
use super::{orphans, release};
use crate::arguments::Run;
use crate::exit;
use crate::failure::Failure;
use crate::signals::{has_terminal, time_until};

pub use messages::{Order, Report};
pub use socket::{Gone, Socket};

/// How long the guard may try to remove the reservations of a killed portalock before SIGALRM ends
/// it.
const REMOVAL_SECONDS: u32 = 10;

/// The guard as portalock sees it. Dropping this value ends the guard, and leaves the job's
/// remaining processes alone.
pub struct Guard {
    pub pid: Pid,
    pub socket: Socket,
    /// Whether the command is in the process group of portalock. Then signals of the terminal reach
    /// it directly.
    pub shares_group: bool,
    /// The processes below portalock. If the guard is killed, portalock becomes the parent of the
    /// job, and finds its processes here.
    pub adopted: Tree,
    /// The service manager, such as systemd. The guard sets the variables by which the job reaches
    /// it.
    pub manager: Manager,
}

impl Guard {
    /// Starts the guard, which waits for [`Order::Start`]. `url` is the URL of the server. The
    /// guard makes a `client` for it only if portalock is killed.
    ///
    /// # Errors
    /// The system allows no more processes or open files.
    pub fn start(
        arguments: &Run,
        url: &str,
        client: &dyn Fn() -> Option<Client>,
    ) -> Result<Self, Failure> {
        let failed =
            |error| Failure::of_system(&error, exit::NOT_EXECUTABLE, "cannot start a process");
        // A shell on a terminal stops and continues a job by its process group. So there the
        // command has to stay in portalock's group.
        let shares_group = has_terminal();
        let (socket, other) = Socket::pair().map_err(failed)?;
        let (portalock, manager) = (getpid(), Manager::find());
        let mut adopted = Tree::below(portalock);
        // If a shell has started portalock with `exec`, the shell's children are now those of
        // portalock. They are no part of the job, and must not be killed with it.
        if orphans::reap() {
            adopted.leave_out_present();
        }
        orphans::adopt();
        // SAFETY: at the first fork there is no other thread. With `--campaign` there are threads
        // at later forks. This is all that they may hold, and why the child does not wait for it:
        // * The allocator, and the library's sockets and look-ups: their fork handlers lock them.
        // * The library's other mutexes: the child uses only a client of its own.
        // * The table of signal handlers, which a running handler pins: only this thread runs
        //   handlers. See `threads::start`; the library's threads block signals too.
        // * The environment's lock: the threads only read, and so does the child.
        // * The logger, `voice`, standard error and `deferral`: the child logs and says nothing,
        //   acquires no lock, and never returns into the parent's code.
        // * The standard library's list of threads: the child starts threads only in `remove`,
        //   after the end of the job, and under an alarm.
        let forked = unsafe { libc::fork() };
        if forked < 0 {
            return Err(failed(io::Error::last_os_error()));
        }
        let Some(pid) = Pid::from_raw(forked) else {
            drop(socket);
            log::set_max_level(log::LevelFilter::Off);
            let setup = Setup { arguments, url, shares_group, manager: &manager };
            // After a panic the guard has to be gone at once, so that portalock kills the job.
            let _ =
                catch_unwind(AssertUnwindSafe(|| match process::run(portalock, &other, &setup) {
                    Ok(reservations) => remove(&reservations, client),
                    Err(error) => report_failure(&other, &error),
                }));
            // SAFETY: a plain system call.
            unsafe { libc::_exit(0) };
        };
        Ok(Self { pid, socket, shares_group, adopted, manager })
    }

    /// Tells the guard the reservations of the hold, so that it can remove them if portalock is
    /// killed.
    pub fn entrust(&self, reservations: &[StoredEntry]) {
        if !reservations.is_empty() {
            self.deliver(Order::Reservations(reservations.to_vec()));
        }
    }

    /// Sends an order, and waits until the system has taken it. For a caller that does not watch
    /// the job, and so would not send it again.
    pub fn deliver(&self, order: Order) {
        self.socket.order(order);
        while let Some(next_try) = self.socket.send_rest() {
            self.keep_running();
            std::thread::sleep(time_until(next_try));
        }
    }

    /// Why the guard has ended before it was told to start the command. The job has certainly not
    /// started then.
    pub fn early_failure(&self) -> Option<Failure> {
        let why = match self.socket.next_report() {
            Ok(Some(Report::Failed(error))) => {
                format!(
                    "the job-guard process cannot start: {}",
                    io::Error::from_raw_os_error(error)
                )
            }
            Ok(_) => return None,
            Err(Gone) => "the job-guard process was killed".to_owned(),
        };
        Some(Failure::new(exit::SOFTWARE, why))
    }

    /// Continues the guard if somebody has stopped it.
    pub fn keep_running(&self) {
        // Signal the guard only if it has not ended. Once its exit status is collected, another
        // process may have its id.
        if matches!(waitpid(Some(self.pid), WaitOptions::NOHANG), Ok(None)) {
            let _ = kill_process(self.pid, Signal::CONT);
        }
    }

    /// Ends the guard, and waits until its children have their new parent.
    pub fn end(&self) {
        self.deliver(Order::Leave);
        self.keep_running();
        let _ = waitpid(Some(self.pid), WaitOptions::empty());
    }
}

/// Tells portalock why the command cannot start. This is the guard's last act, so it may wait.
fn report_failure(socket: &Socket, error: &io::Error) {
    socket.report(Report::Failed(error.raw_os_error().unwrap_or(libc::EINVAL)));
    while let Some(next_try) = socket.send_rest() {
        std::thread::sleep(time_until(next_try));
    }
}

/// Removes the reservations of a killed portalock whose job has ended, so that the next run need
/// not wait for them. If that fails, they expire.
fn remove(reservations: &[StoredEntry], client: &dyn Fn() -> Option<Client>) {
    if reservations.is_empty() {
        return;
    }
    // SAFETY: a plain system call. The alarm ends the guard if it hangs while it reads the client's
    // files.
    unsafe { libc::alarm(REMOVAL_SECONDS) };
    if let Some(client) = client() {
        let _ = client.remove_entries(reservations, release::RELEASE);
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // After a panic the job may still run. So do not send `Leave`: the guard has to end the job
        // when portalock exits.
        if !std::thread::panicking() {
            self.end();
            self.manager.finish();
        }
    }
}
