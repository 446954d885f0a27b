//! The traits of a server that lives in this process. `memory` implements them.

use std::fmt;
use std::io;
use std::ptr;

use super::socket::OwnSocket;

/// A server in this process.
pub trait LocalServer: fmt::Debug + fmt::Display + Send + Sync {
    /// Connects a client. The client sends through the session, and reads the replies from the
    /// socket.
    fn connect(&self) -> io::Result<(Box<dyn LocalSession>, OwnSocket)>;
}

/// The client's end of a connection to a [`LocalServer`]. Dropping it ends the connection.
pub trait LocalSession: Send + Sync {
    /// Takes bytes and returns how many it took.
    fn send(&self, bytes: &[u8]) -> io::Result<usize>;
    /// Tells the server that the client has read, so that the socket may have room for more
    /// replies.
    fn has_read(&self);
}

impl PartialEq for dyn LocalServer {
    fn eq(&self, other: &Self) -> bool {
        ptr::addr_eq(self, other)
    }
}

impl Eq for dyn LocalServer {}
