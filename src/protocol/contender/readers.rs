//! What a waiting reader knows of the other readers. It does not hear them, so it has only the server's counts.

/// Numbers of other readers, which hold or wait. They steer timers, and no grant depends on them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Readers {
    at_join: u32,
    fewest: u32,
    most: u32,
    latest: u32,
}

impl Readers {
    pub(super) fn at_join(others: u32) -> Self {
        Self { at_join: others, fewest: others, most: others, latest: others }
    }

    pub(super) fn note(&mut self, others: u32) {
        self.fewest = self.fewest.min(others);
        self.most = self.most.max(others);
        self.latest = others;
    }

    pub(super) fn others(&self) -> u32 {
        self.latest
    }

    /// Returns how many of the earlier readers can still be there.
    pub(super) fn most_ahead(&self) -> u32 {
        self.fewest
    }

    /// Returns how many are still there if the earliest have left first, as holders do.
    pub(super) fn likely_ahead(&self) -> u32 {
        self.at_join.saturating_sub(self.most - self.latest).min(self.fewest)
    }
}
