//! The table of the states that the search has visited.
//!
//! It has tens of millions of entries, so most lookups miss the cache. [`Seen::fetch`] reads many
//! entries at a time, which takes hardly longer than one. That needs the place of an entry, which
//! the hash tables of the standard library do not tell.

use std::hint::black_box;

use crate::fingerprint::Fingerprint;

/// An open hash table. An entry has the upper 96 bits of a fingerprint, and below them the number
/// of the state plus 1. An empty one is 0. At 10^8 states the probability that any two have the
/// same 96 bits is about 1 in 10^13.
pub struct Seen {
    entries: Vec<u128>,
    len: usize,
    /// The place of a fingerprint are its upper bits: it is shifted right by this.
    shift: u32,
}

impl Default for Seen {
    fn default() -> Self {
        Self::with_bits(12)
    }
}

impl Seen {
    fn with_bits(bits: u32) -> Self {
        Self { entries: vec![0; 1 << bits], len: 0, shift: u128::BITS - bits }
    }

    /// Brings the entries of these fingerprints into the cache.
    pub fn fetch(&self, fingerprints: impl Iterator<Item = Fingerprint>) {
        let places = fingerprints.map(|fingerprint| self.place(whole(fingerprint)));
        black_box(places.fold(0, |all, place| all ^ self.entries[place]));
    }

    /// Returns the number of a state. A new state gets the number `next`.
    pub fn number(&mut self, fingerprint: Fingerprint, next: u32) -> u32 {
        if self.len * 8 > self.entries.len() * 5 {
            self.grow();
        }
        let key = whole(fingerprint) >> 32 << 32;
        let place = self.find(key);
        let entry = &mut self.entries[place];
        if *entry == 0 {
            *entry = key | u128::from(next + 1);
            self.len += 1;
        }
        *entry as u32 - 1
    }

    fn place(&self, key: u128) -> usize {
        (key >> self.shift) as usize
    }

    /// Returns the place of the entry with this key, or the empty place where it belongs.
    fn find(&self, key: u128) -> usize {
        let mut place = self.place(key);
        while self.entries[place] != 0 && self.entries[place] >> 32 != key >> 32 {
            place = (place + 1) % self.entries.len();
        }
        place
    }

    fn grow(&mut self) {
        let mut larger = Self::with_bits(u128::BITS - self.shift + 1);
        for entry in self.entries.iter().filter(|entry| **entry != 0) {
            let place = larger.find(entry >> 32 << 32);
            larger.entries[place] = *entry;
        }
        larger.len = self.len;
        *self = larger;
    }
}

fn whole([high, low]: Fingerprint) -> u128 {
    u128::from(high) << 64 | u128::from(low)
}

#[test]
fn each_state_keeps_its_number() {
    let mut seen = Seen::default();
    let fingerprint = |n: u32| crate::fingerprint::of_bytes(&n.to_le_bytes());
    for n in 0..100_000 {
        assert_eq!(seen.number(fingerprint(n), n), n);
    }
    seen.fetch((0..10).map(fingerprint));
    for n in 0..100_000 {
        assert_eq!(seen.number(fingerprint(n), u32::MAX - 1), n);
    }
}
