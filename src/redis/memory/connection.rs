//! Connections for tests that send commands of their own to a memory server.

use std::io::{self, Read};
use std::net::Shutdown;

use super::Memory;
use crate::redis::transport::{LocalServer, LocalSession, OwnSocket};

/// A connection to a memory server of this process. It carries bytes.
pub struct MemoryConnection {
    session: Box<dyn LocalSession>,
    socket: OwnSocket,
}

impl MemoryConnection {
    /// Connects to the server with this name.
    pub fn open(name: &str) -> io::Result<Self> {
        let (session, socket) = Memory::named(name).map_err(io::Error::other)?.connect()?;
        Ok(Self { session, socket })
    }

    /// Sends commands.
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        self.session.send(bytes).map(drop)
    }

    /// Waits for replies and returns how many bytes it read. Zero means that the connection has
    /// ended.
    pub fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket: &socket2::Socket = &self.socket;
        let count = socket.read(buffer)?;
        self.session.has_read();
        Ok(count)
    }

    /// Ends the connection. A thread that waits in [`receive`](Self::receive) returns.
    pub fn close(&self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
