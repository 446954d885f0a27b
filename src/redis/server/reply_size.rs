//! Limits the size of one reply or message. The parser keeps an incomplete one in memory, so a reply
//! without an end would abort the process.

use super::connection_error::ConnectionError;

const MB: u64 = 1 << 20;
/// The limit for a connection's first reply, which answers the login with a few hundred bytes.
const FIRST: u64 = MB;
/// The limit for later replies. A list of half a million connections fits.
const LATER: u64 = 256 * MB;
/// What each line adds to the size. A list's item has three bytes or more on the wire, and takes
/// about this much memory.
const PER_LINE: u64 = 64;

/// The size of the value that the parser is reading.
pub(super) struct ReplySize {
    size: u64,
    limit: u64,
}

impl ReplySize {
    pub(super) fn first() -> Self {
        Self { size: 0, limit: FIRST }
    }

    pub(super) fn later() -> Self {
        Self { size: 0, limit: LATER }
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        let lines = memchr::memchr_iter(b'\r', bytes).count();
        self.size += bytes.len() as u64 + lines as u64 * PER_LINE;
    }

    pub(super) fn check(&self) -> Result<(), ConnectionError> {
        if self.size > self.limit {
            return Err(ConnectionError::ReplyTooLarge { megabytes: self.limit / MB });
        }
        Ok(())
    }
}
