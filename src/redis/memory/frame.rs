//! Reads commands and writes replies, as far as the memory server needs it.

use std::io::{self, Read};

use redis::{Parser, Value};

use crate::redis::resp::writer;

/// A reply, or a message to a subscriber.
pub(super) enum Frame {
    Bulk(Vec<u8>),
    Number(usize),
    Signed(i64),
    Simple(&'static str),
    Error(&'static str),
    List(Vec<Frame>),
    Push(Vec<Frame>),
    Map(Vec<(&'static str, Frame)>),
}

type Words = Vec<Vec<u8>>;

/// Feeds received bytes to the parser. At their end it reports `WouldBlock` and not the end of the
/// stream, because the rest of a command may still come.
struct Received<'a> {
    bytes: &'a [u8],
    is_read: bool,
}

impl Read for Received<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.is_read = self.bytes.is_empty();
        if self.is_read { Err(io::ErrorKind::WouldBlock.into()) } else { self.bytes.read(buffer) }
    }
}

/// Reads the next command, and removes the bytes that the parser has taken. `None` if the command
/// is not complete. Fails if the bytes are no command.
pub(super) fn read_command(parser: &mut Parser, bytes: &mut &[u8]) -> Result<Option<Words>, ()> {
    let mut received = Received { bytes, is_read: false };
    let parsed = parser.parse_value(&mut received);
    let is_read = received.is_read;
    *bytes = received.bytes;
    let words = match parsed {
        Ok(Value::Array(words)) => words,
        Err(_) if is_read => return Ok(None),
        _ => return Err(()),
    };
    let word = |word| if let Value::BulkString(word) = word { Ok(word) } else { Err(()) };
    words.into_iter().map(word).collect::<Result<_, _>>().map(Some)
}

pub(super) fn write(out: &mut Vec<u8>, frame: &Frame) {
    match frame {
        Frame::Bulk(bytes) => writer::bulk(out, bytes),
        Frame::Number(number) => writer::header(out, b':', *number),
        Frame::Signed(number) => write_line(out, b':', &number.to_string()),
        Frame::Simple(text) => write_line(out, b'+', text),
        Frame::Error(text) => write_line(out, b'-', text),
        Frame::List(items) => write_items(out, b'*', items),
        Frame::Push(items) => write_items(out, b'>', items),
        Frame::Map(pairs) => {
            writer::header(out, b'%', pairs.len());
            for (key, value) in pairs {
                writer::bulk(out, key.as_bytes());
                write(out, value);
            }
        }
    }
}

fn write_items(out: &mut Vec<u8>, kind: u8, items: &[Frame]) {
    writer::header(out, kind, items.len());
    for item in items {
        write(out, item);
    }
}

fn write_line(out: &mut Vec<u8>, kind: u8, text: &str) {
    out.push(kind);
    out.extend_from_slice(text.as_bytes());
    out.extend_from_slice(b"\r\n");
}

pub(super) fn bulk(bytes: impl Into<Vec<u8>>) -> Frame {
    Frame::Bulk(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_read_once_it_is_complete() {
        let text = redis::cmd("PUBLISH").arg("a").arg("b\r\n").get_packed_command();
        let twice = [&text[..], &text[..]].concat();
        for cut in 0..text.len() {
            let mut parser = Parser::new();
            let mut first = &twice[..cut];
            assert_eq!(read_command(&mut parser, &mut first), Ok(None));
            assert_eq!(first, b"");
            let mut rest = &twice[cut..];
            for _ in 0..2 {
                let words = read_command(&mut parser, &mut rest).unwrap().unwrap();
                assert_eq!(words, [&b"PUBLISH"[..], b"a", b"b\r\n"]);
            }
            assert_eq!(read_command(&mut parser, &mut rest), Ok(None));
        }
        for wrong in [&b"+OK\r\n"[..], b"*1\r\n:1\r\n", b"PING\r\n"] {
            assert_eq!(read_command(&mut Parser::new(), &mut &wrong[..]), Err(()));
        }
    }

    #[test]
    fn the_redis_crate_reads_all_frames() {
        let all = [
            (bulk("a"), Value::BulkString(b"a".to_vec())),
            (Frame::Number(7), Value::Int(7)),
            (Frame::Simple("PONG"), Value::SimpleString("PONG".to_owned())),
            (
                Frame::Push(vec![bulk("message"), bulk("c")]),
                Value::Push {
                    kind: redis::PushKind::Message,
                    data: vec![Value::BulkString(b"c".to_vec())],
                },
            ),
            (
                Frame::Map(vec![("k", Frame::Number(1))]),
                Value::Map(vec![(Value::BulkString(b"k".to_vec()), Value::Int(1))]),
            ),
        ];
        for (frame, value) in all {
            let mut out = Vec::new();
            write(&mut out, &frame);
            assert_eq!(redis::parse_redis_value(&out).unwrap(), value);
        }
        let mut out = Vec::new();
        write(&mut out, &Frame::Error("ERR no"));
        assert!(matches!(redis::parse_redis_value(&out), Ok(Value::ServerError(_))));
    }
}
