//! The further readers of one connection that hold a lock through the same membership. There can
//! be tens of thousands, so they are listed by what they need next, and nothing searches them all.

use std::collections::{BTreeMap, BTreeSet};

use super::events::AttemptId;
use super::request::Request;
use crate::protocol::{HolderId, Uptime};

/// What a reader waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// The timer of its reservation. This variant is the first, so that the earliest timer is too.
    Timer(Uptime),
    /// The answers to the claims for the entry with this id.
    Verdicts(HolderId),
    /// The end of the input, after which it can report its grant.
    Report,
    SignOfLife,
    /// Its hold has ended, so that it has to go.
    Removal,
}

#[derive(Default)]
pub(super) struct Readers {
    all: BTreeMap<AttemptId, Request>,
    needs: BTreeSet<(Need, AttemptId)>,
}

impl Readers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn get(&self, attempt: AttemptId) -> Option<&Request> {
        self.all.get(&attempt)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Request> {
        self.all.values()
    }

    /// The attempt of the reader that belongs to the acquire with this number.
    pub(super) fn attempt_of(&self, hold: u64) -> Option<AttemptId> {
        let (attempt, _) = self.all.range(AttemptId { hold, ..AttemptId::default() }..).next()?;
        (attempt.hold == hold).then_some(*attempt)
    }

    /// The readers that have this need.
    pub(super) fn needing(&self, need: Need) -> impl Iterator<Item = AttemptId> {
        let from = self.needs.range((need, AttemptId::default())..);
        from.take_while(move |(its, _)| *its == need).map(|(_, attempt)| *attempt)
    }

    /// The earliest timer, and its reader.
    pub(super) fn next_timer(&self) -> Option<(Uptime, AttemptId)> {
        match self.needs.first()? {
            &(Need::Timer(at), attempt) => Some((at, attempt)),
            _ => None,
        }
    }

    pub(super) fn add(&mut self, reader: Request) {
        self.needs.extend(needs_of(&reader));
        let earlier = self.all.insert(reader.attempt(), reader);
        debug_assert!(earlier.is_none(), "an attempt holds only once");
    }

    pub(super) fn remove(&mut self, attempt: AttemptId) -> Option<Request> {
        let reader = self.all.remove(&attempt)?;
        for need in needs_of(&reader) {
            self.needs.remove(&need);
        }
        Some(reader)
    }

    /// Removes the reader of the latest acquire.
    pub(super) fn pop(&mut self) -> Option<Request> {
        self.remove(*self.all.last_key_value()?.0)
    }

    /// The only way to change a reader, so that its needs stay listed.
    pub(super) fn change(&mut self, attempt: AttemptId, change: impl FnOnce(&mut Request)) {
        let Some(reader) = self.all.get_mut(&attempt) else { return };
        for need in needs_of(reader) {
            self.needs.remove(&need);
        }
        change(reader);
        self.needs.extend(needs_of(reader));
    }

    pub(super) fn change_needing(&mut self, need: Need, mut change: impl FnMut(&mut Request)) {
        for attempt in Vec::from_iter(self.needing(need)) {
            self.change(attempt, &mut change);
        }
    }

    pub(super) fn change_all(&mut self, mut change: impl FnMut(&mut Request)) {
        for attempt in Vec::from_iter(self.all.keys().copied()) {
            self.change(attempt, &mut change);
        }
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = Request> {
        self.all.into_values()
    }
}

fn needs_of(reader: &Request) -> impl Iterator<Item = (Need, AttemptId)> {
    let hold = &reader.hold;
    let entry = reader.entry();
    let needs = [
        entry.and(hold.next_timer()).map(Need::Timer),
        entry.map(|entry| Need::Verdicts(entry.id)),
        hold.has_grant().then_some(Need::Report),
        hold.awaits_sign_of_life().then_some(Need::SignOfLife),
        hold.has_ended().then_some(Need::Removal),
    ];
    needs.into_iter().flatten().map(|need| (need, reader.attempt()))
}
