//! The ids of members, connections and response channels, and the tickets of the line.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::name::{Name, hex};

/// The id of a member, for one attempt to get the lock: 128 bits, 32 lower-case hex digits on the
/// wire.
///
/// The id begins with the time, like a UUIDv7, so ids sort by arrival. The second half has the
/// [announced time](super::announced_in) and random bits.
// With the alignment of 16 bytes that a u128 has, the states of a member would have 50 bytes more
// of padding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(Rust, packed(8))]
pub struct HolderId(pub u128);

impl HolderId {
    /// The id that a leaving member puts in its `left` event in place of its own, if waiters must
    /// not take the lock without a new ping and key check. No member has this id, so waiters remove
    /// nobody from their rosters. It is lower than all real ids, so they still see that somebody
    /// ahead of them has left, and count the members sooner.
    ///
    /// cbindgen:ignore
    pub const NOBODY: Self = Self(0);

    /// Returns a new id for this member that sorts right after `other`. Ids sort by the time in
    /// their first half, so only that half changes. The second half, with the announced time and
    /// the random bits, stays.
    pub fn just_after(self, other: Self) -> Self {
        const RANDOM: u128 = (1 << 64) - 1;
        const FRACTION: u128 = 0xfff << 64;
        const LAST: u128 = u128::MAX >> 80;
        // Add one to the time in `other`, which consists of milliseconds and a fraction. A plain
        // addition is wrong if the fraction overflows, because the UUID's four version bits lie
        // between the two.
        let carried = match (other.0 >> 80, other.0 & FRACTION) {
            // `other` has the highest time that an id can hold. Keep that time: adding to it would
            // wrap around to a low id.
            (LAST, FRACTION) => other.0 & !RANDOM,
            (millis, FRACTION) => (millis + 1) << 80 | (other.0 >> 76 & 0xf) << 76,
            _ => (other.0 & !RANDOM) + (1 << 64),
        };
        Self(carried | self.0 & RANDOM)
    }

    /// Returns this id with a time that is later by `span`.
    pub fn later(self, span: Duration) -> Self {
        let millis = span.as_millis().min(u128::MAX >> 80);
        Self(
            (self.0 >> 80).saturating_add(millis).min(u128::MAX >> 80) << 80
                | self.0 & (u128::MAX >> 48),
        )
    }

    /// Returns the 32 hex digits.
    pub fn hex(self) -> [u8; 32] {
        hex(self.0)
    }

    /// Reads exactly 32 lower-case hex digits. Returns `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        // Without branches, because the processor cannot predict random digits.
        let is_upper = text.bytes().fold(false, |found, byte| found | byte.is_ascii_uppercase());
        if text.len() != 32 || is_upper {
            return None;
        }
        uuid::Uuid::try_parse(text).ok().map(|id| Self(id.as_u128()))
    }
}

impl fmt::Display for HolderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Name::with_id("", self.0).fmt(f)
    }
}

impl fmt::Debug for HolderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The id of a shared connection: 128 bits, 32 lower-case hex digits on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(Rust, packed(8))]
pub struct SharedConnectionId(pub u128);

impl SharedConnectionId {
    /// Reads exactly 32 lower-case hex digits. Returns `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        HolderId::parse(text).map(|id| Self(id.0))
    }
}

impl fmt::Display for SharedConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HolderId(self.0).fmt(f)
    }
}

/// The number that gives a waiter its place in the line, from 1. The server counts the tickets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

impl Ticket {
    /// Tickets are grouped in blocks of 16^`level` consecutive ones, and each block has a channel.
    /// Returns the number in the channel name of the block that contains this ticket.
    pub fn block(self, level: u64) -> Self {
        Self(level << 56 | self.0 >> (4 * level))
    }

    /// All tickets are below this limit, because scripts on the server count in floating-point
    /// numbers.
    pub(crate) const LIMIT: u64 = 1 << 52;

    /// Returns the ticket after this one.
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// The id that another member sends. Foreign members may send any string.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MemberId {
    /// 32 lower-case hex digits. All known versions send this form.
    Hex(HolderId),
    /// Any other string.
    Text(Arc<str>),
    /// The n-th answer to one ping that has no id.
    Legacy(u32),
}

impl MemberId {
    /// Reads the id of a record. Every string is an id.
    pub fn parse(text: &str) -> Self {
        match HolderId::parse(text) {
            Some(id) => Self::Hex(id),
            None => Self::Text(text.into()),
        }
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hex(id) => id.fmt(f),
            Self::Text(text) => f.write_str(text),
            Self::Legacy(n) => write!(f, "legacy-{n}"),
        }
    }
}

/// Sorts by the written form, as all other members do.
impl Ord for MemberId {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Hex(a), Self::Hex(b)) => a.cmp(b),
            _ => self.to_string().cmp(&other.to_string()),
        }
    }
}

impl PartialOrd for MemberId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The response channel of a ping.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ReplyTo {
    /// `<channel>-<32 hex>`, the form of all known versions. Only the hex part is stored.
    Token(u128),
    /// Any other channel name.
    Name(Arc<str>),
}
