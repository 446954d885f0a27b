//! One client asks the holders of all slots for a sign of life, on behalf of all waiters. It does so while it waits in the queue,
//! or after it has got its own slots and before it reports the grant.
//!
//! The client waits at each used slot until the holder answers. A silent holder makes it begin a reap scan, which leaves a note
//! on the server. A later check finds the note, and can reap the holder.

use std::time::{Duration, Instant};

use super::config::{SLOTS, SemaphoreConfig};
use super::slot_count::{Counting, Scope};
use crate::lock::driver::{ConnectionId, Limit, Parts};
use crate::protocol::HoldTimeouts;

/// The check delays the grant of a permit. So it lasts only as long as a reap scan needs to leave a note or act on one: a fixed
/// time, plus some round trips.
const NOTE_TIME: Duration = Duration::from_millis(250);
const NOTE_ROUND_TRIPS: u32 = 20;
const LONGEST: Duration = Duration::from_millis(1_500);

pub(super) struct HolderCheck {
    /// The count that finds the used slots; `None` once it is done. Only those are joined: joining a free slot could take it from
    /// a waiter to which the server has offered it.
    counting: Option<Counting>,
    unanswered: Vec<usize>,
    /// The connection on which this check waits at the slots' lock channels for their holders to answer.
    pub(super) connection: Option<ConnectionId>,
    begun: Instant,
    ends_at: Instant,
}

impl HolderCheck {
    /// Begins a check of all slots but the `own` ones. The slots are counted on the connection of `part`.
    pub(super) fn new(
        part: usize,
        own: &[usize],
        config: &SemaphoreConfig,
        limit: Limit,
        now: Instant,
    ) -> Self {
        // No note is stored about a silent holder that has no session timeout, so a later check would have to time its silence
        // from the start. To reap such a holder, a single check has to last longer than `unavailable_timeout`.
        let time = limit.bounded(now + config.patience() * 3).saturating_duration_since(now);
        // If the client already holds the slots that it needs (`own`), its program waits only for the end of this check of the
        // other holders. So give the check half the time.
        let time = if own.is_empty() { time } else { time / 2 };
        let mut counting = Counting::new(part, Scope { slots: true, ..Scope::default() });
        counting.is_of_crowd = true;
        Self {
            counting: Some(counting),
            unanswered: (0..config.permits()).filter(|slot| !own.contains(slot)).collect(),
            connection: None,
            begun: now,
            ends_at: now + time.min(LONGEST),
        }
    }

    /// Continues the check, and returns `true` once it has left all checked slots. Errors are ignored, so that they cannot cost
    /// the acquire its permit.
    pub(super) fn advance(&mut self, config: &SemaphoreConfig, parts: &mut dyn Parts) -> bool {
        let (limit, is_over) = (Limit::Until(self.ends_at), parts.is_due(self.ends_at));
        if let Some(counting) = &mut self.counting {
            match counting.advance(config, parts, limit) {
                Ok(Some(count)) => self.unanswered.retain(|slot| !count.free.contains(slot)),
                Ok(None) => return is_over,
                Err(_) => return true,
            }
            self.counting = None;
            if let HoldTimeouts::Session { .. } = config.options.timeouts() {
                let round_trip = parts.now() - self.begun;
                self.ends_at =
                    self.ends_at.min(self.begun + NOTE_TIME + round_trip * NOTE_ROUND_TRIPS);
                return self.advance(config, parts);
            }
        }
        self.unanswered.retain(|slot| {
            let part = SLOTS + slot;
            let stays = !is_over
                && matches!(limit.acquire(parts, part), Ok(false))
                && !parts.wait_status(part).is_blocked();
            self.connection = self.connection.or_else(|| parts.connection(part));
            if !stays {
                parts.give_up(part);
            }
            stays
        });
        self.unanswered.is_empty()
    }
}
