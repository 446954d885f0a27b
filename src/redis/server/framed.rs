//! RESP over one transport: a buffer for unwritten bytes, and a parser for received ones.

use std::io::{self, Read};

use redis::{Parser, Value};

use super::connection_error::ConnectionError;
use crate::redis::resp::{Match, compare};
use crate::redis::transport::Transport;

/// A connection with more unwritten bytes than this is closed: the server has stopped reading.
const MAX_BACKLOG: usize = 8 * 1024 * 1024;

/// The buffer size for the first read from the socket. The replies to one acquire almost always
/// fit. If more has arrived, the parser reads the rest in larger pieces.
const FIRST_READ: usize = 1024;

/// A transport with its parser and its write buffer.
pub(super) struct Framed<T> {
    pub(super) transport: T,
    pub(super) out: Vec<u8>,
    /// Received bytes that neither the parser nor [`take`](Self::take) has consumed yet.
    received: Vec<u8>,
    parser: Parser,
    /// Whether the parser has no complete value in its own buffer. Only then can the next value
    /// begin in `received`.
    parser_is_dry: bool,
    /// How many bytes the parser has got so far.
    pub(super) parsed: u64,
}

impl<T: Transport> Framed<T> {
    pub(super) fn new(transport: T) -> Self {
        Self {
            transport,
            out: Vec::new(),
            received: Vec::new(),
            parser: Parser::new(),
            parser_is_dry: true,
            parsed: 0,
        }
    }

    /// Writes as much as the socket takes. The outer error ends the connection. The inner error
    /// comes from an established socket, which may still have replies to read.
    pub(super) fn flush(&mut self) -> Result<io::Result<()>, ConnectionError> {
        if !self.transport.is_connected() {
            self.transport.finish_connect().map_err(ConnectionError::Connect)?;
        }
        if !self.transport.is_connected() {
            return Ok(Ok(()));
        }
        if let Err(error) = self.write().and_then(|()| self.transport.push()) {
            return Ok(Err(error));
        }
        if self.out.len() > MAX_BACKLOG {
            let error = io::Error::other("the server has stopped reading");
            return Err(ConnectionError::Closed(Some(error)));
        }
        Ok(Ok(()))
    }

    fn write(&mut self) -> io::Result<()> {
        let mut written = 0;
        let outcome = loop {
            if written == self.out.len() {
                break Ok(());
            }
            match self.transport.send(&self.out[written..]) {
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => break Err(error),
            }
        };
        self.out.drain(..written);
        outcome
    }

    pub(super) fn has_unparsed(&self) -> bool {
        !self.received.is_empty()
    }

    pub(super) fn wants_write(&self) -> bool {
        let blocked = self.transport.is_connected() && !self.out.is_empty();
        blocked || self.transport.wants_write()
    }

    /// Consumes the expected replies `text`, if they come next, without the slower parser.
    ///
    /// The parser may have read only the beginning of a value, so that the received bytes begin
    /// with the rest of that value. Those bytes cannot be mistaken for `text`: it contains the
    /// random id of a member, the server's number for the connection, or line breaks, which none of
    /// the library's messages has.
    pub(super) fn take(&mut self, text: &[u8]) -> Result<Match, ConnectionError> {
        if !self.parser_is_dry || !self.transport.is_connected() {
            return Ok(Match::Other);
        }
        loop {
            match compare(text, &self.received) {
                Match::TooFew if self.receive()? => {}
                Match::All(length) => {
                    self.received.drain(..length);
                    return Ok(Match::All(length));
                }
                other => return Ok(other),
            }
        }
    }

    /// The next value, if it is complete. `early` says that the server has sent no valid reply
    /// before.
    pub(super) fn next_value(&mut self, early: bool) -> Result<Option<Value>, ConnectionError> {
        if !self.transport.is_connected() {
            return Ok(None);
        }
        // In most cases nothing has arrived. It costs less to find that out without the parser.
        if self.parser_is_dry && self.received.is_empty() && !self.receive()? {
            return Ok(None);
        }
        let mut input =
            ParserInput { received: &mut self.received, transport: &mut self.transport, end: None };
        let mut counted = input.by_ref().take(u64::MAX);
        let parsed = self.parser.parse_value(&mut counted);
        self.parsed += u64::MAX - counted.limit();
        let end = input.end;
        self.parser_is_dry = parsed.is_err();
        match (parsed, end) {
            (Ok(value), _) => Ok(Some(value)),
            (Err(_), Some(EmptyRead::Dry)) => Ok(None),
            (Err(_), Some(EmptyRead::Closed(error))) => Err(ConnectionError::Closed(error)),
            (Err(_), None) => Err(ConnectionError::Garbage(early)),
        }
    }

    /// Receives some bytes. Returns `false` if none have arrived.
    fn receive(&mut self) -> Result<bool, ConnectionError> {
        let mut buffer = [0; FIRST_READ];
        match read(&mut self.transport, &mut buffer) {
            Ok(count) => {
                self.received.extend_from_slice(&buffer[..count]);
                Ok(true)
            }
            Err(EmptyRead::Dry) => Ok(false),
            Err(EmptyRead::Closed(error)) => Err(ConnectionError::Closed(error)),
        }
    }
}

/// Why a read has returned no bytes.
enum EmptyRead {
    Dry,
    Closed(Option<io::Error>),
}

fn read(transport: &mut impl Transport, buffer: &mut [u8]) -> Result<usize, EmptyRead> {
    loop {
        return match transport.receive(buffer) {
            Ok(0) => Err(EmptyRead::Closed(None)),
            Ok(count) => Ok(count),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(EmptyRead::Dry),
            Err(error) => Err(EmptyRead::Closed(Some(error))),
        };
    }
}

/// What the parser reads. The end of the stream is reported to it as `WouldBlock`, and noted in
/// `end`. Otherwise the parser would take an incomplete reply for an invalid one.
struct ParserInput<'a, T> {
    received: &'a mut Vec<u8>,
    transport: &'a mut T,
    end: Option<EmptyRead>,
}

impl<T: Transport> Read for ParserInput<'_, T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.received.is_empty() {
            let count = self.received.len().min(buffer.len());
            buffer[..count].copy_from_slice(&self.received[..count]);
            self.received.drain(..count);
            return Ok(count);
        }
        read(self.transport, buffer).map_err(|end| {
            self.end = Some(end);
            io::ErrorKind::WouldBlock.into()
        })
    }
}
