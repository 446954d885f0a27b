//! A semaphore: one lock for each slot, and one, the gate, at which waiters queue.
//!
//! The slots alone limit the holders. The gate gives the order: while anybody is there, only its holder looks for a slot.
//! Otherwise clients look side by side, from the lobby. Each holder of a slot also reads a lock whose name has the number
//! of permits, so that the next client sees another number. A request for several slots always takes the gate, so that only
//! one at a time holds some while it waits for more.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::census::Census;
use super::gathering::{Gathering, Slots, is_taken, of_whole};
use super::lookout::Lookout;
use super::turn::{Turn, no_answer};
use crate::acquire::{Composite, Count, Granted, Limit, Part, Recipe};
use crate::api::{Client, Lock};
use crate::base::error::{Error, Result, Status};
use crate::base::options::{self, LockOptions, Wait};
use crate::base::random::unique_id;
use crate::protocol::shape::{MAX_PERMITS, Role, Shape, slots_under};
use crate::protocol::{Mode, Names};

/// The parts. The gate comes twice: with the program's options, and for an acquire that does not wait for a permit.
const GATE: usize = 0;
const BUSY_GATE: usize = 1;
/// All clients can read this lock at once. It only provides the connection for their counts.
const LOBBY: usize = 2;
const SIZE: usize = 3;
const SLOTS: usize = 4;

/// How many slots a search tries one by one. Those of holders that are away look free.
const MOST_TRIES: usize = 16;

impl Client {
    /// Makes a lock object for one permit of a semaphore with 1 to [`MAX_PERMITS`](crate::MAX_PERMITS). Sends nothing to the server. At
    /// most that many objects with this name hold at a time, and each has a [`slot`](Lock::slot) of its own. Waiters
    /// are served in order. A fencing token is that of the slot.
    ///
    /// An acquire fails with `Invalid` if holders have another number of permits, unless it is
    /// [`resizable`](LockOptions::resizable). It can [`take`](LockOptions::take) several. The semaphores of a client share a
    /// connection, as with [`shared_connection`](crate::ClientOptions::shared_connection).
    ///
    /// # Errors
    /// * `Invalid`: `permits` is out of range or less than `take`, or the mode of the options is shared.
    /// * As [`lock`](Self::lock), also for the name with `-permits-256` behind it.
    pub fn semaphore(&self, name: &str, permits: u32, options: LockOptions) -> Result<Lock> {
        self.check_process()?;
        check_permits(permits, &options)?;
        let gate = self.names_of(name)?;
        let size =
            |permits| Role::Size(Shape::Semaphore(permits)).under(&gate).map_err(Error::invalid);
        let sizes = (1..=MAX_PERMITS).map(size).collect::<Result<Vec<_>>>()?;
        let slots = slots_under(&gate, permits).map_err(Error::invalid)?;

        options.check_fencing()?;
        let mut unfenced = options.clone();
        unfenced.fencing(false).fencing_clock(false);
        // The gate excludes nobody from a slot. Its reservation would stop the queue after a waiter's crash.
        let mut at_gate = unfenced.clone();
        at_gate.reconnect(false).is_gate = true;
        let mut parts = vec![
            (gate.clone(), at_gate.clone()),
            (gate.clone(), at_gate.clone().fail_when_locked(false).clone()),
            (
                Role::Lobby.under(&gate).map_err(Error::invalid)?,
                at_gate.clone().mode(Mode::Shared).clone(),
            ),
            (sizes[permits as usize - 1].clone(), unfenced.clone().mode(Mode::Shared).clone()),
        ];
        parts.extend(slots.iter().map(|slot| (slot.clone(), options.clone())));
        if options.reconnect {
            let size = Arc::new(parts[SIZE].0.clone());
            parts = parts.into_iter().map(|(names, its)| (names.with_size(&size), its)).collect();
        }
        let channel = |names: &Names| names.channel().to_owned();
        let beside = [channel(&gate), gate.line().to_string(), channel(&parts[SIZE].0)];
        let mut recipe = Semaphore {
            name: name.to_owned(),
            permits: permits as usize,
            take: options.take as usize,
            is_resizable: options.resizable,
            counted: slots
                .iter()
                .map(channel)
                .chain(beside)
                .chain(sizes.iter().map(channel))
                .collect(),
            patience: options.unavailable_timeout,
            lookout: options.reconnect.then(|| Lookout::new(slots.as_slice().into())),
            step: Step::Arriving,
            search: Search::from(LOBBY),
        };
        recipe.restart();
        let client = (self.sharing_pool(), &self.events);
        Ok(Lock::new(Composite::new(client, name, options, recipe, parts), &self.lingering))
    }
}

pub(super) fn check_permits(permits: u32, options: &LockOptions) -> Result<()> {
    options::check_permits(permits)?;
    if options.mode == Mode::Shared {
        return Err(Error::new(Status::Invalid, "a semaphore has no shared mode"));
    }
    if options.take > permits {
        let text = format!("an acquire cannot take {} of {permits} permits", options.take);
        return Err(Error::new(Status::Invalid, text));
    }
    Ok(())
}

struct Semaphore {
    name: String,
    permits: usize,
    take: usize,
    is_resizable: bool,
    /// The channels of a [`Census`]: the slots, the gate, its line, the own size, and then all sizes.
    counted: Vec<String>,
    /// How long the server has for a count, and the members of a slot for their answers.
    patience: Duration,
    /// `None` without reservations.
    lookout: Option<Lookout>,
    step: Step,
    search: Search,
}

enum Step {
    /// It has not asked the server yet.
    Arriving,
    /// It waits for the gate.
    Queued,
    /// It does not wait for a permit, but others are at the gate.
    Busy(Turn),
    /// It waits for a census until this time.
    Counting { count: Count, until: Instant },
    /// It chooses a slot by this census, unless it gets the one that it tries.
    Choosing(Census),
    /// It has asked for one slot that looks free.
    Trying,
    /// It holds the gate, and waits for slots.
    Waiting(Gathering),
    /// It holds these slots.
    Seated(Vec<usize>),
}

/// The search for a free slot.
struct Search {
    /// The lobby, or the part by which it holds the gate.
    from: usize,
    /// The slot that it tries, and how long its members have for their answers.
    slot: Option<(usize, Option<Instant>)>,
    /// The slots that looked free, and were not.
    tried: Vec<usize>,
    /// Whether a census of this try has found no queue. Then whoever is at the gate now sees its size.
    precedes_queue: bool,
}

impl Search {
    fn from(from: usize) -> Self {
        Self { from, slot: None, tried: Vec::new(), precedes_queue: false }
    }

    /// Goes on with the slot that it tries, and gives it up if another client comes first. Returns it when it is held.
    fn try_slot(
        &mut self,
        parts: &mut [Part],
        limit: Limit,
        patience: Duration,
    ) -> Result<Option<usize>> {
        let Some((slot, until)) = &mut self.slot else { return Ok(None) };
        let outcome = parts[SLOTS + *slot].acquire(limit.rest());
        // Before that the server may be far.
        if parts[SIZE].acquire(limit.rest())? {
            until.get_or_insert(Instant::now() + patience);
        }
        let part = &mut parts[SLOTS + *slot];
        match outcome {
            Ok(true) => return Ok(Some(*slot)),
            Ok(false)
                if !part.is_queued()
                    && !part.is_deferred()
                    && !until.is_some_and(|at| part.is_due(at)) =>
            {
                return Ok(None);
            }
            Err(error) if !is_taken(&error) => return Err(error),
            Ok(false) | Err(_) => part.give_up(),
        }
        parts[SIZE].give_up();
        self.tried.extend(self.slot.take().map(|(slot, _)| slot));
        Ok(None)
    }
}

impl Recipe for Semaphore {
    fn restart(&mut self) {
        (self.step, self.search) = match self.take {
            1 => (Step::Arriving, Search::from(LOBBY)),
            _ => (Step::Queued, Search::from(GATE)),
        };
        self.lookout.iter_mut().for_each(Lookout::forget);
    }

    fn advance(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<Granted>> {
        while let Some(step) =
            self.next(parts, limit).map_err(|error| self.describe(error, parts))?
        {
            self.step = step;
        }
        if let (Step::Queued | Step::Busy(_), Some(lookout)) = (&self.step, &mut self.lookout) {
            lookout.attend(&parts[self.search.from]);
        }
        if !matches!(self.step, Step::Waiting(_) | Step::Seated(_)) {
            return Ok(None);
        }
        // The gate stays shut until the next one there can see the number.
        let (Step::Seated(slots), true) = (&self.step, parts[SIZE].acquire(limit.rest())?) else {
            return Ok(None);
        };
        parts[..SIZE].iter_mut().for_each(Part::give_up);
        Ok(Some(Granted {
            main: Some(SLOTS + slots[0]),
            slots: slots.iter().map(|slot| *slot as u32).collect(),
        }))
    }
}

impl Semaphore {
    /// The next step, if the present one is done.
    fn next(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<Step>> {
        let is_in_lobby = self.search.from == LOBBY;
        let may_count = !is_in_lobby || parts[LOBBY].acquire(limit.rest())?;
        let held = self.search.try_slot(parts, limit, self.patience)?;
        let is_trying = self.search.slot.is_some();
        // Without the gate, a client with another number may come at the same time. One of the two sees the other,
        // because each makes a full census when it has its slot and reads its size.
        let is_full = !is_in_lobby || held.is_some();
        match &mut self.step {
            // The first count travels with the join.
            Step::Arriving => Ok(Some(self.counting(parts, is_full))),
            Step::Queued => match parts[GATE].acquire(limit.rest()) {
                // Others at the gate do not mean that no permit is free.
                Err(error) if error.status() == Status::Locked => {
                    self.search.from = BUSY_GATE;
                    Ok(Some(Step::Busy(Turn::new(self.take, self.patience))))
                }
                is_held => Ok(is_held?.then(|| self.counting(parts, is_full))),
            },
            Step::Busy(turn) => {
                let wait = if let Limit::Once = limit { Wait::Forever } else { limit.rest() };
                let gate = &mut parts[BUSY_GATE];
                if gate.acquire(wait)? {
                    return Ok(Some(self.counting(parts, is_full)));
                }
                turn.wait(gate, &self.counted[..self.permits], self.lookout.as_mut()).map(|()| None)
            }
            Step::Counting { count, until } => {
                let part = &parts[self.search.from];
                match count.take() {
                    Some(followed) => {
                        self.check(Census::read(&followed, self.permits)?, parts).map(Some)
                    }
                    None if part.could_repeat(count) => Ok(Some(self.counting(parts, is_full))),
                    // The join has its own time limit.
                    None if !may_count => {
                        *until = Instant::now() + self.patience;
                        Ok(None)
                    }
                    None if !part.is_due(*until) => Ok(None),
                    None if limit.is_over() => Err(no_answer()),
                    None => Ok(Some(self.counting(parts, is_full))),
                }
            }
            Step::Choosing(census) => Ok(match held {
                Some(slot) if census.is_full() => Some(self.seat(slot)),
                Some(_) => Some(self.counting(parts, true)),
                None if is_trying => None,
                None => {
                    let free = std::mem::take(&mut census.free);
                    Some(self.choose(free, parts))
                }
            }),
            Step::Trying if is_trying && !is_in_lobby => Ok(held.map(|slot| self.seat(slot))),
            // If the slot is taken, the next census is there by the time that this is known.
            Step::Trying if is_trying && !parts[SIZE].acquire(limit.rest())? => Ok(None),
            Step::Trying => Ok(Some(self.counting(parts, is_full))),
            Step::Waiting(gathering) => {
                let slots = Slots { parts: &mut parts[SLOTS..], lock: None };
                Ok(gathering.advance(slots, limit)?.map(Step::Seated))
            }
            Step::Seated(_) => Ok(None),
        }
    }

    fn counting(&self, parts: &[Part], is_full: bool) -> Step {
        let length = if is_full { self.counted.len() } else { self.permits + Census::BESIDE };
        let count = parts[self.search.from].count(&self.counted[..length]);
        Step::Counting { count, until: Instant::now() + self.patience }
    }

    /// Decides whether the search may go on.
    fn check(&mut self, census: Census, parts: &mut [Part]) -> Result<Step> {
        let (name, own, search) = (&self.name, self.permits, &mut self.search);
        search.precedes_queue |= !census.has_queue;
        let is_new = search.slot.is_none() && search.tried.is_empty();
        let has_strangers = census.free.len() < own && !census.knows_own_size && !self.is_resizable;
        match (census.other_size(own).filter(|_| !self.is_resizable), search.from) {
            (Some(_), LOBBY) => Ok(self.queue(parts)),
            (None, LOBBY) if is_new && census.has_queue => Ok(self.queue(parts)),
            // The holder of the gate may have counted too early to see this size, and does not count again.
            (None, LOBBY) if census.is_full() && !search.precedes_queue => Ok(self.queue(parts)),
            // Reading a wrong size, however briefly, would make clients with the right one fail.
            (None, LOBBY) if is_new && has_strangers && !census.is_full() => {
                Ok(self.counting(parts, true))
            }
            (None, _) => Ok(Step::Choosing(census)),
            (Some(other), _) => {
                let text = format!(
                    "semaphore {name:?} has {other} permits for its holders, but {own} here"
                );
                Err(Error::new(Status::Invalid, text))
            }
        }
    }

    /// Chooses the lowest slot at first. After that it chooses by chance, so that a crowd spreads.
    fn choose(&mut self, mut free: Vec<usize>, parts: &mut [Part]) -> Step {
        if self.take > 1 {
            return Step::Waiting(Gathering::new(self.take, self.permits, free));
        }
        let Search { from, slot, tried, precedes_queue } = &mut self.search;
        free.retain(|slot| !tried.contains(slot));
        if free.is_empty() || tried.len() >= MOST_TRIES {
            return if *from == LOBBY { self.queue(parts) } else { self.all_slots() };
        }
        let chance = if tried.is_empty() { 0 } else { unique_id() as usize };
        (*slot, *precedes_queue) = (Some((free[chance % free.len()], None)), false);
        Step::Trying
    }

    /// Ends the search. It must not give the slot up any more: that would hide a loss from the composite.
    fn seat(&mut self, slot: usize) -> Step {
        self.search.slot = None;
        Step::Seated(vec![slot])
    }

    /// Leaves the lobby for the gate.
    fn queue(&mut self, parts: &mut [Part]) -> Step {
        parts[LOBBY..].iter_mut().rev().for_each(Part::give_up);
        self.search = Search::from(GATE);
        Step::Queued
    }

    fn all_slots(&self) -> Step {
        Step::Waiting(Gathering::new(1, self.permits, Vec::new()))
    }

    fn describe(&self, error: Error, parts: &[Part]) -> Error {
        let is_at_gate = matches!(self.step, Step::Queued | Step::Busy(_));
        let lookout =
            self.lookout.as_ref().filter(|_| is_at_gate && error.status() == Status::Timeout);
        let pause = lookout.and_then(|lookout| lookout.pause(&parts[self.search.from]));
        pause.unwrap_or_else(|| of_whole(error, &self.name, self.take))
    }
}
