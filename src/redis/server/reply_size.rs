//! Limits the size of one reply or message. The parser keeps an incomplete one in memory, so a reply
//! without an end would abort the process.

use super::connection_error::ConnectionError;

const MB: u64 = 1 << 20;
/// The limit for a connection's first reply, which answers the login with a few hundred bytes.
const FIRST: u64 = MB;
/// The limit for later replies. A list of half a million connections fits.
const LATER: u64 = 256 * MB;
/// What each item of a list adds to the size. It has three bytes or more on the wire, and takes
/// about this much memory.
const PER_ITEM: u64 = 64;
/// The characters with which a value of RESP begins. Other lines are part of a text.
const BEGINNINGS: &[u8] = b"+-:$*_#,(!=%~|>";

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
        let line_starts = memchr::memchr_iter(b'\n', bytes).filter_map(|end| bytes.get(end + 1));
        let items = line_starts.filter(|first| BEGINNINGS.contains(first)).count();
        self.size += bytes.len() as u64 + items as u64 * PER_ITEM;
    }

    pub(super) fn check(&self) -> Result<(), ConnectionError> {
        if self.size > self.limit {
            return Err(ConnectionError::ReplyTooLarge { megabytes: self.limit / MB });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fits(unit: &str) -> bool {
        let mut size = ReplySize::first();
        size.add(unit.repeat(100_000).as_bytes());
        size.check().is_ok()
    }

    #[test]
    fn the_items_of_a_list_count_with_their_memory_and_the_lines_of_a_text_do_not() {
        assert!(!fits(":1\r\n"));
        assert!(fits("line\r\n") && fits("\r"));
    }
}
