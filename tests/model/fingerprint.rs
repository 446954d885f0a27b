//! Fingerprints of 128 bits, one for each state.
//!
//! At 10^9 states the probability that any two share a fingerprint is about 1 in 10^21. So a state
//! counts as visited if its fingerprint is known.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// 128 bits in two halves. A `u128` would need a larger alignment.
pub type Fingerprint = [u64; 2];

const ODD: [u64; 2] = [0x9e37_79b9_7f4a_7c15, 0xd1b5_4a32_d192_ed03];

fn fold(a: u64, b: u64) -> u64 {
    let wide = u128::from(a) * u128::from(b);
    (wide as u64) ^ ((wide >> 64) as u64)
}

/// Two hash states. Each takes in every word with its own constants.
pub struct Mixer([u64; 2]);

impl Default for Mixer {
    fn default() -> Self {
        Self([0x2545_f491_4f6c_dd1d, 0x6a09_e667_f3bc_c909])
    }
}

impl Mixer {
    fn word(&mut self, word: u64) {
        let [one, two] = self.0;
        self.0 = [
            fold(one ^ word, ODD[0]).wrapping_add(word),
            fold(two ^ word.rotate_left(29), ODD[1]).wrapping_sub(word),
        ];
    }

    pub fn fingerprint(&self) -> Fingerprint {
        let [one, two] = self.0;
        [fold(one ^ two.rotate_left(17), ODD[1]), fold(two ^ one.rotate_left(41), ODD[0])]
    }
}

impl Hasher for Mixer {
    fn finish(&self) -> u64 {
        self.fingerprint()[0]
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.word(u64::from_le_bytes(*word));
        }
        let rest = rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        self.word(rest);
        self.word(bytes.len() as u64);
    }

    fn write_u8(&mut self, word: u8) {
        self.word(word.into());
    }

    fn write_u32(&mut self, word: u32) {
        self.word(word.into());
    }

    fn write_u64(&mut self, word: u64) {
        self.word(word);
    }

    fn write_usize(&mut self, word: usize) {
        self.word(word as u64);
    }

    fn write_isize(&mut self, word: isize) {
        self.word(word as u64);
    }
}

pub fn of_bytes(bytes: &[u8]) -> Fingerprint {
    let mut mixer = Mixer::default();
    mixer.write(bytes);
    mixer.fingerprint()
}

pub fn of_value(value: &impl Hash) -> Fingerprint {
    let mut mixer = Mixer::default();
    value.hash(&mut mixer);
    mixer.fingerprint()
}

/// A hasher for fingerprints. They are already well mixed, so the first word is the hash.
#[derive(Default)]
pub struct Taken(u64);

impl Hasher for Taken {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = u64::from_ne_bytes(
            bytes[..8].try_into().expect("a fingerprint has at least eight bytes"),
        );
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = fold(word, ODD[0]);
    }

    /// All fingerprints have the same length.
    fn write_usize(&mut self, _: usize) {}
}

pub type ByFingerprint<V> = HashMap<Fingerprint, V, BuildHasherDefault<Taken>>;
pub type ByWord<V> = HashMap<u64, V, BuildHasherDefault<Taken>>;

#[test]
fn different_bytes_have_different_fingerprints() {
    let mut seen = ByFingerprint::default();
    for n in 0..200_000u32 {
        let mut bytes = [0; 37];
        bytes[..4].copy_from_slice(&n.to_le_bytes());
        assert_eq!(seen.insert(of_bytes(&bytes), n), None);
    }
}
