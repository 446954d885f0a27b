//! Random choices for tests. All of them come from one seed, which repeats them.
#![allow(dead_code)]

use std::time::{SystemTime, UNIX_EPOCH};

/// The generator is SplitMix64.
#[derive(Clone)]
pub struct Dice {
    seed: u64,
    state: u64,
}

impl Dice {
    /// Takes the seed from `PORTALOCK_SEED` or the clock, and prints it.
    pub fn new() -> Self {
        let seed = std::env::var("PORTALOCK_SEED").ok().and_then(|seed| seed.parse().ok());
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64;
        let seed = seed.unwrap_or_else(now);
        println!("PORTALOCK_SEED={seed}");
        Self::with_seed(seed)
    }

    pub fn with_seed(seed: u64) -> Self {
        Self { seed, state: seed.wrapping_mul(0x2545_f491_4f6c_dd1d) }
    }

    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// An independent sequence for another thread.
    pub fn child(&mut self, number: u64) -> Self {
        Self::with_seed(self.word() ^ number)
    }

    pub fn word(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number from 0 up to `limit`, without `limit`.
    pub fn below(&mut self, limit: u64) -> u64 {
        ((u128::from(self.word()) * u128::from(limit)) >> 64) as u64
    }

    /// Returns a number from `from` up to `to`, both included.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to - from + 1)
    }

    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    /// Returns a number that is mostly near `from`, but sometimes far from it.
    pub fn skewed(&mut self, from: u64, to: u64) -> u64 {
        let (one, other, third) = (self.between(from, to), self.between(from, to), self.word());
        if third.is_multiple_of(4) { one } else { one.min(other).min(self.between(from, to)) }
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for at in (1..items.len()).rev() {
            items.swap(at, self.index(at + 1));
        }
    }
}
