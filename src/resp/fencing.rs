//! The commands for fencing tokens.

use super::answer::Expect;
use super::commands::Commands;
use crate::base::lua::lua;
use crate::protocol::{Names, Tokens};

pub(crate) const DRAW_BY_CLOCK: &str = lua!(named_errors, "draw_by_clock.lua");
pub(super) const RESTORE_TOKEN: &str = lua!("restore_token.lua");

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
    pub(crate) fn restore_token(&mut self, names: &Names, token: u64, tokens: Tokens) {
        let expiry = match tokens {
            Tokens::Counted => 0,
            Tokens::Timed { expiry } => expiry.as_millis() as u64,
        };
        let key = names.fence_key().into();
        let eval =
            ["EVAL".into(), RESTORE_TOKEN.into(), "1".into(), key, token.into(), expiry.into()];
        self.push(Expect::BestEffort, &eval);
    }
}
