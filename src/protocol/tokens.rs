//! The kinds of fencing tokens.

use std::time::Duration;

/// Where the tokens of a lock come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tokens {
    /// From a counter on the server alone, without the server's clock.
    Counted,
    /// From the counter and the server's clock.
    Timed {
        /// How long the server keeps the counter after its latest token. With zero the counter
        /// never expires.
        expiry: Duration,
    },
}
