//! The client's end of a connection, between the library and the
//! [`Network`](crate::network::Network).

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

use portalock::simulation::Transport;

use crate::fingerprint::Fingerprint;

/// The way in which the client learns of the end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Refused,
    Closed,
    Reset,
    TimedOut,
}

/// The client's end of the connection.
#[derive(Default)]
pub struct Socket {
    pub connected: bool,
    pub inbox: VecDeque<u8>,
    pub ended: Option<End>,
    /// Whether the library has read the end.
    pub told: bool,
    pub outbox: Vec<u8>,
    pub sent: Fingerprint,
    /// How many more bytes the socket accepts.
    pub room: usize,
    /// Whether the socket has refused a part of the bytes.
    pub choked: bool,
    pub closed: bool,
}

impl Socket {
    /// Tells whether a poll would report data to read.
    pub fn is_readable(&self) -> bool {
        !self.closed && (!self.inbox.is_empty() || (self.ended.is_some() && !self.told))
    }

    /// Ends the connection, unless it has already ended in another way. Returns whether this is the
    /// end that the client reads.
    pub fn end(&mut self, end: End) -> bool {
        *self.ended.get_or_insert(end) == end
    }

    fn failure(&self) -> Option<io::Error> {
        let kind = match self.ended? {
            End::Refused => io::ErrorKind::ConnectionRefused,
            End::Reset => io::ErrorKind::ConnectionReset,
            End::TimedOut => io::ErrorKind::TimedOut,
            End::Closed => return None,
        };
        Some(kind.into())
    }
}

/// The library's side of the socket.
pub struct Plug(pub Rc<RefCell<Socket>>);

impl Transport for Plug {
    fn is_connected(&self) -> bool {
        self.0.borrow().connected
    }

    fn finish_connect(&mut self) -> io::Result<()> {
        match self.0.borrow().failure() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut socket = self.0.borrow_mut();
        if let Some(error) = socket.failure() {
            return Err(error);
        }
        let count = bytes.len().min(socket.room);
        socket.room -= count;
        socket.outbox.extend(&bytes[..count]);
        socket.sent.add(&bytes[..count]);
        if count == 0 {
            socket.choked = true;
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(count)
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = self.0.borrow_mut();
        let count = buffer.len().min(socket.inbox.len());
        if count > 0 {
            for (to, from) in buffer.iter_mut().zip(socket.inbox.drain(..count)) {
                *to = from;
            }
            return Ok(count);
        }
        match (socket.ended, socket.failure()) {
            (None, _) => Err(io::ErrorKind::WouldBlock.into()),
            (Some(_), failure) => {
                socket.told = true;
                failure.map_or(Ok(0), Err)
            }
        }
    }

    fn close(&mut self) {
        self.0.borrow_mut().closed = true;
    }
}
