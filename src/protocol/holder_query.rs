//! An observer's ping that only holders need to answer. Only the name of its response channel tells
//! it from other pings, so members of earlier versions answer it like any other.

use super::id::HolderId;

/// Identifies a ping that only holders need to answer: the highest 56 bits of the token, the number
/// that names the channel for the answers. No other ping has this value there, because its token
/// begins with the time.
const MARK: u128 = 1 << 7;
/// If many readers hold the lock, only a random sample of them answers a `HolderQuery`. On average
/// the sample has at least this many readers.
const SAMPLE: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct HolderQuery {
    /// Each reader that holds the lock answers with a probability of 1 in 2^`sample_bits`, so that
    /// many readers do not all answer.
    sample_bits: u8,
    random: u64,
}

impl HolderQuery {
    pub(super) fn new(asker: HolderId, members: u64) -> Self {
        let sample_bits = (members / SAMPLE).clamp(1, 1 << 15).ilog2() as u8;
        Self { sample_bits, random: (asker.0 ^ asker.0 >> 64) as u64 }
    }

    pub(super) fn token(self) -> u128 {
        MARK << 72 | u128::from(self.sample_bits) << 64 | u128::from(self.random)
    }

    pub(super) fn of_token(token: u128) -> Option<Self> {
        (token >> 72 == MARK)
            .then_some(Self { sample_bits: (token >> 64) as u8 & 15, random: token as u64 })
    }

    /// Whether a reader with this random number is in the sample.
    pub(super) fn picks(self, reader: u32) -> bool {
        (self.random ^ u64::from(reader)).trailing_zeros() >= self.sample_bits.into()
    }
}
