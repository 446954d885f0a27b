//! The scripts, as they travel to the server.

use once_cell::sync::Lazy;
use redis::Script;

use crate::base::lua::lua;

pub(crate) const RESERVE: &str = lua!(named_errors, "term.lua", "reserve.lua");
pub(crate) const ANCHOR: &str = lua!(named_errors, "term.lua", "anchor.lua");
pub(crate) const PERIOD: &str = lua!(named_errors, "period.lua");
pub(crate) const REMOVE_FIELD: &str = lua!("remove_field.lua");

/// The name by which a server knows [`RESERVE`].
pub(crate) static RESERVE_HASH: Lazy<String> =
    Lazy::new(|| Script::new(RESERVE).get_hash().to_owned());

/// The field of a period among the reservations.
pub(crate) const PERIOD_FIELD: &str = "period";
/// The field of a pause that a member has stored for the others.
pub(crate) const PAUSE_FIELD: &str = "pause";
