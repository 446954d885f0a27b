//! The settings of fencing tokens.

use std::time::Duration;

/// How the server makes the tokens of a lock. Each is above the lock's counter, and at least the
/// server's time in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tokens {
    /// How long the server keeps the counter after its latest token. With zero the counter never
    /// expires.
    pub expiry: Duration,
}
