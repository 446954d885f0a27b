//! Judges whether a server evicts keys when it is full. Periods and reservations are keys with an
//! expiry, so every policy but `noeviction` can remove them.

use super::finding::Finding;
use super::seen::{Map, Reading, number};

const NAME: &str = "maxmemory-policy";
pub(super) const FIX: &str = "CONFIG SET maxmemory-policy noeviction";

/// A server's `maxmemory-policy`, and whether `maxmemory` is set. Without that limit the policy has
/// no effect.
pub(super) struct Policy<'a> {
    pub(super) name: &'a str,
    is_limited: bool,
}

impl<'a> Policy<'a> {
    /// Reads the policy from the reply to `CONFIG GET`, or else from that to `INFO memory`, because
    /// many providers do not allow `CONFIG`.
    pub(super) fn of(config: &'a Reading, memory: &'a Map) -> Option<Self> {
        let read = |map: &'a Map, key| {
            Some(Self { name: map.get(key)?, is_limited: number(map, "maxmemory")? > 0 })
        };
        let set = config.as_ref().ok().and_then(|config| read(config, NAME));
        set.or_else(|| read(memory, "maxmemory_policy"))
    }

    pub(super) fn evicts(&self) -> bool {
        self.is_limited && self.name != "noeviction"
    }

    pub(super) fn judge(self) -> Finding {
        if !self.evicts() {
            return Finding::fine(NAME, self.name);
        }
        let why = "a server that is out of memory may evict the keys of hold periods and reservations: \
             a job then runs twice in its hold period, and a holder with reconnect loses its lock";
        Finding::warning(NAME, self.name, why, FIX)
    }
}
