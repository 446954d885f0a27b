//! A semaphore: one lock for each slot, and one, the gate, at which waiters queue.
//!
//! The slots alone limit the holders. The gate gives the order: only its holder looks for a slot. Each holder of a slot
//! also reads a lock whose name has the number of permits, so that the next one at the gate sees another number.

use std::time::{Duration, Instant};

use super::semaphore_names::{MAX_PERMITS, SemaphoreNames};
use crate::acquire::{Composite, Count, Granted, Limit, Part, Recipe};
use crate::api::{Client, Lock};
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::options::{LockOptions, Wait};
use crate::protocol::Mode;

/// The parts. The gate comes twice: with the program's options, and for an acquire that does not wait for a permit.
const GATE: usize = 0;
const BUSY_GATE: usize = 1;
const SIZE: usize = 2;
const SLOTS: usize = 3;

/// After this time without the slot that looked free, the waiter queues for all. Its holder may be away.
const WIDEN_AFTER: Duration = Duration::from_millis(100);

impl Client {
    /// Makes a lock object for one permit of a semaphore with 1 to [`MAX_PERMITS`]. Sends nothing to the server. At
    /// most that many objects with this name hold at a time, and each has a [`slot`](Lock::slot) of its own. Waiters
    /// are served in order. A fencing token is that of the slot.
    ///
    /// An acquire fails with `Invalid` if holders have another number of permits. The semaphores of a client share a
    /// connection, as with [`shared_connection`](crate::ClientOptions::shared_connection).
    ///
    /// # Errors
    /// * `Invalid`: `permits` is out of range, or the mode of the options is shared.
    /// * As [`lock`](Self::lock), also for the name with `-permits-256` behind it.
    pub fn semaphore(&self, name: &str, permits: u32, options: LockOptions) -> Result<Lock> {
        self.check_process()?;
        if !(1..=MAX_PERMITS).contains(&permits) {
            let text = format!("a semaphore has 1 to {MAX_PERMITS} permits, not {permits}");
            return Err(Error::new(Status::Invalid, text));
        }
        if options.mode == Mode::Shared {
            return Err(Error::new(Status::Invalid, "a semaphore has no shared mode"));
        }
        let names = SemaphoreNames::new(self, name)?;
        let (counted, gate) = ([names.sizes()?, names.slots(permits)?].concat(), names.gate);

        options.check()?;
        let mut unfenced = options.clone();
        unfenced.fencing(false).fencing_clock(false);
        // The gate excludes nobody from a slot. Its reservation would stop the queue after a waiter's crash.
        let at_gate = unfenced.clone().reconnect(false).clone();
        let mut parts = vec![
            (gate.clone(), at_gate.clone()),
            (gate, at_gate.clone().fail_when_locked(false).clone()),
            (counted[permits as usize - 1].clone(), unfenced.clone().mode(Mode::Shared).clone()),
        ];
        let slots = &counted[MAX_PERMITS as usize..];
        parts.extend(slots.iter().map(|slot| (slot.clone(), options.clone())));
        let recipe = Semaphore {
            name: name.to_owned(),
            permits: permits as usize,
            counted: counted.iter().map(|names| names.channel().to_owned()).collect(),
            patience: options.unavailable_timeout,
            step: Step::Queued,
        };
        let client = (self.sharing_pool(), &self.events);
        Ok(Lock::new(Composite::new(client, name, options, recipe, parts)))
    }
}

struct Semaphore {
    name: String,
    permits: usize,
    /// The lock channels for each number of permits, and then those of the slots.
    counted: Vec<String>,
    /// How long the server has for a count.
    patience: Duration,
    step: Step,
}

enum Step {
    /// It waits for the gate.
    Queued,
    /// It does not wait for a permit, but others are at the gate. It queues behind them as long as a slot looks free.
    /// It counts the slots at `next`, or waits for the count until then.
    Busy { count: Option<Count>, next: Instant },
    /// It holds the gate, and waits for the count until this time.
    Counting { gate: usize, count: Count, until: Instant },
    /// It tries one slot that looks free, until this time.
    Trying { slot: usize, until: Instant },
    /// It waits for each of these slots.
    Waiting(Vec<usize>),
    /// It holds this slot.
    Seated(usize),
}

impl Recipe for Semaphore {
    fn restart(&mut self) {
        self.step = Step::Queued;
    }

    fn advance(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<Granted>> {
        while let Some(step) = self.next(parts, limit).map_err(|error| self.describe(error))? {
            self.step = step;
        }
        if matches!(self.step, Step::Queued | Step::Busy { .. } | Step::Counting { .. }) {
            return Ok(None);
        }
        // The gate stays shut until the next one there can see the number.
        let (Step::Seated(slot), true) = (&self.step, parts[SIZE].acquire(limit.rest())?) else {
            return Ok(None);
        };
        parts[..SIZE].iter_mut().for_each(Part::give_up);
        Ok(Some(Granted { main: Some(SLOTS + slot), slot: Some(*slot as u32) }))
    }
}

impl Semaphore {
    /// The next step, if the present one is done.
    fn next(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<Step>> {
        match &mut self.step {
            Step::Queued => match parts[GATE].acquire(limit.rest()) {
                // Others at the gate do not mean that no permit is free.
                Err(error) if error.status() == Status::Locked => {
                    Ok(Some(Step::Busy { count: None, next: Instant::now() }))
                }
                is_held => Ok(is_held?.then(|| self.counting(parts, GATE))),
            },
            Step::Busy { count, next } => {
                let wait = if let Limit::Once = limit { Wait::Forever } else { limit.rest() };
                let gate = &mut parts[BUSY_GATE];
                if gate.acquire(wait)? {
                    return Ok(Some(self.counting(parts, BUSY_GATE)));
                }
                match (count.as_ref().map(|count| lock(count).take()), is_due(gate, *next)) {
                    (Some(Some(used)), _) if used.iter().all(|is_used| *is_used) => {
                        Err(Error::new(Status::Locked, "others wait for one"))
                    }
                    (Some(Some(_)), _) => {
                        Ok(Some(Step::Busy { count: None, next: Instant::now() + WIDEN_AFTER }))
                    }
                    (_, false) => Ok(None),
                    (Some(None), true) => Err(no_answer()),
                    (None, true) => {
                        let count = Some(gate.count(&self.counted[MAX_PERMITS as usize..]));
                        Ok(Some(Step::Busy { count, next: Instant::now() + self.patience }))
                    }
                }
            }
            Step::Counting { gate, count, until } => {
                let (gate, until, followed) = (*gate, *until, lock(count).take());
                match followed {
                    Some(followed) => self.choose(&followed).map(Some),
                    None if !is_due(&parts[gate], until) => Ok(None),
                    None if limit.is_over() => Err(no_answer()),
                    None => Ok(Some(self.counting(parts, gate))),
                }
            }
            &mut Step::Trying { slot, until } => match parts[SLOTS + slot].acquire(limit.rest()) {
                Ok(true) => Ok(Some(Step::Seated(slot))),
                Ok(false) => Ok(is_due(&parts[SLOTS + slot], until).then(|| self.all_slots())),
                Err(error) if is_taken(&error) => Ok(Some(self.all_slots())),
                Err(error) => Err(error),
            },
            Step::Waiting(slots) => {
                Ok(first_of(slots, &mut parts[SLOTS..], limit)?.map(Step::Seated))
            }
            Step::Seated(_) => Ok(None),
        }
    }

    fn counting(&self, parts: &[Part], gate: usize) -> Step {
        Step::Counting {
            gate,
            count: parts[gate].count(&self.counted),
            until: Instant::now() + self.patience,
        }
    }

    /// Reads the count.
    fn choose(&self, followed: &[bool]) -> Result<Step> {
        let (name, own) = (&self.name, self.permits);
        let mut sizes = (1..=MAX_PERMITS as usize).zip(followed);
        if let Some((other, _)) = sizes.find(|(size, is_used)| **is_used && *size != own) {
            let text =
                format!("semaphore {name:?} has {other} permits for its holders, but {own} here");
            return Err(Error::new(Status::Invalid, text));
        }
        let free = followed.iter().skip(MAX_PERMITS as usize).position(|is_used| !is_used);
        let until = Instant::now() + WIDEN_AFTER;
        Ok(free.map_or_else(|| self.all_slots(), |slot| Step::Trying { slot, until }))
    }

    fn all_slots(&self) -> Step {
        Step::Waiting((0..self.permits).collect())
    }

    /// The message of a part alone would speak of one lock.
    fn describe(&self, error: Error) -> Error {
        let name = &self.name;
        let text = match error.status() {
            Status::Locked => format!("no permit of {name:?} is free"),
            Status::Timeout => format!("no permit of {name:?} was free in time"),
            _ => return error,
        };
        Error::new(error.status(), format!("{text}: {error}"))
    }
}

/// Waits for these slots, and gives up the others when one is held. Fails when the last one has failed.
fn first_of(slots: &mut Vec<usize>, parts: &mut [Part], limit: Limit) -> Result<Option<usize>> {
    for slot in slots.clone() {
        match parts[slot].acquire(limit.rest()) {
            Ok(true) => {
                let others = parts.iter_mut().enumerate().filter(|(other, _)| *other != slot);
                others.for_each(|(_, part)| part.give_up());
                return Ok(Some(slot));
            }
            Ok(false) => {}
            Err(error) if is_taken(&error) && slots.len() > 1 => slots.retain(|one| *one != slot),
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

fn no_answer() -> Error {
    Error::new(Status::Unresponsive, "the server does not answer")
}

fn is_taken(error: &Error) -> bool {
    matches!(error.status(), Status::Locked | Status::Timeout)
}

/// Whether this time has come. Otherwise the recipe is asked again then.
fn is_due(part: &Part, time: Instant) -> bool {
    part.wake_at(Some(time));
    time <= Instant::now()
}
