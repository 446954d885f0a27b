//! Writes RESP. A command is an array of bulk strings. So are the replies of the server that are
//! known in advance ([`ExpectedReplies`](super::expected_replies::ExpectedReplies)).

use itoa::Buffer;
use redis::Value;

use crate::protocol::Name;

/// A command without arguments, for senders that read the reply themselves.
pub(crate) const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

#[derive(Clone, Copy)]
pub(crate) enum Word<'a> {
    Bytes(&'a [u8]),
    Name(Name<'a>),
    Number(u64),
}

impl<'a> From<&'a str> for Word<'a> {
    fn from(text: &'a str) -> Self {
        Self::Bytes(text.as_bytes())
    }
}

impl<'a> From<&'a [u8]> for Word<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self::Bytes(bytes)
    }
}

impl<'a> From<Name<'a>> for Word<'a> {
    fn from(name: Name<'a>) -> Self {
        Self::Name(name)
    }
}

impl From<u64> for Word<'_> {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

/// Writes a command: its words, and then the names.
pub(crate) fn command(out: &mut Vec<u8>, words: &[Word<'_>], names: &[Name<'_>]) {
    header(out, b'*', words.len() + names.len());
    for word in words {
        match word {
            Word::Bytes(bytes) => bulk(out, bytes),
            Word::Name(name) => self::name(out, *name),
            Word::Number(number) => bulk(out, Buffer::new().format(*number).as_bytes()),
        }
    }
    for name in names {
        self::name(out, *name);
    }
}

/// Writes a name as a bulk string.
pub(crate) fn name(out: &mut Vec<u8>, name: Name<'_>) {
    name.with_parts(
        #[inline(always)]
        |parts| joined(out, parts),
    );
}

/// Writes a reply as the server has sent it. `None` if it contains a value of a rare kind.
pub(crate) fn reply(out: &mut Vec<u8>, value: &Value) -> Option<()> {
    match value {
        Value::BulkString(bytes) => bulk(out, bytes),
        Value::Int(number) => header(out, b':', usize::try_from(*number).ok()?),
        Value::Array(items) => {
            header(out, b'*', items.len());
            items.iter().try_for_each(|item| reply(out, item))?;
        }
        Value::Map(pairs) => {
            header(out, b'%', pairs.len());
            pairs
                .iter()
                .flat_map(|(key, value)| [key, value])
                .try_for_each(|item| reply(out, item))?;
        }
        _ => return None,
    }
    Some(())
}

#[inline]
pub(crate) fn bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    joined(out, [bytes]);
}

/// Writes a bulk string that consists of these parts. The function is inlined for speed: copying a
/// part whose length the compiler knows then takes only a few instructions.
#[inline(always)]
pub(super) fn joined<const PARTS: usize>(out: &mut Vec<u8>, parts: [&[u8]; PARTS]) {
    header(out, b'$', parts.iter().map(|part| part.len()).sum());
    for part in parts.into_iter().filter(|part| !part.is_empty()) {
        out.extend_from_slice(part);
    }
    out.extend_from_slice(b"\r\n");
}

/// Writes a line with a number: an integer, or the length of what follows.
#[inline(always)]
pub(crate) fn header(out: &mut Vec<u8>, kind: u8, number: usize) {
    match u8::try_from(number) {
        // Short numbers have their own cases for speed: one acquire and release write about sixty
        // of these lines, and a line of fixed length is copied in one step.
        Ok(n @ ..10) => out.extend_from_slice(&[kind, b'0' + n, b'\r', b'\n']),
        Ok(n @ ..100) => out.extend_from_slice(&[kind, b'0' + n / 10, b'0' + n % 10, b'\r', b'\n']),
        _ => long_header(out, kind, number),
    }
}

fn long_header(out: &mut Vec<u8>, kind: u8, number: usize) {
    out.push(kind);
    out.extend_from_slice(Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_written_as_the_redis_crate_writes_them() {
        let long = "x".repeat(1_000);
        let mut out = Vec::new();
        let words = ["PUBLISH".into(), "".into(), long.as_str().into(), 1_234_u64.into()];
        command(&mut out, &words, &["a".into(), (&long).into()]);
        let mut theirs = redis::cmd("PUBLISH");
        theirs.arg("").arg(&long).arg(1_234).arg("a").arg(&long);
        assert_eq!(out, theirs.get_packed_command());
    }

    #[test]
    fn a_reply_is_written_as_it_came() {
        let text: &[u8] = b"%3\r\n$5\r\nproto\r\n:3\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*1\r\n$1\r\na\r\n";
        let mut out = Vec::new();
        assert_eq!(reply(&mut out, &redis::parse_redis_value(text).unwrap()), Some(()));
        assert_eq!(out, text);
        assert_eq!(reply(&mut out, &Value::Boolean(true)), None);
    }
}
