//! The commands for fencing tokens.

use super::commands::Commands;
use super::expect::Expect;
use crate::base::lua::{Script, lua};
use crate::protocol::{Names, Tokens};

pub(crate) static DRAW_BY_CLOCK: Script = Script::new(lua!(named_errors, "draw_by_clock.lua"));
pub(super) static RESTORE_TOKEN: Script = Script::new(lua!("restore_token.lua"));

impl Commands {
    pub(crate) fn draw_token(&mut self, names: &Names, tokens: Tokens) {
        let (key, expiry) = (names.fence_key().into(), tokens.expiry.as_millis() as u64);
        self.eval(Expect::Token, &DRAW_BY_CLOCK, &[key], &[expiry.into()]);
    }

    /// Raises the counter to `token`, so that the next token is higher. A restart or a failover may
    /// have set the counter back.
    pub(crate) fn restore_token(&mut self, names: &Names, token: u64, tokens: Tokens) {
        let (key, expiry) = (names.fence_key().into(), tokens.expiry.as_millis() as u64);
        self.eval(Expect::BestEffort, &RESTORE_TOKEN, &[key], &[token.into(), expiry.into()]);
    }
}
