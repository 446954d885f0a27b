//! What `src/redis/scripts/period.lua` does, for servers without Lua.

use super::reservations::{Reservations, parts};
use crate::redis::reservations::PERIOD_FIELD;

impl Reservations {
    /// Stores a period in the hash `key`, which keeps the lock taken until `expiry`. A period that ends later is left as it is.
    pub(super) fn begin_period(&mut self, key: &[u8], now: u64, expiry: u64, pong: &[u8]) {
        let fields = &mut self.hash_until(key, now, expiry).fields;
        let entry = fields.entry(PERIOD_FIELD.into()).or_default();
        if parts(entry).is_none_or(|(_, other, _)| other <= expiry) {
            *entry = [format!("0 {expiry} ").as_bytes(), pong].concat();
        }
    }
}
