//! Which channels of a semaphore have members.

use crate::base::error::{Error, Result, Status};

/// What one count says.
pub(super) struct Census {
    /// The slots without members.
    pub(super) free: Vec<usize>,
    pub(super) has_queue: bool,
    /// Whether a client is known to have the same number of permits.
    pub(super) knows_own_size: bool,
    /// For each number of permits, whether a client has it. Empty unless the census is full: they are most of its cost.
    sizes: Vec<bool>,
}

impl Census {
    /// How many channels lie between the slots and the sizes.
    pub(super) const BESIDE: usize = 3;

    pub(super) fn read(followed: &[bool], permits: usize) -> Result<Self> {
        let Some((slots, [gate, line, own, sizes @ ..])) = followed.split_at_checked(permits)
        else {
            return Err(Error::new(Status::Server, "the server has not counted all channels"));
        };
        let free = (0..permits).filter(|slot| !slots[*slot]).collect();
        Ok(Self { free, has_queue: *gate || *line, knows_own_size: *own, sizes: sizes.to_vec() })
    }

    pub(super) fn is_full(&self) -> bool {
        !self.sizes.is_empty()
    }

    /// Another number of permits that some client has.
    pub(super) fn other_size(&self, own: usize) -> Option<usize> {
        (1..)
            .zip(&self.sizes)
            .find(|(size, is_read)| **is_read && *size != own)
            .map(|(size, _)| size)
    }
}
