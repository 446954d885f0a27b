//! A socket whose copy a forked child can close.

use std::io;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::os::fd::{AsRawFd, RawFd};

use socket2::{Domain, Socket, Type};

use crate::base::descriptors::above_standard_streams;
use crate::base::fork::{Generation, sockets, sockets_with_room};

/// A socket of this process. A forked child closes its copy through the list of [`sockets`].
/// Dropping this value in the child does nothing, because the descriptor's number may belong to
/// another file by then.
pub struct OwnSocket {
    socket: ManuallyDrop<Socket>,
    generation: Generation,
}

impl OwnSocket {
    /// Opens a socket and adds it to the list. The list stays locked in between, so that no fork
    /// can miss the socket.
    pub(super) fn open(domain: Domain) -> io::Result<Self> {
        let mut sockets = sockets_with_room();
        let socket = Socket::new(domain, Type::STREAM, None).and_then(above_standard_streams)?;
        let socket = ManuallyDrop::new(socket);
        sockets.push(socket.as_raw_fd());
        Ok(Self { socket, generation: Generation::now() })
    }

    /// Opens two sockets that are connected with each other.
    pub(crate) fn pair() -> io::Result<(Self, Self)> {
        let mut sockets = sockets_with_room();
        let (one, other) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
        let (one, other) = (above_standard_streams(one)?, above_standard_streams(other)?);
        let generation = Generation::now();
        let [one, other] = [one, other].map(|socket| {
            sockets.push(socket.as_raw_fd());
            Self { socket: ManuallyDrop::new(socket), generation }
        });
        Ok((one, other))
    }
}

impl Drop for OwnSocket {
    fn drop(&mut self) {
        if self.generation.is_ours() {
            let mut sockets = sockets();
            let number = self.socket.as_raw_fd();
            sockets.retain(|other| *other != number);
            // SAFETY: nothing else drops the socket.
            unsafe { ManuallyDrop::drop(&mut self.socket) };
        }
    }
}

impl Deref for OwnSocket {
    type Target = Socket;

    fn deref(&self) -> &Socket {
        &self.socket
    }
}

impl AsRawFd for OwnSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_sockets_are_on_the_list() {
        let socket = OwnSocket::open(Domain::UNIX).unwrap();
        let number = socket.as_raw_fd();
        assert!(sockets().contains(&number));
        drop(socket);
        assert!(!sockets().contains(&number));
    }
}
