//! The messages between portalock and its guard.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use portalock::protocol::Uptime;
use portalock::{Mode, StoredEntry};
use rustix::process::Pid;

/// A message to the guard.
#[derive(Clone, Debug)]
pub enum Order {
    /// If portalock is killed, remove these reservations when the job has ended.
    Reservations(Vec<StoredEntry>),
    /// The command will have these slots of a semaphore.
    Slots(Vec<u32>),
    /// Start the command, with this fencing token.
    Start(Option<u64>),
    /// The job may run until this time, or without a limit. After it, the guard stops the job until
    /// it gets more time.
    RunUntil(Option<Uptime>),
    /// portalock is about to stop itself, because the command has stopped. Send it SIGCONT when the
    /// command runs again. The next `RunUntil` cancels this order.
    WakeMe,
    /// The run is over. End, and let the job's remaining processes run.
    Leave,
}

/// A message from the guard.
#[derive(Clone, Copy, Debug)]
pub enum Report {
    /// The command runs.
    Started(Pid),
    /// The command cannot be started. This is the system's error number.
    Failed(i32),
    /// The command was stopped, and not by the guard.
    Stopped,
    /// The command has ended, with this wait status.
    Ended(i32),
    /// No process of the job is left.
    Empty,
}

/// The process at the other end has ended.
pub struct Gone;

/// One end of the socket between portalock and its guard. Calls do not block, except while they
/// transfer a list of reservations or slots.
pub struct Socket {
    stream: UnixStream,
}

impl Socket {
    pub fn pair() -> io::Result<(Self, Self)> {
        let (one, other) = UnixStream::pair()?;
        one.set_nonblocking(true)?;
        other.set_nonblocking(true)?;
        Ok((Self { stream: one }, Self { stream: other }))
    }

    pub fn order(&self, order: Order) {
        match order {
            Order::Start(None) => self.send(0, 0),
            Order::Start(Some(token)) => self.send(1, token),
            Order::RunUntil(None) => self.send(2, 0),
            Order::RunUntil(Some(time)) => {
                self.send(3, time.since_boot().as_nanos().try_into().unwrap_or(u64::MAX));
            }
            Order::WakeMe => self.send(4, 0),
            Order::Leave => self.send(5, 0),
            Order::Slots(slots) => self.send_text(6, serde_json::to_vec(&slots)),
            Order::Reservations(entries) => {
                let rows =
                    entries.iter().map(|it| (&it.channel, it.mode == Mode::Shared, &it.holder));
                self.send_text(7, serde_json::to_vec(&rows.collect::<Vec<_>>()));
            }
        }
    }

    pub fn next_order(&self) -> Result<Option<Order>, Gone> {
        Ok(self.receive()?.and_then(|(kind, value)| match kind {
            0 => Some(Order::Start(None)),
            1 => Some(Order::Start(Some(value))),
            2 => Some(Order::RunUntil(None)),
            3 => Some(Order::RunUntil(Some(Uptime::after_boot(Duration::from_nanos(value))))),
            4 => Some(Order::WakeMe),
            5 => Some(Order::Leave),
            6 => serde_json::from_slice(&self.text(value)?).ok().map(Order::Slots),
            7 => self.reservations(value).map(Order::Reservations),
            _ => None,
        }))
    }

    pub fn report(&self, report: Report) {
        let (kind, value) = match report {
            Report::Started(pid) => (0, pid.as_raw_pid()),
            Report::Failed(error) => (1, error),
            Report::Stopped => (2, 0),
            Report::Ended(status) => (3, status),
            Report::Empty => (4, 0),
        };
        self.send(kind, value.cast_unsigned().into());
    }

    pub fn next_report(&self) -> Result<Option<Report>, Gone> {
        Ok(self.receive()?.and_then(|(kind, value)| match (kind, i32::try_from(value).ok()?) {
            (0, pid) => Pid::from_raw(pid).map(Report::Started),
            (1, error) => Some(Report::Failed(error)),
            (2, _) => Some(Report::Stopped),
            (3, status) => Some(Report::Ended(status)),
            (4, _) => Some(Report::Empty),
            _ => None,
        }))
    }

    /// Sends an order with a list, as its length and then its JSON text. One message for each item
    /// could fill the socket's buffer.
    fn send_text(&self, kind: u8, text: serde_json::Result<Vec<u8>>) {
        let text = text.unwrap_or_default();
        self.send(kind, text.len() as u64);
        let _ = self.blocking(|mut stream| stream.write_all(&text));
    }

    fn text(&self, length: u64) -> Option<Vec<u8>> {
        let mut text = Vec::new();
        self.blocking(|stream| stream.take(length).read_to_end(&mut text)).ok()?;
        Some(text)
    }

    fn reservations(&self, length: u64) -> Option<Vec<StoredEntry>> {
        let rows: Vec<(String, bool, String)> = serde_json::from_slice(&self.text(length)?).ok()?;
        let entry = |(channel, is_shared, holder)| {
            let mode = if is_shared { Mode::Shared } else { Mode::Exclusive };
            StoredEntry { channel, mode, holder, is_period: false }
        };
        Some(rows.into_iter().map(entry).collect())
    }

    fn blocking<T>(&self, act: impl FnOnce(&UnixStream) -> io::Result<T>) -> io::Result<T> {
        self.stream.set_nonblocking(false)?;
        let outcome = act(&self.stream);
        self.stream.set_nonblocking(true).and(outcome)
    }

    /// Sends a message of nine bytes, which the system does not split. Errors are ignored: if the
    /// other end is gone, the next read says so.
    fn send(&self, kind: u8, value: u64) {
        let mut bytes = [kind; 9];
        bytes[1..].copy_from_slice(&value.to_ne_bytes());
        let _ = (&self.stream).write_all(&bytes);
    }

    fn receive(&self) -> Result<Option<(u8, u64)>, Gone> {
        let mut bytes = [0; 9];
        let outcome = (&self.stream).read_exact(&mut bytes);
        let [kind, value @ ..] = bytes;
        match outcome {
            Ok(()) => Ok(Some((kind, u64::from_ne_bytes(value)))),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(_) => Err(Gone),
        }
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}
