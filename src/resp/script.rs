//! Loads the Lua scripts of this folder, and describes their errors.

use redis::ServerError;

use super::{refusal, rule};
use crate::base::error::{Error, Status};

/// The text of a Lua file as it travels to the server: a constant of one line, without comments. Two hyphens begin a
/// comment, also inside a string. With `named_errors`, the script has what `named_errors.lua` offers. Each
/// file sees the names of those before it.
macro_rules! lua {
    ($file:literal) => {
        lua!(@compact include_str!($file))
    };
    (named_errors, $($file:literal),+) => {
        lua!(@compact concat!(
            include_str!("named_errors.lua"),
            "return run(function()\n",
            $(include_str!($file),)+
            "end)"
        ))
    };
    (@compact $source:expr) => {{
        const SOURCE: &str = $source;
        const COMPACT: &([u8; SOURCE.len()], usize) = &$crate::resp::script::compact(SOURCE);
        match str::from_utf8(COMPACT.0.split_at(COMPACT.1).0) {
            Ok(text) => text,
            Err(_) => unreachable!(),
        }
    }};
}
pub(super) use lua;

/// Puts one space for each run of comments and white space. Returns the text, and its length.
pub(super) const fn compact<const ROOM: usize>(source: &str) -> ([u8; ROOM], usize) {
    let (mut text, mut length) = ([0; ROOM], 0);
    let (mut rest, mut in_comment, mut after_gap) = (source.as_bytes(), false, false);
    while let [byte, behind @ ..] = rest {
        in_comment = *byte != b'\n' && (in_comment || matches!(rest, [b'-', b'-', ..]));
        let is_gap = in_comment || byte.is_ascii_whitespace();
        if !is_gap {
            if after_gap && length > 0 {
                text[length] = b' ';
                length += 1;
            }
            text[length] = *byte;
            length += 1;
        }
        (rest, after_gap) = (behind, is_gap);
    }
    (text, length)
}

/// The errors of a server that refuses only for now. Redis 6 has them in the middle of its message.
const PASSING: [&str; 9] = [
    "OOM",
    "NOREPLICAS",
    "MISCONF",
    "READONLY",
    "LOADING",
    "BUSY",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "TRYAGAIN",
];

/// Describes the error of a script with named errors. `what` is its purpose, and `keys` are the ACL patterns for its keys.
pub(super) fn failure(what: &str, error: &ServerError, keys: &str, in_cluster: bool) -> Error {
    let shown = refusal::shown(error);
    let (said, command) = shown.rsplit_once(" @").unwrap_or((&shown, ""));
    let is_denied = ["NOPERM", "user executing the script", "ACL failure"];
    if !is_denied.iter().any(|words| said.contains(words)) {
        let is_passing =
            PASSING.iter().any(|code| said.contains(code)) || said.contains("cluster is down");
        let (status, place) = match command {
            // The slot is being moved. The next attempt asks the cluster anew.
            _ if in_cluster && said.contains("non local key") => {
                (Status::Disconnected, String::new())
            }
            "" => (refusal::status_of(error.code(), refusal::details(error)), String::new()),
            _ if is_passing => (Status::Server, String::new()),
            _ => (Status::Unsupported, format!(" (at {} in a script)", command.to_uppercase())),
        };
        return Error::new(status, format!("the server refuses {what}: {said}{place}"));
    }
    let missing = match command {
        _ if rule::is_about_names(said) => keys.to_owned(),
        "" => rule::SCRIPT.to_owned(),
        command => format!("+{command}"),
    };
    Error::new(
        Status::Denied,
        format!("the server refuses {what}: {said} (missing rule: {missing})"),
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn comments_and_layout_do_not_travel() {
        const TEXT: &str =
            lua!(@compact "-- Größe\n\nlocal a = 1 - -2 -- why\n  return a .. ' '--\n");
        assert_eq!(TEXT, "local a = 1 - -2 return a .. ' '");
    }
}
