//! All scripts, for the simulator.

use super::call::{CALL, CALL_STRAYS, DRAW_TICKET};
use super::commands::{EXACT_PING, NOTE, OFFER_TURN, WRITERS_PING};
use super::fencing::{DRAW_BY_CLOCK, RESTORE_TOKEN};
use super::offers::OFFERS;
use crate::reservations::{ANCHOR, PERIOD, REMOVE_FIELD, RESERVE, RESERVE_HASH};

/// The name of each file, and the text that travels to the server.
pub const SCRIPTS: &[(&str, &str)] = &[
    ("anchor", ANCHOR),
    ("call", CALL),
    ("call_strays", CALL_STRAYS),
    ("draw_by_clock", DRAW_BY_CLOCK),
    ("draw_ticket", DRAW_TICKET),
    ("exact_ping", EXACT_PING),
    ("note", NOTE),
    ("offer_turn", OFFER_TURN),
    ("offers", OFFERS),
    ("period", PERIOD),
    ("reserve", RESERVE),
    ("restore_token", RESTORE_TOKEN),
    ("remove_field", REMOVE_FIELD),
    ("writers_ping", WRITERS_PING),
];

/// Finds a script by its text or its hash.
pub fn script_of(word: &[u8]) -> Option<(&'static str, &'static str)> {
    let word = if word == RESERVE_HASH.as_bytes() { RESERVE.as_bytes() } else { word };
    SCRIPTS.iter().copied().find(|(_, script)| script.as_bytes() == word)
}
