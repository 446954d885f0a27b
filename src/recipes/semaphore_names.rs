//! The names of the locks of which a semaphore is made.

use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::protocol::Names;

/// The most permits that a semaphore can have.
pub const MAX_PERMITS: u32 = 256;

/// The number in the name of the lobby. No semaphore has this size.
pub(super) const LOBBY: u32 = 0;

const SIZE_ENDING: &str = "-permits-";

/// The names of one semaphore.
pub(super) struct SemaphoreNames<'a> {
    client: &'a Client,
    pub(super) name: &'a str,
    /// The lock at which waiters queue.
    pub(super) gate: Names,
}

impl<'a> SemaphoreNames<'a> {
    pub(super) fn new(client: &'a Client, name: &'a str) -> Result<Self> {
        Ok(Self { client, name, gate: client.names_of(name)? })
    }

    /// The semaphore and the number of permits, if this is the channel of a [size](Self::size).
    pub(super) fn of_size(client: &'a Client, channel: &'a str) -> Option<(Self, u32)> {
        let inner = channel.strip_prefix(client.pool.prefix())?;
        inner.match_indices(SIZE_ENDING).find_map(|(at, _)| {
            let size = inner[at + SIZE_ENDING.len()..].split('{').next()?.parse().ok()?;
            let semaphore = Self::new(client, &inner[..at]).ok()?;
            let fits = size <= MAX_PERMITS && semaphore.size(size).ok()?.channel() == channel;
            fits.then_some((semaphore, size))
        })
    }

    /// The lock that all holders read if there are so many permits.
    pub(super) fn size(&self, permits: u32) -> Result<Names> {
        self.beside(&format!("{SIZE_ENDING}{permits}"))
    }

    /// Those locks for 1 to [`MAX_PERMITS`] permits.
    pub(super) fn sizes(&self) -> Result<Vec<Names>> {
        (1..=MAX_PERMITS).map(|permits| self.size(permits)).collect()
    }

    /// The locks of the slots.
    pub(super) fn slots(&self, permits: u32) -> Result<Vec<Names>> {
        (0..permits).map(|slot| self.beside(&format!("-permit-{slot}"))).collect()
    }

    /// The lock with this ending. In a cluster it is in the slot of the gate, so that one command counts all of them.
    fn beside(&self, end: &str) -> Result<Names> {
        let Self { client, name, gate } = self;
        let has_braces = gate.channel().contains(['{', '}']);
        let names = match gate.slot() {
            Some(_) if !has_braces => {
                client.names_of(&format!("{name}{end}{{{}}}", gate.channel()))
            }
            _ => client.names_of(&format!("{name}{end}")),
        };
        let invalid = |text: String| Error::new(Status::Invalid, text);
        let names = names.map_err(|error| invalid(format!("with {end} behind it, {error}")))?;
        let text = "in a cluster the name of a semaphore can have braces only as a hash tag";
        (names.slot() == gate.slot()).then_some(names).ok_or_else(|| invalid(text.to_owned()))
    }
}
