//! One name on the wire. It is put together only when it is written, because an acquire needs many of
//! them, each once.

use std::fmt;

/// The name of a channel, of a key or of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name<'a> {
    stem: &'a str,
    end: End,
}

/// What follows the stem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Word(&'static str),
    /// 32 lower-case hex digits.
    Id(u128),
}

impl<'a> Name<'a> {
    pub(super) fn with_word(stem: &'a str, word: &'static str) -> Self {
        Self { stem, end: End::Word(word) }
    }

    pub(super) fn with_id(stem: &'a str, id: u128) -> Self {
        Self { stem, end: End::Id(id) }
    }

    /// Calls `read` with the parts of the name, in their order.
    pub fn with_parts<R>(&self, read: impl FnOnce([&[u8]; 2]) -> R) -> R {
        match self.end {
            End::Word(word) => read([self.stem.as_bytes(), word.as_bytes()]),
            End::Id(id) => read([self.stem.as_bytes(), &hex(id)]),
        }
    }
}

/// An id as 32 lower-case hex digits.
pub(super) fn hex(id: u128) -> [u8; 32] {
    /// The two digits of each byte.
    const PAIRS: [[u8; 2]; 256] = {
        let (digits, mut pairs, mut byte) = (b"0123456789abcdef", [[0; 2]; 256], 0);
        while byte < 256 {
            pairs[byte] = [digits[byte >> 4], digits[byte & 0xf]];
            byte += 1;
        }
        pairs
    };
    let mut digits = [0; 32];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(id.to_be_bytes()) {
        *pair = PAIRS[usize::from(byte)];
    }
    digits
}

impl<'a> From<&'a str> for Name<'a> {
    fn from(name: &'a str) -> Self {
        Self::with_word(name, "")
    }
}

impl<'a> From<&'a String> for Name<'a> {
    fn from(name: &'a String) -> Self {
        name.as_str().into()
    }
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_parts(|parts| {
            parts.into_iter().try_for_each(|part| f.write_str(&String::from_utf8_lossy(part)))
        })
    }
}

#[test]
fn an_id_has_the_digits_of_its_number() {
    for id in [0, 9, 10, 0x0123_4567_89ab_cdef_fedc_ba98_7654_3210, u128::MAX] {
        assert_eq!(Name::with_id("a-", id).to_string(), format!("a-{id:032x}"));
    }
}
