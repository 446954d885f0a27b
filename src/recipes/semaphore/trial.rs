//! Tries one slot that looks free, and checks the number of permits.

use std::time::Instant;

use super::config::{SIZE, SLOTS, SemaphoreConfig, is_taken};
use super::slot_count::{Counting, Scope};
use crate::base::error::Result;
use crate::lock::driver::{Limit, Parts};

/// Reads the lock with the own number of permits, and counts the other numbers in the same round trip. The server runs the count
/// after the join. So of two clients that come at the same time with different numbers, at least one sees the other.
pub(super) enum SizeCheck {
    Open { counting: Counting, is_held: bool },
    Agreed,
    Disputed,
}

impl SizeCheck {
    /// If the check `yields`, any client at the gate counts as one with another number.
    pub(super) fn new(yields: bool) -> Self {
        let scope = Scope { sizes: true, queue: yields, ..Scope::default() };
        Self::Open { counting: Counting::new(SIZE, scope), is_held: false }
    }

    pub(super) fn advance(
        &mut self,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        limit: Limit,
    ) -> Result<()> {
        let Self::Open { counting, is_held } = self else { return Ok(()) };
        *is_held = *is_held || limit.acquire(parts, SIZE)?;
        if config.options.resizable {
            if *is_held {
                *self = Self::Agreed;
            }
            return Ok(());
        }
        // While the part was off its lock channel, a client with another number may have come and seen nobody.
        if parts.take_joined(SIZE) {
            counting.repeat();
        }
        if !*is_held {
            counting.ask(config, parts);
        } else if let Some(count) = counting.advance(config, parts, limit)? {
            let is_disputed = count.other_size.is_some() || count.has_queue;
            *self = if is_disputed { Self::Disputed } else { Self::Agreed };
        }
        Ok(())
    }
}

/// How a trial has ended.
pub(super) enum Outcome {
    Held,
    /// Another client comes first, or the server pauses.
    Taken,
    /// A client may have another number of permits.
    OtherSize,
}

/// The attempt at one slot. It does not wait for other members.
pub(super) struct Trial {
    pub(super) slot: usize,
    size: SizeCheck,
    /// When the slot's members have to have answered.
    answer_by: Option<Instant>,
}

impl Trial {
    /// A trial `is_first` if no other client had its number of permits, and then yields to the gate. Up to version 0.4.0, the
    /// holder of the gate counts the numbers only before it reads its own. So it may have seen none.
    pub(super) fn new(slot: usize, is_first: bool) -> Self {
        Self { slot, size: SizeCheck::new(is_first), answer_by: None }
    }

    /// Goes on. If it ends without the slot, it has given up its parts.
    pub(super) fn advance(
        &mut self,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        limit: Limit,
    ) -> Result<Option<Outcome>> {
        let outcome = self.decide(config, parts, limit)?;
        if let Some(Outcome::Taken | Outcome::OtherSize) = outcome {
            parts.give_up_from(SIZE);
        }
        Ok(outcome)
    }

    fn decide(
        &mut self,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        limit: Limit,
    ) -> Result<Option<Outcome>> {
        let is_held = match limit.acquire(parts, SLOTS + self.slot) {
            Err(error) if is_taken(&error) => return Ok(Some(Outcome::Taken)),
            is_held => is_held?,
        };
        if !is_held && parts.progress(SLOTS + self.slot).is_blocked() {
            return Ok(Some(Outcome::Taken));
        }
        self.size.advance(config, parts, limit)?;
        Ok(match self.size {
            SizeCheck::Disputed => Some(Outcome::OtherSize),
            SizeCheck::Agreed if is_held => Some(Outcome::Held),
            // The server has answered by now. So a member may be silent.
            SizeCheck::Agreed => {
                let answer_by = *self.answer_by.get_or_insert(parts.now() + config.patience());
                parts.is_due(answer_by).then_some(Outcome::Taken)
            }
            SizeCheck::Open { .. } => None,
        })
    }
}
