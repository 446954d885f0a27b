//! Gets a number of slots, whichever are free first.

use crate::acquire::{Limit, Part};
use crate::base::error::{Error, Result, Status};

/// The locks of the slots.
pub(super) struct Slots<'a> {
    pub(super) parts: &'a mut [Part],
    /// A lock that has to be held before slot 0.
    pub(super) lock: Option<&'a mut Part>,
}

impl Slots<'_> {
    fn parts_of(&mut self, slot: usize) -> impl DoubleEndedIterator<Item = &mut Part> {
        self.lock.as_deref_mut().filter(|_| slot == 0).into_iter().chain([&mut self.parts[slot]])
    }

    fn acquire(&mut self, slot: usize, limit: Limit) -> Result<bool> {
        for part in self.parts_of(slot) {
            if !part.acquire(limit.rest())? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_blocked(&mut self, slot: usize) -> bool {
        self.parts_of(slot).any(|part| part.is_queued() || part.is_deferred())
    }

    fn give_up(&mut self, slot: usize) {
        self.parts_of(slot).rev().for_each(Part::give_up);
    }
}

/// The search for slots. It takes a free slot only when enough others are free or held, and no more than it needs. So it is
/// in nobody's way for longer than necessary.
pub(super) struct Gathering {
    take: usize,
    /// The slots that it waits for or holds, each with whether it looked free.
    open: Vec<(usize, bool)>,
    /// Those that it has not asked for yet: the ones that looked free, in the order of its choice, and the others.
    free: Vec<usize>,
    used: Vec<usize>,
}

impl Gathering {
    /// Begins the search for `take` of the slots below `permits`.
    pub(super) fn new(take: usize, permits: usize, free: Vec<usize>) -> Self {
        let used = (0..permits).filter(|slot| !free.contains(slot)).collect();
        Self { take, open: Vec::new(), free, used }
    }

    /// Goes on. Returns the slots in their order when they are held. Fails when too few are left to wait for.
    pub(super) fn advance(
        &mut self,
        mut slots: Slots<'_>,
        limit: Limit,
    ) -> Result<Option<Vec<usize>>> {
        loop {
            let (mut held, mut expected) = (Vec::new(), 0);
            for (slot, looked_free) in self.open.clone() {
                match slots.acquire(slot, limit) {
                    Ok(true) => held.push(slot),
                    Ok(false) => expected += usize::from(looked_free && !slots.is_blocked(slot)),
                    Err(error) if is_taken(&error) && self.candidates() > self.take => {
                        slots.give_up(slot);
                        self.open.retain(|(other, _)| *other != slot);
                    }
                    Err(error) => return Err(error),
                }
                if held.len() == self.take {
                    let others = self.open.iter().filter(|(slot, _)| !held.contains(slot));
                    others.for_each(|(slot, _)| slots.give_up(*slot));
                    held.sort_unstable();
                    return Ok(Some(held));
                }
            }
            let (missing, before) =
                (self.take.saturating_sub(held.len() + expected), self.open.len());
            match missing <= self.free.len() {
                true => self.open.extend(self.free.drain(..missing).map(|slot| (slot, true))),
                false => self.open.extend(self.used.drain(..).map(|slot| (slot, false))),
            }
            if self.open.len() == before {
                return Ok(None);
            }
        }
    }

    fn candidates(&self) -> usize {
        self.open.len() + self.free.len() + self.used.len()
    }
}

/// Whether an acquire has ended because of other members.
pub(super) fn is_taken(error: &Error) -> bool {
    matches!(error.status(), Status::Locked | Status::Timeout)
}

/// The error of a semaphore for that of a part, whose message would speak of one lock.
pub(super) fn of_whole(error: Error, name: &str, take: usize) -> Error {
    let text = match (error.status(), take) {
        (Status::Locked, 1) => format!("no permit of {name:?} is free"),
        (Status::Timeout, 1) => format!("no permit of {name:?} was free in time"),
        (Status::Locked, _) => format!("fewer than {take} permits of {name:?} are free"),
        (Status::Timeout, _) => format!("fewer than {take} permits of {name:?} were free in time"),
        _ => return error,
    };
    Error::new(error.status(), format!("{text}: {error}"))
}
