//! The decisions of a composite: when it is granted, fails or is lost, and what its parts do then.
//! It has no clock and no mutex, so the simulator runs it too.

use std::time::{Duration, Instant};

use super::recipe::{Granted, Limit, Parts, Recipe};
use crate::base::error::{Error, Result};
use crate::base::loss::{Loss, LossReason};
use crate::base::options::{LockOptions, Wait};
use crate::lock::state::{in_use_error, lost_error, not_held_error};
use crate::protocol::Mutant;

/// What a composite does with its parts, beyond what its recipe may do. The *granted* parts are
/// those that are held or lost, and have not been given up.
pub trait HeldParts: Parts {
    /// Begins a period of this length for each granted part.
    fn begin_periods(&mut self, span: Duration);
    /// Makes all granted parts end together, after this time.
    fn limit_holds(&mut self, span: Duration);
    /// Releases the granted parts, which keep others out until this time.
    fn release_at(&mut self, time: Instant);
    /// Returns whether a cover has taken over the parts of the lost hold.
    fn are_covered(&self) -> bool;
    /// Returns the end of the latest pause after a server's start that a part has had to wait for.
    fn end_of_start_pause(&self) -> Option<Instant>;
    /// Says that no change of a part matters until the next acquire.
    fn stop_waking(&mut self);
}

/// What the program has to be told.
pub enum Outcome {
    /// The acquire has succeeded.
    Granted(Granted),
    /// The acquire has failed, and has given up all parts.
    Failed(Error),
    /// The hold has ended against the program's will.
    Lost(Loss),
}

/// The state of one semaphore or lock set. Methods that can end an acquire or a hold call `report`
/// at the moment at which the program has to know.
pub struct CompositeMachine {
    state: State,
    recipe: Box<dyn Recipe>,
    hold_at_least: Duration,
    hold_at_most: Duration,
    grace: Duration,
}

enum State {
    Idle,
    Acquiring {
        limit: Limit,
        /// The time up to which `limit` already allows for pauses after a server's start.
        excused: Instant,
    },
    Held,
    Releasing,
    /// This state lasts until a release has returned the loss, or until the next acquire begins.
    Lost(Loss),
}

impl CompositeMachine {
    /// Makes an idle composite. `options` are those of the whole.
    pub fn new(recipe: Box<dyn Recipe>, options: &LockOptions) -> Self {
        Self {
            state: State::Idle,
            recipe,
            hold_at_least: options.hold_at_least,
            hold_at_most: options.hold_at_most,
            grace: options.grace_period(),
        }
    }

    /// Whether an acquire is under way.
    pub fn is_acquiring(&self) -> bool {
        matches!(self.state, State::Acquiring { .. })
    }

    /// Whether the composite holds, as far as it has followed its parts.
    pub fn is_held(&self) -> bool {
        matches!(self.state, State::Held)
    }

    /// The loss, until a release or the next acquire.
    pub fn loss(&self) -> Option<&Loss> {
        if let State::Lost(loss) = &self.state { Some(loss) } else { None }
    }

    /// Checks that an acquire may begin.
    ///
    /// # Errors
    /// `Active`: the composite is in use.
    pub fn check_unused(&self) -> Result<()> {
        match self.state {
            State::Idle | State::Lost(_) => Ok(()),
            _ => Err(in_use_error()),
        }
    }

    /// Begins an acquire. [`follow_parts`](Self::follow_parts) takes its first step.
    pub fn begin(&mut self, wait: Wait, parts: &mut impl HeldParts) {
        debug_assert!(self.check_unused().is_ok());
        let now = parts.now();
        self.state = State::Acquiring { limit: Limit::of(wait, now), excused: now };
        self.recipe.reset(parts);
    }

    /// Lets the recipe continue the acquire, or checks whether a part of the hold is lost.
    pub fn follow_parts<P: HeldParts>(
        &mut self,
        parts: &mut P,
        report: impl FnOnce(&mut P, Outcome),
    ) {
        match self.state {
            State::Acquiring { limit, .. } => match self.recipe.step(parts, limit) {
                Ok(None) => self.excuse_start_pause(parts),
                Ok(Some(granted)) => self.grant(granted, parts, report),
                Err(error) => self.fail(error, parts, report),
            },
            State::Held => {
                if let Some(loss) = parts.loss() {
                    self.lose(loss, parts, report);
                }
            }
            State::Idle | State::Releasing | State::Lost(_) => {}
        }
    }

    /// Keeps the pause after a server's start from counting against the timeout, as a single lock
    /// does.
    fn excuse_start_pause(&mut self, parts: &impl HeldParts) {
        if let State::Acquiring { limit: Limit::Until(end), excused } = &mut self.state
            && let Some(until) = parts.end_of_start_pause().filter(|until| until > excused)
        {
            *end += until.saturating_duration_since(parts.now().max(*excused));
            *excused = until;
        }
    }

    /// Ends the acquire with this error, if there is one.
    pub fn fail<P: HeldParts>(
        &mut self,
        error: Error,
        parts: &mut P,
        report: impl FnOnce(&mut P, Outcome),
    ) {
        if !self.is_acquiring() {
            return;
        }
        parts.stop_waking();
        self.recipe.fail(parts, &error);
        self.state = State::Idle;
        report(parts, Outcome::Failed(error));
    }

    /// Ends the acquire or the hold, because no thread can follow the parts any more.
    pub fn abort<P: HeldParts>(
        &mut self,
        error: Error,
        parts: &mut P,
        report: impl FnOnce(&mut P, Outcome),
    ) {
        if self.is_held() {
            self.lose(Loss::of(LossReason::Internal, &error), parts, report);
        } else {
            self.fail(error, parts, report);
        }
    }

    /// Ends the hold. The caller has to release the parts, and to call
    /// [`note_released`](Self::note_released) and [`end_release`](Self::end_release).
    ///
    /// # Errors
    /// `Lost`, once, or `NotHeld`.
    pub fn begin_release(&mut self, parts: &mut impl HeldParts) -> Result<()> {
        if let Some(error) = self.loss().map(lost_error) {
            self.state = State::Idle;
            return Err(error);
        }
        if !self.is_held() {
            return Err(not_held_error());
        }
        self.state = State::Releasing;
        parts.stop_waking();
        Ok(())
    }

    /// Notes that the releases of the parts have been sent.
    pub fn note_released(&mut self, parts: &mut impl HeldParts) {
        self.recipe.released(parts);
    }

    /// Notes that the releases of the parts have ended.
    pub fn end_release(&mut self) {
        debug_assert!(matches!(self.state, State::Releasing));
        self.state = State::Idle;
    }

    /// The period and the time limit begin only now. A failed acquire must leave no period, and the
    /// wait for later parts must not use up the time of the earlier ones.
    fn grant<P: HeldParts>(
        &mut self,
        granted: Granted,
        parts: &mut P,
        report: impl FnOnce(&mut P, Outcome),
    ) {
        if !self.hold_at_least.is_zero() {
            parts.begin_periods(self.hold_at_least);
        }
        if !self.hold_at_most.is_zero() && !Mutant::CompositeWithoutLimit.is_on() {
            parts.limit_holds(self.hold_at_most);
        }
        self.state = State::Held;
        report(parts, Outcome::Granted(granted));
    }

    /// The other parts stay held for the grace, while the program stops its work, or under a cover
    /// until its release. It hears of the loss first, because the grace may be zero.
    fn lose<P: HeldParts>(
        &mut self,
        loss: Loss,
        parts: &mut P,
        report: impl FnOnce(&mut P, Outcome),
    ) {
        parts.stop_waking();
        self.state = State::Lost(loss.clone());
        report(parts, Outcome::Lost(loss));
        let grace = if Mutant::FreePartsAtLoss.is_on() { Duration::ZERO } else { self.grace };
        if !parts.are_covered() {
            parts.release_at(parts.now() + grace);
        }
    }
}
