//! The reservations at a server that is not Redis: what the script in `src/resp/reservations.rs` does, in Rust. The
//! simulator uses it, too.

use std::collections::BTreeMap;

use crate::resp::{RESERVE, RESERVE_HASH};

/// What the script finds out about its server. Times are in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Master {
    /// The time by the server's clock.
    pub now: u64,
    /// Changes with each start and each promotion.
    pub epoch: u64,
    /// For how long the server is known to be the master.
    pub age: u64,
}

/// The keys with reservations.
#[derive(Clone, Debug, Default)]
pub struct Reservations(BTreeMap<Vec<u8>, Key>);

#[derive(Clone, Debug, Default)]
struct Key {
    expires: u64,
    entries: BTreeMap<Vec<u8>, Entry>,
}

#[derive(Clone, Debug)]
struct Entry {
    epoch: u64,
    expires: u64,
    pong: Vec<u8>,
}

impl Reservations {
    /// Executes a command that has a number as its reply, if it is about reservations. `count` returns the number of
    /// subscribers of a channel.
    pub fn execute(
        &mut self,
        words: &[&[u8]],
        master: Master,
        count: impl Fn(&[u8]) -> usize,
    ) -> Option<i64> {
        match words {
            [b"EXISTS", keys @ ..] => {
                Some(keys.iter().filter(|key| self.find(key, master.now).is_some()).count() as i64)
            }
            [b"HDEL", key, id] => Some(
                self.find(key, master.now).and_then(|key| key.entries.remove(*id)).is_some().into(),
            ),
            [b"EVAL" | b"EVALSHA", script, b"1", arguments @ ..]
                if [RESERVE, RESERVE_HASH.as_str()].map(str::as_bytes).contains(script) =>
            {
                self.claim(arguments, master, count)
            }
            _ => None,
        }
    }

    /// Returns the fields and the values of a key.
    pub fn list(&mut self, key: &[u8], now: u64) -> Vec<(Vec<u8>, Vec<u8>)> {
        let entries = self.find(key, now).into_iter().flat_map(|key| &key.entries);
        let value = |Entry { epoch, expires, pong }: &Entry| {
            [format!("{epoch:x} {expires} ").as_bytes(), pong].concat()
        };
        entries.map(|(id, entry)| (id.clone(), value(entry))).collect()
    }

    fn find(&mut self, name: &[u8], now: u64) -> Option<&mut Key> {
        if self.0.get(name).is_some_and(|key| key.expires < now || key.entries.is_empty()) {
            self.0.remove(name);
        }
        self.0.get_mut(name)
    }

    fn claim(
        &mut self,
        arguments: &[&[u8]],
        Master { now, epoch, age }: Master,
        count: impl Fn(&[u8]) -> usize,
    ) -> Option<i64> {
        let &[own, claim, id, life, pong, other, reads, _, ref early @ ..] = arguments else {
            return None;
        };
        let life: u64 = std::str::from_utf8(life).ok()?.parse().ok()?;
        if !self.find(own, now).is_some_and(|key| key.entries.contains_key(id)) {
            let (wait, reads) = (life.saturating_sub(age), reads == b"1");
            let rivals = if reads { &[other][..] } else { &[other, own] };
            let counts =
                |key: &mut Key| wait == 0 || key.entries.values().any(|entry| entry.epoch == epoch);
            if rivals.iter().any(|name| self.find(name, now).is_some_and(counts)) {
                return Some(-1);
            }
            match (claim, wait, early) {
                (b"renewal", 0, _) => return Some(-2),
                (b"renewal", ..) => rivals.iter().for_each(|name| drop(self.0.remove(*name))),
                (_, 1.., _) => return Some(wait as i64),
                (_, _, [_, members, readers, line])
                    if count(members) + count(line) > count(readers) * usize::from(reads) =>
                {
                    return Some(-3);
                }
                _ => {}
            }
        }
        let key = self.0.entry(own.to_vec()).or_default();
        key.expires = key.expires.max(now + life);
        for entry in key.entries.values_mut().filter(|entry| entry.epoch != epoch) {
            (entry.epoch, entry.expires) = (epoch, key.expires);
        }
        key.entries.retain(|_, entry| entry.expires >= now);
        key.entries.insert(id.to_vec(), Entry { epoch, expires: now + life, pong: pong.to_vec() });
        Some(0)
    }
}
