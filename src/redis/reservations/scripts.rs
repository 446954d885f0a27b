//! The Lua scripts for reservations and periods.
//!
//! If the first `EXISTS` of `reserve.lua` finds no keys of the lock, the script skips the commands
//! whose results follow from that. It still has to notice missing ACL rules for them, so it skips
//! them only where it has `redis.acl_check_cmd`: from Redis 7 on.

use crate::base::lua::{Script, lua};

pub(crate) static RESERVE: Script = Script::new(lua!(named_errors, "term.lua", "reserve.lua"));
pub(crate) static ANCHOR: Script = Script::new(lua!(named_errors, "term.lua", "anchor.lua"));
pub(crate) static PERIOD: Script = Script::new(lua!(named_errors, "period.lua"));
pub(crate) static REMOVE_FIELD: Script = Script::new(lua!("remove_field.lua"));

/// The name of the hash field that stores a period. The hash is the one with the lock's
/// reservations.
pub(crate) const PERIOD_FIELD: &str = "period";
/// The name of the hash field for a stored pause. A member writes it if it knows of a holder with a
/// longer reservation time than its own. Members that do not know of that holder then wait for it
/// too.
pub(crate) const PAUSE_FIELD: &str = "pause";
