//! Subscriptions of a shared connection that the server has refused to end: during a long script, or while it moves their slot.
//!
//! Closing the connection would cost its other locks their holds. So the leave is repeated until it succeeds. Meanwhile the
//! member answers as `leaving`, and no new attempt joins that lock on this connection: it would inherit the old subscriptions,
//! and the repeated leave would end its own.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::base::error::Error;
use crate::protocol::{Mode, Name, Names};
use crate::redis::resp::{Commands, Owner, RefusedLeave};
use crate::redis::server::{Priority, RespStream};
use crate::redis::transport::Transport;

const REPEAT_AFTER: Duration = Duration::from_millis(100);
/// The serial number of the repeated leaves. Memberships have higher ones.
const SERIAL: u64 = 1;

#[derive(Default)]
pub(super) struct Leftovers {
    /// The leftovers of each lock, by its lock channel.
    locks: BTreeMap<Box<str>, Leftover>,
    repeat_at: Option<Instant>,
}

struct Leftover {
    names: Arc<Names>,
    why: Error,
    /// The channels for the next leave, and the serial numbers of the memberships that wait for it.
    channels: BTreeSet<String>,
    awaiting: Vec<u64>,
    /// The memberships that wait for the leave that is in flight, if one is.
    in_flight: Option<Vec<u64>>,
}

impl Leftovers {
    /// Whether a reply for this owner is to a repeated leave.
    pub(super) fn owns(owner: &Owner) -> bool {
        owner.serial == SERIAL
    }

    /// The server's refusal, as long as this lock has leftovers.
    pub(super) fn refusal_of(&self, names: &Names) -> Option<&Error> {
        self.locks.get(names.channel()).map(|leftover| &leftover.why)
    }

    pub(super) fn add(&mut self, leave: &RefusedLeave, now: Instant) {
        let names = &leave.owner.names;
        let leftover = self.locks.entry(names.channel().into()).or_insert_with(|| Leftover {
            names: names.clone(),
            why: leave.why.clone(),
            channels: BTreeSet::new(),
            awaiting: Vec::new(),
            in_flight: None,
        });
        leftover.channels.extend(leave.channels.iter().cloned());
        if leftover.channels.contains(names.channel()) {
            // Leave the readers' and the writers' channel too, because a later join may have subscribed in the other mode. A
            // connection that is counted as a reader without being a member would make other readers overlook a writer.
            let modes = [Mode::Shared, Mode::Exclusive];
            leftover.channels.extend(modes.map(|mode| names.mode_channel(mode).to_string()));
        }
        if Self::owns(&leave.owner) {
            leftover.awaiting.extend(leftover.in_flight.take().unwrap_or_default());
        } else if leave.is_awaited {
            leftover.awaiting.push(leave.owner.serial);
        }
        self.repeat_at.get_or_insert(now + REPEAT_AFTER);
    }

    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.repeat_at
    }

    /// Repeats the leaves, if their time has come.
    pub(super) fn repeat<T: Transport>(&mut self, now: Instant, stream: &mut RespStream<T>) {
        if self.repeat_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        for leftover in self.locks.values_mut().filter(|leftover| leftover.in_flight.is_none()) {
            let mut commands = Commands::of(&leftover.names);
            let channels = take(&mut leftover.channels);
            commands.leave_line(&Vec::from_iter(channels.iter().map(Name::from)), true);
            leftover.in_flight = Some(take(&mut leftover.awaiting));
            let owner = Owner { names: leftover.names.clone(), serial: SERIAL };
            stream.queue_as(Priority::Poll, &mut commands, now, &owner);
        }
    }

    /// Notes that a repeated leave has succeeded. Returns the serial numbers of the memberships that have waited for it.
    pub(super) fn left(&mut self, names: &Names, now: Instant) -> Vec<u64> {
        let Some(leftover) = self.locks.get_mut(names.channel()) else { return Vec::new() };
        let serials = leftover.in_flight.take().unwrap_or_default();
        if leftover.channels.is_empty() {
            self.locks.remove(names.channel());
        } else {
            self.repeat_at.get_or_insert(now);
        }
        serials
    }
}
