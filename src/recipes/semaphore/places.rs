//! The places of a job: a resizable semaphore whose slot 0 is also the plain lock with its name.
//!
//! So the limit holds between all numbers, and beside clients that use a lock for 1 and a semaphore for more. The name of the gate
//! is taken, so waiters queue at the slots. Holders read a size under another name: a semaphore's would make those clients fail.

use std::sync::Arc;

use super::census::{Counting, Scope};
use super::demand::{Demand, SIZE};
use super::gathering::Gathering;
use crate::api::{Client, Lock};
use crate::base::error::Result;
use crate::base::options::LockOptions;
use crate::lock::driver::{Granted, Limit, Parts, Plan, Recipe, Refusals};
use crate::protocol::Names;
use crate::protocol::shape::Shape;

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
        let plan =
            plan(name, self.names_of(name)?, places, options.clone(), self.refusals.clone())?;
        self.composite(self.sharing_pool(), name, options, plan, 0)
    }
}

/// Checks the settings of a job's places, and returns their plan.
pub fn plan(
    name: &str,
    plain: Names,
    places: u32,
    options: LockOptions,
    refusals: Arc<Refusals>,
) -> Result<Plan> {
    let demand = Demand::new(name, Shape::Places(places), plain, options, refusals)?;
    demand.options.check()?;
    let recipe = Places { demand: demand.clone(), step: Step::Arriving };
    Ok(Plan::new(recipe, move |part| demand.part(part)))
}

struct Places {
    demand: Arc<Demand>,
    step: Step,
}

enum Step {
    Arriving,
    Counting(Counting),
    Gathering(Gathering),
}

impl Recipe for Places {
    fn restart(&mut self, _: &mut dyn Parts) {
        self.step = Step::Arriving;
    }

    fn advance(&mut self, parts: &mut dyn Parts, limit: Limit) -> Result<Option<Granted>> {
        let slot =
            self.search(parts, limit).map_err(|error| self.demand.fail(error, parts.now()))?;
        Ok(slot.map(|slot| Granted {
            main: Some(self.demand.main_part(slot)),
            slots: Vec::from_iter(self.demand.shape.size().map(|_| slot as u32)),
        }))
    }
}

impl Places {
    fn search(&mut self, parts: &mut dyn Parts, limit: Limit) -> Result<Option<usize>> {
        let demand = &*self.demand;
        loop {
            self.step = match &mut self.step {
                Step::Arriving if demand.shape.size().is_none() => {
                    Step::Gathering(Gathering::new(demand, Vec::new()))
                }
                Step::Arriving if !limit.acquire(parts, SIZE)? => return Ok(None),
                Step::Arriving => {
                    let entries =
                        demand.options.has_periods() || demand.repeats_refusal(limit, parts.now());
                    Step::Counting(Counting::new(
                        SIZE,
                        Scope { slots: true, entries, sizes: false },
                    ))
                }
                Step::Counting(counting) => {
                    let Some(mut census) = counting.advance(demand, parts, limit)? else {
                        return Ok(None);
                    };
                    census.refuse_again(demand, limit, parts.now())?;
                    // It prefers the lowest slot. After that it chooses by chance, so that a crowd spreads.
                    if let [_, rest @ ..] = &mut census.free[..] {
                        rest.rotate_left(parts.random() as usize % rest.len().max(1));
                    }
                    Step::Gathering(Gathering::new(demand, census.free))
                }
                Step::Gathering(gathering) => {
                    return Ok(gathering.advance(demand, parts, limit)?.map(|held| held[0]));
                }
            };
        }
    }
}
