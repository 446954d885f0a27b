//! Receives signals, and keeps the mask and the ignored signals that the command has to inherit.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::ptr::null;
use std::time::Duration;

use portalock::protocol::Uptime;
use portalock::{retry_at_once, uptime};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};
use signal_hook::iterator::backend::SignalDelivery;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use crate::exit;

/// Whether `si_code` tells the signals of a process from those of the system. On macOS it is 0 for
/// both.
const HAS_ORIGIN_CODES: bool =
    cfg!(all(any(target_os = "linux", target_os = "android"), not(like_macos)));

/// The longest sleep of [`Signals::wait`]. A wake-up is lost if the system has no memory for its
/// byte, and a signal handler cannot try again later.
const LONGEST_SLEEP: Timespec = Timespec { tv_sec: 2, tv_nsec: 0 };

/// A signal that this process has received.
#[derive(Clone, Copy, Debug)]
pub struct Notice {
    pub signal: Signal,
    /// Whether the system sent the signal, and not a process. A terminal's signal then has reached
    /// all processes of the foreground job.
    pub is_from_system: bool,
    /// The process that has sent it, if one has.
    pub sender: Option<Pid>,
}

impl Notice {
    fn of(info: &libc::siginfo_t, terminal_session: Option<i32>) -> Option<Self> {
        let signal = Signal::from_named_raw(info.si_signo)?;
        // SAFETY: the system fills in the whole structure, and the field is a plain number.
        let origin = Pid::from_raw(unsafe { info.si_pid() }.max(0));
        let is_of_process = if HAS_ORIGIN_CODES {
            info.si_code <= 0
        } else {
            signal != Signal::CHILD
                && !terminal_session.is_some_and(|session| seems_typed(signal, origin, session))
        };
        let sender = if is_of_process { origin } else { None };
        // When a terminal closes, only the session's leader gets SIGHUP and SIGCONT. If that is
        // portalock, it has to pass them on.
        let is_for_all = !matches!(signal, Signal::HUP | Signal::CONT) || !leads_session();
        Some(Self { signal, is_from_system: !is_of_process && is_for_all, sender })
    }

    /// Whether the signal asks the process to end.
    pub fn is_end(self) -> bool {
        matches!(self.signal, Signal::TERM | Signal::INT | Signal::HUP | Signal::QUIT)
    }

    /// The exit status of a run that this signal has ended.
    pub fn code(self) -> u8 {
        exit::SIGNALLED + u8::try_from(self.signal.as_raw()).unwrap_or_default()
    }
}

/// Guesses whether a signal comes from a key such as Ctrl-C, on systems that do not say so. macOS
/// names the terminal emulator as the sender, so a sender outside this session counts as the
/// terminal. The guard process is outside too, and is told apart by being a child of this process.
///
/// Checking whether this process is in the foreground would not work. The key may also have ended
/// portalock's parent, and then the shell has already taken the terminal back.
fn seems_typed(signal: Signal, origin: Option<Pid>, session: i32) -> bool {
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let is_child = |pid| waitid(WaitId::Pid(pid), peek).is_ok();
    let lives_outside = |pid| session_of(Some(pid)).is_some_and(|other| other != session);
    matches!(signal, Signal::INT | Signal::QUIT | Signal::TSTP | Signal::WINCH)
        && origin.is_none_or(|pid| lives_outside(pid) && !is_child(pid))
}

/// Whether this process has a controlling terminal.
pub fn has_terminal() -> bool {
    retry_at_once(|| std::fs::File::open("/dev/tty")).is_ok()
}

fn leads_session() -> bool {
    session_of(None) == Some(std::process::id().cast_signed())
}

/// The session of a process, by default of this one. In a pid namespace its number can be 0, which
/// rustix does not allow.
fn session_of(pid: Option<Pid>) -> Option<i32> {
    // SAFETY: a plain system call.
    let session = unsafe { libc::getsid(Pid::as_raw(pid)) };
    (session >= 0).then_some(session)
}

/// The signals that are handled. One that was ignored at the start stays ignored, as `nohup` wants
/// it.
const HANDLED: [Signal; 9] = [
    Signal::TERM,
    Signal::INT,
    Signal::HUP,
    Signal::QUIT,
    Signal::USR1,
    Signal::USR2,
    Signal::WINCH,
    Signal::CONT,
    Signal::TSTP,
];

/// The signals that come to this process.
pub struct Signals {
    delivery: SignalDelivery<UnixStream, WithRawSiginfo>,
    handled: Mask,
    /// For [`seems_typed`]: the session in which the process has started, if that has a terminal.
    /// The guard leaves it later.
    terminal_session: Option<i32>,
    /// The handlers for SIGTTIN and SIGTTOU, kept here while these signals have their default
    /// actions, so that they can be restored.
    parked: Vec<(i32, libc::sigaction)>,
}

impl Signals {
    /// Starts to receive signals.
    pub fn open() -> io::Result<Self> {
        UnixStream::pair().and_then(|(read, write)| Self::with_pipe(read, write))
    }

    /// Starts to receive signals, through this pipe. Another thread can end a [`wait`](Self::wait)
    /// by writing a byte to it.
    pub fn with_pipe(read: UnixStream, write: UnixStream) -> io::Result<Self> {
        let handled = HANDLED.into_iter().filter(|signal| !is_ignored(*signal));
        // Always handle SIGCHLD. If the parent has set it to be ignored, the system would not keep
        // the exit status of children.
        let numbers: Vec<_> = handled.chain([Signal::CHILD]).map(Signal::as_raw).collect();
        let delivery = SignalDelivery::with_pipe(read, write, WithRawSiginfo, &numbers)?;
        let has_to_guess = !HAS_ORIGIN_CODES && has_terminal();
        let terminal_session = if has_to_guess { session_of(None) } else { None };
        Ok(Self { delivery, handled: Mask::of(&numbers), terminal_session, parked: Vec::new() })
    }

    /// Starts or stops catching SIGTTIN and SIGTTOU, by which a terminal stops a job in the
    /// background.
    pub fn catch_terminal_stops(&mut self, catches: bool) {
        for (number, handler) in self.parked.drain(..) {
            replace_action(number, Some(handler));
        }
        for signal in [Signal::TTIN, Signal::TTOU].into_iter().filter(|signal| !is_ignored(*signal))
        {
            let number = signal.as_raw();
            if catches {
                // If the handler cannot be set, the signal stops the process at once, as SIGSTOP
                // does.
                let _ = self.delivery.handle().add_signal(number);
            } else {
                self.parked.extend(replace_action(number, None).map(|handler| (number, handler)));
            }
        }
    }

    /// The signals that have come since the last call.
    pub fn pending(&mut self) -> impl Iterator<Item = Notice> {
        self.delivery.pending().filter_map(|info| Notice::of(&info, self.terminal_session))
    }

    /// Sleeps until a signal comes, until one of the files can be read, or for the time `left`.
    /// Can return early.
    pub fn wait(&self, files: &[BorrowedFd], left: Option<Duration>) {
        let left = left.and_then(|left| Timespec::try_from(left).ok());
        let alarm = left.and_then(alarm_after);
        let own = alarm.iter().map(AsFd::as_fd).chain([self.delivery.get_read().as_fd()]);
        let all = files.iter().copied().chain(own);
        let mut all: Vec<_> =
            all.map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN)).collect();
        // The parent may have blocked the signals. They are unblocked only here, so that the
        // command inherits the parent's mask. The handler writes to the pipe, so no signal is
        // missed between these calls.
        let before = self.handled.unblock();
        let _ = poll(&mut all, Some(&left.map_or(LONGEST_SLEEP, |left| left.min(LONGEST_SLEEP))));
        before.set();
    }
}

/// The time from now until a moment, or zero if that has passed.
pub fn time_until(moment: Uptime) -> Duration {
    moment.saturating_duration_since(uptime())
}

/// A descriptor that becomes readable after `left`. The timeout of `poll` stands still while the
/// machine is suspended, so with that alone a job would run on after the machine wakes up.
#[cfg(all(target_os = "linux", not(like_macos)))]
fn alarm_after(left: Timespec) -> Option<OwnedFd> {
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create,
        timerfd_settime,
    };

    let alarm = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC).ok()?;
    let once = Itimerspec { it_interval: Timespec::default(), it_value: left };
    timerfd_settime(&alarm, TimerfdTimerFlags::empty(), &once).ok()?;
    Some(alarm)
}

#[cfg(not(all(target_os = "linux", not(like_macos))))]
fn alarm_after(_: Timespec) -> Option<OwnedFd> {
    None
}

/// A set of signals.
#[derive(Clone, Copy)]
struct Mask(libc::sigset_t);

impl Mask {
    fn of(numbers: &[i32]) -> Self {
        let mut set = MaybeUninit::<libc::sigset_t>::uninit();
        // SAFETY: sigemptyset initializes the set before it is read, and the numbers are valid
        // signals.
        unsafe {
            libc::sigemptyset(set.as_mut_ptr());
            for number in numbers {
                libc::sigaddset(set.as_mut_ptr(), *number);
            }
            Self(set.assume_init())
        }
    }

    /// Makes these the only signals that this thread blocks.
    fn set(&self) {
        self.apply(libc::SIG_SETMASK);
    }

    /// Unblocks these signals. Returns the signals that were blocked before.
    fn unblock(&self) -> Self {
        self.apply(libc::SIG_UNBLOCK)
    }

    fn apply(&self, how: i32) -> Self {
        let mut before = Self::of(&[]);
        // SAFETY: both sets are valid.
        unsafe { libc::pthread_sigmask(how, &raw const self.0, &raw mut before.0) };
        before
    }
}

fn is_ignored(signal: Signal) -> bool {
    action(signal.as_raw()) == Some(libc::SIG_IGN)
}

/// Calls `act` while this signal has its default action and is not blocked.
pub fn without_handler(signal: Signal, act: impl FnOnce()) {
    let number = signal.as_raw();
    let mask = Mask::of(&[number]).unblock();
    let before = replace_action(number, None);
    act();
    if before.is_some() {
        replace_action(number, before);
    }
    mask.set();
}

/// Calls `act` while this thread blocks all signals that can have a handler. A thread that `act`
/// starts goes on blocking them.
///
/// SIGTTOU is one of them, so that thread can write to a terminal from the background, in spite of
/// `stty tostop`. Otherwise a message would stop the process, which delays all other waiters.
pub fn with_handlers_blocked<T>(act: impl FnOnce() -> T) -> T {
    let all = HANDLED.into_iter().chain([Signal::CHILD, Signal::TTIN, Signal::TTOU]);
    let before = Mask::of(&Vec::from_iter(all.map(Signal::as_raw))).apply(libc::SIG_BLOCK);
    let outcome = act();
    before.set();
    outcome
}

/// Sets the action of a signal to `new`, or with `None` to the default. Returns the previous
/// action, which can be passed as `new` later.
fn replace_action(number: i32, new: Option<libc::sigaction>) -> Option<libc::sigaction> {
    let new = new.map_or(MaybeUninit::zeroed(), MaybeUninit::new);
    let mut before = MaybeUninit::zeroed();
    // SAFETY: zero is the default action without flags, both pointers are valid, and the system
    // fills in the second.
    unsafe {
        (libc::sigaction(number, new.as_ptr(), before.as_mut_ptr()) == 0)
            .then(|| before.assume_init())
    }
}

/// What the process does on this signal: `SIG_DFL`, `SIG_IGN`, or the address of a handler.
fn action(number: i32) -> Option<libc::sighandler_t> {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: a null action changes nothing, and the pointer is valid for the write of a sigaction.
    unsafe {
        let asked = libc::sigaction(number, null(), action.as_mut_ptr());
        (asked == 0).then(|| action.assume_init().sa_sigaction)
    }
}
