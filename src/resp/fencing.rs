//! The commands for fencing tokens.

use super::answer::Expect;
use super::commands::Commands;
use super::script::script;
use crate::protocol::{Names, Tokens};

/// Raises the counter by one, and at least to the time in microseconds. With `ARGV[1]` it expires when the clock is so
/// many milliseconds above it. The result is a text, because the numbers of Lua have only 53 bits.
pub(crate) const DRAW_BY_CLOCK: &str = script!(
    r"
local time = call('time')
local now = time[1] .. string.format('%06d', time[2])
if call('incr', KEYS[1]) < now + 0 then call('set', KEYS[1], now) end
local token = call('get', KEYS[1])
if ARGV[1] ~= '0' then call('pexpireat', KEYS[1], string.format('%.0f', token / 1000 + ARGV[1] + 1)) end
return token"
);

/// Raises the counter to `ARGV[1]`.
const RESTORE: &str = "\
    if (redis.call('GET', KEYS[1]) or 0) + 0 < ARGV[1] + 0 then redis.call('SET', KEYS[1], ARGV[1]) end";

impl Commands {
    /// Draws a fencing token.
    pub(crate) fn draw_token(&mut self, names: &Names, tokens: Tokens) {
        let key = names.fence_key().into();
        match tokens {
            Tokens::Counted => self.push(Expect::Token, &["INCR".into(), key]),
            Tokens::Timed { expiry } => {
                let expiry = (expiry.as_millis() as u64).into();
                let eval = ["EVAL".into(), DRAW_BY_CLOCK.into(), "1".into(), key, expiry];
                self.push(Expect::TimedToken, &eval);
            }
        }
    }

    /// Makes sure that the next token is above this one, at a server that may have forgotten it.
    pub(crate) fn restore_token(&mut self, names: &Names, token: u64) {
        let key = names.fence_key().into();
        self.push(
            Expect::BestEffort,
            &["EVAL".into(), RESTORE.into(), "1".into(), key, token.into()],
        );
    }
}
