//! The scripts, as they travel to the server.
//! For a free lock, one `EXISTS` replaces the other reads of `reserve.lua`. That needs `redis.acl_check_cmd`, and so Redis 7.

use crate::base::lua::{Script, lua};

pub(crate) static RESERVE: Script = Script::new(lua!(named_errors, "term.lua", "reserve.lua"));
pub(crate) static ANCHOR: Script = Script::new(lua!(named_errors, "term.lua", "anchor.lua"));
pub(crate) static PERIOD: Script = Script::new(lua!(named_errors, "period.lua"));
pub(crate) static REMOVE_FIELD: Script = Script::new(lua!("remove_field.lua"));

/// The field of a period among the reservations.
pub(crate) const PERIOD_FIELD: &str = "period";
/// The field of a pause that a member has stored for the others.
pub(crate) const PAUSE_FIELD: &str = "pause";
