//! Loads the Lua scripts of this folder, and describes their errors.

use redis::ServerError;

use super::{refusal, rule};
use crate::base::error::{Error, Status};

/// The text of a Lua file as it travels to the server: a constant of one line, without comments. Two hyphens begin a
/// comment, also inside a string. With `named_errors`, the script has what `named_errors.lua` offers.
macro_rules! lua {
    ($file:literal) => {
        lua!(@compact include_str!($file))
    };
    (named_errors, $file:literal) => {
        lua!(@compact concat!(
            include_str!("named_errors.lua"),
            "return run(function()\n",
            include_str!($file),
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

/// Describes the error of a script with named errors. `what` is its purpose, and `keys` are the ACL patterns for its keys.
pub(super) fn failure(what: &str, error: &ServerError, keys: &str) -> Error {
    let shown = refusal::shown(error);
    let (said, command) = shown.rsplit_once(" @").unwrap_or((&shown, ""));
    let is_denied = ["NOPERM", "user executing the script", "ACL failure"];
    if !is_denied.iter().any(|words| said.contains(words)) {
        let status = match said.contains("non local key") {
            // The slot of the master's key has moved. The next attempt asks the cluster anew.
            true => Status::Disconnected,
            false => refusal::status_of(error.code(), refusal::details(error)),
        };
        return Error::new(status, format!("the server refuses {what}: {said}"));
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
