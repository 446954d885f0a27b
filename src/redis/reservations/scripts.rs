//! The Lua scripts for reservations and periods.
//! For a free lock, one `EXISTS` replaces the other reads of `reserve.lua`. That needs `redis.acl_check_cmd`, and so Redis 7.

use crate::base::lua::{Script, lua};

pub(crate) static RESERVE: Script = Script::new(lua!(named_errors, "term.lua", "reserve.lua"));
pub(crate) static ANCHOR: Script = Script::new(lua!(named_errors, "term.lua", "anchor.lua"));
pub(crate) static PERIOD: Script = Script::new(lua!(named_errors, "period.lua"));
pub(crate) static REMOVE_FIELD: Script = Script::new(lua!("remove_field.lua"));

/// The name of the hash field that stores a period. The hash is the one with the lock's reservations.
pub(crate) const PERIOD_FIELD: &str = "period";
/// The name of the hash field for a stored pause. A member that knows of longer times writes it, so that all others wait too.
pub(crate) const PAUSE_FIELD: &str = "pause";
