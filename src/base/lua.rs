//! Loads Lua scripts.

use super::once::OnceBox;

/// A Lua script of the library. Its hash and its variant for clusters are computed on first use.
/// `OnceBox` does that without a lock, which a fork could leave locked for ever in the child.
#[derive(Debug)]
pub(crate) struct Script {
    pub(crate) text: &'static str,
    hash: OnceBox<String>,
    sharded_text: OnceBox<String>,
    sharded: OnceBox<Self>,
}

impl Script {
    pub(crate) const fn new(text: &'static str) -> Self {
        Self { text, hash: OnceBox::new(), sharded_text: OnceBox::new(), sharded: OnceBox::new() }
    }

    /// The SHA-1 hash by which `EVALSHA` calls the script, once the server has got the text.
    pub(crate) fn hash(&self) -> &str {
        self.hash.get_or_init(|| redis::Script::new(self.text).get_hash().to_owned())
    }

    /// Whether this argument of a command is the script's text or its hash.
    pub(crate) fn is(&self, word: &[u8]) -> bool {
        word == self.text.as_bytes() || word == self.hash().as_bytes()
    }

    /// A variant of this script that uses the sharded pub/sub commands of a cluster.
    pub(crate) fn sharded(&'static self) -> &'static Self {
        let text = self.sharded_text.get_or_init(|| {
            self.text.replace("'PUBLISH'", "'SPUBLISH'").replace("'NUMSUB'", "'SHARDNUMSUB'")
        });
        self.sharded.get_or_init(|| Self::new(text))
    }
}

/// The text of a file in `src/redis/scripts` as a constant of one line, without comments, ready to
/// send. A script must not have `--` inside a string, because that is removed as a comment too.
/// Several files are joined into one script, so each can use the variables of those before it. With
/// `named_errors`, the files run inside the function `run` of `named_errors.lua`.
macro_rules! lua {
    ($($file:literal),+) => {
        lua!(@compact concat!($(lua!(@file $file)),+))
    };
    (named_errors, $($file:literal),+) => {
        lua!(@compact concat!(
            lua!(@file "named_errors.lua"),
            "return run(function()\n",
            $(lua!(@file $file),)+
            "end)"
        ))
    };
    (@file $file:literal) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/src/redis/scripts/", $file))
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

/// Replaces each run of comments and white space by one space. Returns a buffer with the result,
/// and how many of its bytes are used.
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
        rest = behind;
        after_gap = is_gap;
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
