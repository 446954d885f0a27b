//! Tries one slot that looks free, and checks the number of permits.

use std::time::Instant;

use super::config::{SIZE, SLOTS, SemaphoreConfig, is_taken};
use super::slot_count::{Counting, Scope};
use crate::base::error::Result;
use crate::lock::driver::{Limit, Parts};

/// Checks that no other client has a different number of permits. Each number has a "size lock",
/// which its clients hold as readers. This joins ours, and counts the members of the others in the
/// same round trip. The server runs the count after the join. So of two clients that come at the
/// same time with different numbers, at least one sees the other.
pub(super) enum SizeCheck {
    Open { counting: Counting, is_held: bool },
    Agreed,
    Disputed,
}

impl SizeCheck {
    /// Begins the check that no client uses a different number of permits. With `yields`, the check
    /// also fails if any client waits at the gate, whatever its number.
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
        // Count again after each join. While we were off the size lock, a client with another
        // number may have come and seen nobody.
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

pub(super) enum Outcome {
    Held,
    /// Another client comes first, or the server pauses.
    Taken,
    /// A client may have another number of permits.
    OtherSize,
}

/// An attempt to take one slot, without waiting for other members.
pub(super) struct SlotAttempt {
    pub(super) slot: usize,
    size: SizeCheck,
    /// By when the slot's members have to answer. After that the slot counts as taken.
    answer_by: Option<Instant>,
}

impl SlotAttempt {
    /// `is_first` says that no other client was seen with our number of permits. The attempt then
    /// gives up if any client is at the gate, because that client may have another number. Up to
    /// version 0.4.0, a client checks the size locks of others only before it joins its own. So it
    /// could miss our number while we miss its number.
    pub(super) fn new(slot: usize, is_first: bool) -> Self {
        Self { slot, size: SizeCheck::new(is_first), answer_by: None }
    }

    /// Continues the attempt. If it ends without the slot, the slot and the size lock are given up.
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
        if !is_held && parts.wait_status(SLOTS + self.slot).is_blocked() {
            return Ok(Some(Outcome::Taken));
        }
        self.size.advance(config, parts, limit)?;
        Ok(match self.size {
            SizeCheck::Disputed => Some(Outcome::OtherSize),
            SizeCheck::Agreed if is_held => Some(Outcome::Held),
            // The server has answered the check of the number of permits, so it works. Yet the slot
            // is neither granted nor refused, so one of its members may be silent. Wait a limited
            // time, and then treat the slot as taken.
            SizeCheck::Agreed => {
                let answer_by = *self.answer_by.get_or_insert(parts.now() + config.patience());
                parts.is_due(answer_by).then_some(Outcome::Taken)
            }
            SizeCheck::Open { .. } => None,
        })
    }
}
