//! The messages between portalock and its guard.

use std::time::Duration;

use portalock::protocol::Uptime;
use portalock::{Mode, StoredEntry};
use rustix::process::Pid;

use super::socket::{Frame, Gone, Socket};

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

impl Socket {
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
        Ok(self.receive()?.and_then(|Frame { kind, value, text }| match kind {
            0 => Some(Order::Start(None)),
            1 => Some(Order::Start(Some(value))),
            2 => Some(Order::RunUntil(None)),
            3 => Some(Order::RunUntil(Some(Uptime::after_boot(Duration::from_nanos(value))))),
            4 => Some(Order::WakeMe),
            5 => Some(Order::Leave),
            6 => serde_json::from_slice(&text).ok().map(Order::Slots),
            7 => reservations_in(&text).map(Order::Reservations),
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
        Ok(self.receive()?.and_then(|Frame { kind, value, .. }| {
            match (kind, i32::try_from(value).ok()?) {
                (0, pid) => Pid::from_raw(pid).map(Report::Started),
                (1, error) => Some(Report::Failed(error)),
                (2, _) => Some(Report::Stopped),
                (3, status) => Some(Report::Ended(status)),
                (4, _) => Some(Report::Empty),
                _ => None,
            }
        }))
    }

    fn send(&self, kind: u8, value: u64) {
        self.send_frame(&Frame { kind, value, text: Vec::new() });
    }

    /// Sends an order with a list in JSON.
    fn send_text(&self, kind: u8, text: serde_json::Result<Vec<u8>>) {
        self.send_frame(&Frame { kind, value: 0, text: text.unwrap_or_default() });
    }
}

fn reservations_in(text: &[u8]) -> Option<Vec<StoredEntry>> {
    let rows: Vec<(String, bool, String)> = serde_json::from_slice(text).ok()?;
    let entry = |(channel, is_shared, holder)| {
        let mode = if is_shared { Mode::Shared } else { Mode::Exclusive };
        StoredEntry { channel, mode, holder, is_period: false }
    };
    Some(rows.into_iter().map(entry).collect())
}
