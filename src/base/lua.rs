//! Loads Lua scripts.

/// The text of a Lua file as it travels to the server: a constant of one line, without comments. Two hyphens begin a
/// comment, also inside a string. With `named_errors`, the script has what `named_errors.lua` offers. Each
/// file sees the names of those before it.
macro_rules! lua {
    ($($file:literal),+) => {
        lua!(@compact concat!($(include_str!($file)),+))
    };
    (named_errors, $($file:literal),+) => {
        lua!(@compact concat!(
            include_str!("../base/named_errors.lua"),
            "return run(function()\n",
            $(include_str!($file),)+
            "end)"
        ))
    };
    (@compact $source:expr) => {{
        const SOURCE: &str = $source;
        const COMPACT: &([u8; SOURCE.len()], usize) = &$crate::base::lua::compact(SOURCE);
        match str::from_utf8(COMPACT.0.split_at(COMPACT.1).0) {
            Ok(text) => text,
            Err(_) => unreachable!(),
        }
    }};
}
pub(crate) use lua;

/// Puts one space for each run of comments and white space. Returns the text, and its length.
pub(crate) const fn compact<const ROOM: usize>(source: &str) -> ([u8; ROOM], usize) {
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

#[cfg(test)]
mod tests {
    #[test]
    fn comments_and_layout_do_not_travel() {
        const TEXT: &str =
            lua!(@compact "-- Größe\n\nlocal a = 1 - -2 -- why\n  return a .. ' '--\n");
        assert_eq!(TEXT, "local a = 1 - -2 return a .. ' '");
    }
}
