//! What a lock object expects of the line at its next acquire.

use crate::protocol::Contender;

/// What the latest acquire of a lock object has seen.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpectedLine {
    /// Whether there was a line.
    pub exists: bool,
    /// Whether the acquire has timed out.
    pub timed_out: bool,
}

impl ExpectedLine {
    /// Tells a contender that has had no input yet what to expect.
    #[must_use]
    pub fn prepare(self, contender: Contender) -> Contender {
        match (self.exists, self.timed_out) {
            (false, _) => contender,
            (true, false) => contender.expecting_line(),
            (true, true) => contender.expecting_long_line(),
        }
    }
}
