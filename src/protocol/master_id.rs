//! Tells one master from the next.

/// The facts by which a client recognises a master.
#[derive(Clone, Copy, Debug)]
pub struct MasterId {
    /// The hash of the run id, which a server draws at each start. `None` if it refuses `INFO`.
    pub(crate) run: Option<u64>,
    /// The hash of the host and port.
    pub(crate) address: u64,
    /// `None` without sentinels.
    pub(crate) epoch: Option<u64>,
}

impl MasterId {
    /// Whether a restart or a failover certainly lies between the two.
    pub(crate) fn differs_from(self, other: Self) -> bool {
        let differ = |own: Option<u64>, its: Option<u64>| Some(own? != its?);
        differ(self.epoch, other.epoch) == Some(true)
            || differ(self.run, other.run).unwrap_or(!self.has_address_of(other))
    }

    /// Whether [`differs_from`](Self::differs_from) would show a restart between the two.
    pub(crate) fn shows_restart_since(self, other: Self) -> bool {
        self.run.is_some() && other.run.is_some()
    }

    pub(crate) fn has_address_of(self, other: Self) -> bool {
        self.address == other.address
    }
}
