//! Connections. Each one has a queue of packets in each direction, and the client's socket.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

use portalock::simulation::Transport;

use crate::agenda::Moment;

/// The direction to the server, and that from it.
pub const UP: usize = 0;
pub const DOWN: usize = 1;

/// The most bytes of a packet on a link with limited bandwidth.
pub const SEGMENT: usize = 1_460;

/// The sizes of the buffers of each connection.
#[derive(Clone, Copy)]
pub struct Buffers {
    /// The most bytes that a client can send before the server has received them.
    pub send: usize,
    /// The most bytes that are on their way to a client, or that it has not read. All others wait in
    /// the server.
    pub receive: usize,
    /// The most bytes that may wait in the server. With more the server closes the connection.
    pub output_limit: usize,
}

impl Buffers {
    /// A few locks can fill these.
    pub const SMALL: Self = Self { send: 64 << 10, receive: 8 << 10, output_limit: 96 << 10 };
    /// About the defaults of Linux and Redis.
    pub const REAL: Self = Self { send: 4 << 20, receive: 4 << 20, output_limit: 32 << 20 };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    Syn,
    Accepted,
    Refused,
    Data(Vec<u8>),
    /// The last packet of a direction.
    Fin,
    /// The connection has ended.
    Reset,
}

#[derive(Default)]
pub struct Lane {
    queue: VecDeque<(Moment, Packet)>,
    last: Moment,
    bytes: usize,
    /// No packet arrives before this time.
    pub blocked_until: Moment,
}

impl Lane {
    /// Sends a packet, and returns the time of its arrival.
    pub fn push(&mut self, at: Moment, packet: Packet) -> Moment {
        self.last = self.last.max(at);
        self.bytes += size(&packet);
        self.queue.push_back((self.last, packet));
        self.last
    }

    /// Returns the next packet that has arrived.
    pub fn pop(&mut self, now: Moment) -> Option<Packet> {
        let (at, _) = self.queue.front()?;
        if *at > now || self.blocked_until > now {
            return None;
        }
        let (_, packet) = self.queue.pop_front()?;
        self.bytes -= size(&packet);
        Some(packet)
    }

    /// Loses all packets except the first `keep`.
    pub fn truncate(&mut self, keep: usize) {
        self.queue.truncate(keep);
        self.bytes = self.queue.iter().map(|(_, packet)| size(packet)).sum();
    }

    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

pub fn size(packet: &Packet) -> usize {
    match packet {
        Packet::Data(bytes) => bytes.len(),
        _ => 0,
    }
}

pub struct Conn {
    pub host: usize,
    pub life: u32,
    pub line: usize,
    pub up: Lane,
    pub down: Lane,
    pub socket: Rc<RefCell<Socket>>,
    /// Whether the client has sent its last packet.
    pub finished: bool,
    /// How long the client's operating system keeps the connection while no packet comes.
    pub patience: Moment,
    /// Whether a failure has ended the connection. The server cannot tell that from a crash.
    pub severed: bool,
    /// Whether another client has ended it with `CLIENT KILL`.
    pub reaped: bool,
}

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

impl Conn {
    pub fn new(host: usize, life: u32, line: usize, socket: Rc<RefCell<Socket>>) -> Self {
        let (up, down) = (Lane::default(), Lane::default());
        let patience = Moment::MAX / 4;
        Self {
            host,
            life,
            line,
            up,
            down,
            socket,
            finished: false,
            patience,
            severed: false,
            reaped: false,
        }
    }

    /// A connection that belongs to no host.
    pub fn none() -> Self {
        Self { finished: true, ..Self::new(usize::MAX, 0, 0, Rc::default()) }
    }
}
