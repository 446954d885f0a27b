//! The names of the locks of which a semaphore is made.

use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::protocol::Names;

/// The most permits that a semaphore can have.
pub const MAX_PERMITS: u32 = 256;

/// The number in the name of the lobby. No semaphore has this size.
pub(super) const LOBBY: u32 = 0;

const SIZE_ENDING: &str = "-permits-";
/// The same for the places of a job.
const PLACES_ENDING: &str = "-places-";

pub(super) fn check_number(permits: u32) -> Result<()> {
    if !(1..=MAX_PERMITS).contains(&permits) {
        let text = format!("a semaphore has 1 to {MAX_PERMITS} permits, not {permits}");
        return Err(Error::new(Status::Invalid, text));
    }
    Ok(())
}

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
        let mut endings =
            inner.match_indices(SIZE_ENDING).chain(inner.match_indices(PLACES_ENDING));
        endings.find_map(|(at, ending)| {
            let size = inner[at + ending.len()..].split('{').next()?.parse().ok()?;
            let semaphore = Self::new(client, &inner[..at]).ok()?;
            let is_size = size <= MAX_PERMITS && (ending == SIZE_ENDING || size > 1);
            let fits =
                is_size && semaphore.beside(&format!("{ending}{size}")).ok()?.channel() == channel;
            fits.then_some((semaphore, size))
        })
    }

    /// The semaphore, if this is the channel of its slot 0.
    pub(super) fn of_first_slot(client: &'a Client, channel: &'a str) -> Option<Self> {
        let inner = channel.strip_prefix(client.pool.prefix())?;
        inner.match_indices("-permit-0").find_map(|(at, ending)| {
            let semaphore = Self::new(client, &inner[..at]).ok()?;
            (semaphore.beside(ending).ok()?.channel() == channel).then_some(semaphore)
        })
    }

    /// The lock that all holders of so many [places](Client::places) read.
    pub(super) fn size_of_places(&self, places: u32) -> Result<Names> {
        self.beside(&format!("{PLACES_ENDING}{places}"))
    }

    /// Whether this is the channel of such a lock.
    pub(super) fn is_of_places(&self, channel: &str, size: u32) -> bool {
        self.size_of_places(size).is_ok_and(|names| names.channel() == channel)
    }

    /// The sizes of both kinds: two for each number, from 1 on.
    pub(super) fn all_sizes(&self) -> Result<Vec<Names>> {
        (1..=MAX_PERMITS).flat_map(|size| [self.size(size), self.size_of_places(size)]).collect()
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
