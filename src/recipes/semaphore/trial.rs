//! Tries one slot that looks free, and checks the number of permits.

use std::time::Instant;

use super::config::{SIZE, SLOTS, SemaphoreConfig, is_taken};
use super::slot_count::{Counting, Scope};
use crate::base::error::Result;
use crate::lock::driver::{Limit, Parts};

/// Reads the lock with the own number of permits, and then counts the other numbers. So of two clients that come at the same
/// time with different numbers, at least one sees the other.
pub(super) enum SizeCheck {
    Joining,
    Counting(Counting),
    Agreed,
    Disputed,
}

impl SizeCheck {
    /// Goes on. If it `yields`, any client at the gate counts as one with another number.
    pub(super) fn advance(
        &mut self,
        yields: bool,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        limit: Limit,
    ) -> Result<()> {
        if matches!(self, Self::Joining) && limit.acquire(parts, SIZE)? {
            let sizes =
                Counting::new(SIZE, Scope { sizes: true, queue: yields, ..Scope::default() });
            *self = if config.options.resizable { Self::Agreed } else { Self::Counting(sizes) };
        }
        if let Self::Counting(counting) = self
            && let Some(count) = counting.advance(config, parts, limit)?
        {
            *self = if count.other_size.is_some() || count.has_queue {
                Self::Disputed
            } else {
                Self::Agreed
            };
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
    /// Whether no other client had its number of permits. Up to version 0.4.0, the holder of the gate counts the numbers only
    /// before it reads its own. So it may have seen none.
    is_first: bool,
    /// When the slot's members have to have answered.
    answer_by: Option<Instant>,
}

impl Trial {
    pub(super) fn new(slot: usize, is_first: bool) -> Self {
        Self { slot, size: SizeCheck::Joining, is_first, answer_by: None }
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
        self.size.advance(self.is_first, config, parts, limit)?;
        Ok(match self.size {
            SizeCheck::Disputed => Some(Outcome::OtherSize),
            SizeCheck::Agreed if is_held => Some(Outcome::Held),
            // The server has answered by now. So a member may be silent.
            SizeCheck::Agreed => {
                let answer_by = *self.answer_by.get_or_insert(parts.now() + config.patience());
                parts.is_due(answer_by).then_some(Outcome::Taken)
            }
            SizeCheck::Joining | SizeCheck::Counting(_) => None,
        })
    }
}
