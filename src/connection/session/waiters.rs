//! The requests of one connection that wait for their turn to join one lock. There can be tens of
//! thousands, and the connection's mutex is locked meanwhile. So nothing here searches them all.

use std::collections::{BTreeMap, BTreeSet};

use super::events::{AttemptId, RequestEvent};
use super::membership::Membership;
use crate::protocol::Mode;

/// Each waiter is known by the serial number of its membership. These rise in the order of arrival.
#[derive(Default)]
pub(super) struct Waiters {
    all: BTreeMap<u64, Box<Membership>>,
    by_attempt: BTreeMap<AttemptId, u64>,
    writers: BTreeSet<u64>,
    patient_writers: usize,
    /// The waiters below this number have seen a join of the connection since they came.
    joined_below: u64,
}

impl Waiters {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn has_writer(&self) -> bool {
        !self.writers.is_empty()
    }

    pub(super) fn has_patient_writer(&self) -> bool {
        self.patient_writers > 0
    }

    pub(super) fn patient_writers(&self) -> usize {
        self.patient_writers
    }

    pub(super) fn first(&self) -> Option<&Membership> {
        self.all.first_key_value().map(|(_, first)| &**first)
    }

    pub(super) fn of_attempt(&self, attempt: AttemptId) -> Option<&Membership> {
        self.all.get(self.by_attempt.get(&attempt)?).map(|waiter| &**waiter)
    }

    pub(super) fn get_mut(&mut self, serial: u64) -> Option<&mut Membership> {
        self.all.get_mut(&serial).map(|waiter| &mut **waiter)
    }

    /// The waiter with this serial number and all later ones.
    pub(super) fn since(&mut self, serial: u64) -> impl Iterator<Item = &mut Membership> {
        self.all.range_mut(serial..).map(|(_, waiter)| &mut **waiter)
    }

    /// The readers that have no waiting writer before them.
    pub(super) fn first_readers(&mut self) -> impl DoubleEndedIterator<Item = &mut Membership> {
        let end = self.first_writer();
        self.all.range_mut(..end).map(|(_, waiter)| &mut **waiter)
    }

    pub(super) fn is_among_first_readers(&self, waiter: &Membership) -> bool {
        waiter.serial() < self.first_writer()
    }

    fn first_writer(&self) -> u64 {
        self.writers.first().copied().unwrap_or(u64::MAX)
    }

    pub(super) fn push(&mut self, waiter: Box<Membership>) {
        let serial = waiter.serial();
        debug_assert!(self.all.last_key_value().is_none_or(|(last, _)| *last < serial));
        let earlier = self.by_attempt.insert(waiter.attempt(), serial);
        debug_assert!(earlier.is_none(), "an attempt waits only once");
        if waiter.wants() == Mode::Exclusive {
            self.writers.insert(serial);
        }
        self.patient_writers += usize::from(waiter.is_patient_writer());
        self.all.insert(serial, waiter);
    }

    /// Notes that the connection has joined the lock channel anew. A waiter is told of that when
    /// its turn comes, because it cannot get the lock through that join any earlier.
    pub(super) fn note_join(&mut self) {
        self.joined_below = self.all.last_key_value().map_or(0, |(last, _)| last + 1);
    }

    pub(super) fn pop_first(&mut self) -> Option<Box<Membership>> {
        let (serial, first) = self.all.pop_first()?;
        if serial < self.joined_below {
            first.request.notify(RequestEvent::Joins);
        }
        Some(self.forget(first))
    }

    pub(super) fn remove(&mut self, attempt: AttemptId) -> Option<Box<Membership>> {
        let waiter = self.all.remove(self.by_attempt.get(&attempt)?)?;
        Some(self.forget(waiter))
    }

    fn forget(&mut self, waiter: Box<Membership>) -> Box<Membership> {
        self.by_attempt.remove(&waiter.attempt());
        self.writers.remove(&waiter.serial());
        self.patient_writers -= usize::from(waiter.is_patient_writer());
        waiter
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = Box<Membership>> {
        self.all.into_values()
    }
}
