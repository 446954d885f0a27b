//! The keys of the node: counters that can expire.

use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Counter {
    value: i64,
    expires_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    counters: BTreeMap<Vec<u8>, Counter>,
    now_ms: u64,
    /// When a counter reaches the first value of such a pair, it is set to the second one. That
    /// happens once.
    pub jumps: Vec<(i64, i64)>,
}

impl Keys {
    /// Sets the time by the server's clock.
    pub fn advance(&mut self, now: Duration) {
        self.now_ms = now.as_millis() as u64;
    }

    /// Removes all keys. The clock goes on.
    pub fn clear(&mut self) {
        self.counters.clear();
    }

    /// The time in milliseconds.
    pub fn now(&self) -> u64 {
        self.now_ms
    }

    fn find(&mut self, key: &[u8]) -> Option<&mut Counter> {
        self.counters.get_mut(key).filter(|it| it.expires_ms.is_none_or(|at| at > self.now_ms))
    }

    /// The keys without an expiry.
    pub fn lasting(&self) -> impl Iterator<Item = &[u8]> {
        let lasting = self.counters.iter().filter(|(_, counter)| counter.expires_ms.is_none());
        lasting.map(|(key, _)| key.as_slice())
    }

    /// `INCR`
    pub fn increment(&mut self, key: &[u8]) -> i64 {
        let mut counter = self.find(key).map(std::mem::take).unwrap_or_default();
        counter.value += 1;
        let value = counter.value;
        if let Some(at) = self.jumps.iter().position(|(from, _)| *from == value) {
            counter.value = self.jumps.remove(at).1;
        }
        self.counters.insert(key.to_vec(), counter);
        value
    }

    /// `GET`
    pub fn get(&mut self, key: &[u8]) -> Option<i64> {
        self.find(key).map(|counter| counter.value)
    }

    /// `SET`
    pub fn set(&mut self, key: &[u8], value: i64) {
        self.counters.insert(key.to_vec(), Counter { value, expires_ms: None });
    }

    /// `EXPIRE`
    pub fn expire(&mut self, key: &[u8], seconds: u64) -> bool {
        self.expire_at(key, self.now_ms + seconds * 1_000)
    }

    /// `PEXPIREAT`
    pub fn expire_at(&mut self, key: &[u8], at: u64) -> bool {
        self.find(key).map(|counter| counter.expires_ms = Some(at)).is_some()
    }

    /// `EXPIRE` with `GT`
    pub fn prolong(&mut self, key: &[u8], seconds: u64) -> bool {
        let expires = self.find(key).and_then(|counter| counter.expires_ms);
        expires.is_some_and(|at| at < self.now_ms + seconds * 1_000) && self.expire(key, seconds)
    }
}
