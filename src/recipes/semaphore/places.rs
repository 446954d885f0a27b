//! The places of a job: a resizable semaphore whose slot 0 is also the plain lock with its name.
//!
//! So the limit holds between all numbers, and beside clients that use a lock for 1 and a semaphore for more. The name of the gate
//! is taken, so waiters queue at the slots. Holders read a size under another name: a semaphore's would make those clients fail.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::gathering::{Gathering, Slots, of_whole};
use super::recipe::check_permits;
use crate::acquire::{Composite, Count, Granted, Limit, Part, Recipe};
use crate::api::{Client, Lock};
use crate::base::error::{Error, Result};
use crate::base::options::LockOptions;
use crate::base::random::unique_id;
use crate::protocol::Mode;
use crate::protocol::shape::{Shape, slots_under};

/// The parts. One place needs no size.
const LOCK: usize = 0;
const SLOTS: usize = 1;

impl Client {
    /// Makes a lock object for one of 1 to [`MAX_PERMITS`](crate::MAX_PERMITS) places, for job queues. It is a
    /// [resizable](LockOptions::resizable) [semaphore](Self::semaphore) whose slot 0 is also the plain lock with this name.
    /// With one place, the fencing token is that of the plain lock, and there is no slot.
    ///
    /// Each waiter costs the server as much as one for each place, so few should wait.
    ///
    /// # Errors
    /// As [`semaphore`](Self::semaphore). `take` has to be 1.
    pub fn places(&self, name: &str, places: u32, options: LockOptions) -> Result<Lock> {
        self.check_process()?;
        check_permits(places, &options)?;
        options.check()?;
        let plain = self.names_of(name)?;
        let unfenced = options.clone().fencing(false).fencing_clock(false).clone();
        let (of_lock, of_slots) =
            if places == 1 { (&options, &unfenced) } else { (&unfenced, &options) };
        let mut parts = vec![(plain.clone(), of_lock.clone())];
        parts.extend(
            slots_under(&plain, places)
                .map_err(Error::invalid)?
                .into_iter()
                .map(|slot| (slot, of_slots.clone())),
        );
        let counted = parts.iter().map(|(names, _)| names.channel().to_owned()).collect();
        if let Some(size) = Shape::Places(places).size() {
            let size = Arc::new(size.under(&plain).map_err(Error::invalid)?);
            parts.push(((*size).clone(), unfenced.clone().mode(Mode::Shared).clone()));
            if options.reconnect {
                parts =
                    parts.into_iter().map(|(names, its)| (names.with_size(&size), its)).collect();
            }
        }
        let (places, patience) = (places as usize, options.unavailable_timeout);
        let recipe =
            Places { name: name.to_owned(), places, counted, patience, step: Step::Arriving };
        let client = (self.sharing_pool(), &self.events);
        Ok(Lock::new(Composite::new(client, name, options, recipe, parts), &self.lingering))
    }
}

struct Places {
    name: String,
    places: usize,
    /// The channels of the lock and of the slots.
    counted: Vec<String>,
    /// How long the server has for a count.
    patience: Duration,
    step: Step,
}

enum Step {
    Arriving,
    /// It waits for a count until this time.
    Counting(Count, Instant),
    Gathering(Gathering),
}

impl Recipe for Places {
    fn restart(&mut self) {
        self.step = Step::Arriving;
    }

    fn advance(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<Granted>> {
        let slot = match self.places {
            1 => self.search(parts, limit)?,
            _ => self.search(parts, limit).map_err(|error| of_whole(error, &self.name, 1))?,
        };
        Ok(slot.map(|slot| match self.places {
            1 => Granted { main: Some(LOCK), slots: Vec::new() },
            _ => Granted { main: Some(SLOTS + slot), slots: vec![slot as u32] },
        }))
    }
}

impl Places {
    fn search(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<usize>> {
        let (lock, rest) = parts.split_at_mut(SLOTS);
        let (slots, size) = rest.split_at_mut(self.places);
        loop {
            self.step = match (&mut self.step, size.first_mut()) {
                (Step::Gathering(gathering), _) => {
                    let slots = Slots { parts: slots, lock: lock.first_mut() };
                    return Ok(gathering.advance(slots, limit)?.map(|held| held[0]));
                }
                (_, None) => self.gathering(&[]),
                (Step::Arriving, Some(size)) => match size.acquire(limit.rest())? {
                    true => {
                        Step::Counting(size.count(&self.counted), Instant::now() + self.patience)
                    }
                    false => return Ok(None),
                },
                (Step::Counting(count, until), Some(size)) => match count.take() {
                    None if !size.is_due(*until) => return Ok(None),
                    // Without a count it asks for all slots.
                    used => self.gathering(&used.unwrap_or_default()),
                },
            };
        }
    }

    /// Prefers the lowest slot. After that it chooses by chance, so that a crowd spreads.
    fn gathering(&self, used: &[bool]) -> Step {
        let is_free = |part: usize| used.get(part) == Some(&false);
        let looks_free = |slot: &usize| is_free(SLOTS + slot) && (*slot > 0 || is_free(LOCK));
        let mut free: Vec<_> = (0..self.places).filter(looks_free).collect();
        if let [_, rest @ ..] = &mut free[..] {
            rest.rotate_left(unique_id() as usize % rest.len().max(1));
        }
        Step::Gathering(Gathering::new(1, self.places, free))
    }
}
