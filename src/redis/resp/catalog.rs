//! All scripts, for the simulator.

use once_cell::sync::Lazy;

use super::call::{CALL, CALL_STRAYS, DRAW_TICKET};
use super::commands::{EXACT_PING, NOTE, OFFER_TURN, WRITERS_PING};
use super::fencing::{DRAW_BY_CLOCK, RESTORE_TOKEN};
use super::offers::OFFERS;
use crate::base::lua::Script;
use crate::redis::reservations::{ANCHOR, PERIOD, REMOVE_FIELD, RESERVE};

static FILES: &[(&str, &Script)] = &[
    ("anchor", &ANCHOR),
    ("call", &CALL),
    ("call_strays", &CALL_STRAYS),
    ("draw_by_clock", &DRAW_BY_CLOCK),
    ("draw_ticket", &DRAW_TICKET),
    ("exact_ping", &EXACT_PING),
    ("note", &NOTE),
    ("offer_turn", &OFFER_TURN),
    ("offers", &OFFERS),
    ("period", &PERIOD),
    ("reserve", &RESERVE),
    ("restore_token", &RESTORE_TOKEN),
    ("remove_field", &REMOVE_FIELD),
    ("writers_ping", &WRITERS_PING),
];

/// The name of each file, and the text that travels to the server.
pub static SCRIPTS: Lazy<Vec<(&str, &str)>> =
    Lazy::new(|| FILES.iter().map(|(name, script)| (*name, script.text)).collect());

/// Finds a script by its text or its hash, also in its form for a cluster.
pub fn script_of(word: &[u8]) -> Option<(&'static str, &'static str)> {
    FILES
        .iter()
        .find(|(_, script)| script.is(word) || script.sharded().is(word))
        .map(|(name, script)| (*name, script.text))
}
