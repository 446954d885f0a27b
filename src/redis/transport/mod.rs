//! Moves bytes to a server and back: over TCP or a Unix socket, with or without TLS, or within this
//! process.
//!
//! This folder knows nothing of Redis. It may use only `base`: errors, options, and the list of
//! sockets that a forked child closes. Nothing here blocks, except look-ups of host names, reading
//! files, and the functions of `poll`.
//!
//! Start with [`Transport`], the trait that `server` reads and writes. Then read [`Stream`], which
//! implements it in production, and [`Address`], to which a stream connects.

mod address;
#[cfg(feature = "tls")]
mod basic_constraints;
#[cfg(feature = "tls")]
mod crypto;
mod local;
#[cfg(feature = "tls")]
mod pem;
#[cfg(feature = "tls")]
mod pem_repair;
mod poll;
mod resolver;
mod socket;
mod stream;
#[cfg(feature = "tls")]
mod system_roots;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "no_tls.rs"]
mod tls;
#[cfg(feature = "tls")]
mod tls_fault;
#[cfg(feature = "tls")]
mod tls_files;
#[cfg(feature = "tls")]
mod unverified;
mod validity;
#[cfg(feature = "tls")]
mod verifier;

use std::io;

pub use address::{Address, Location};
pub(crate) use local::{LocalServer, LocalSession};
pub(crate) use poll::{Sockets, await_any, await_descriptor};
pub use resolver::Found;
pub(crate) use socket::OwnSocket;
pub(crate) use stream::{Stream, StreamOptions};
pub(crate) use tls::{Tls, tls_error_text};
pub(crate) use validity::{HORIZON, Validity};

/// Carries the bytes of a connection. No function blocks: they return `WouldBlock` instead.
pub trait Transport {
    /// Whether the connection is established, as far as the transport knows.
    fn is_connected(&self) -> bool;
    /// Checks whether the connection is established now. Fails if it cannot be.
    fn finish_connect(&mut self) -> io::Result<()>;
    /// Whether the transport has to write before it can continue. Bytes that [`send`](Self::send)
    /// did not take do not count.
    fn wants_write(&self) -> bool {
        !self.is_connected()
    }
    /// How many steps of connecting are done. The number rises with each sign of life from the
    /// server.
    fn steps(&self) -> u32 {
        self.is_connected().into()
    }
    /// Whether the connection has used up half of what it can ever send.
    fn is_worn(&self) -> bool {
        false
    }
    /// Writes buffered bytes, as many as the socket takes now.
    fn push(&mut self) -> io::Result<()> {
        Ok(())
    }
    /// Takes some of the bytes and returns how many.
    fn send(&mut self, bytes: &[u8]) -> io::Result<usize>;
    /// Reads some bytes and returns how many. Zero means that the peer has closed the connection.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize>;
    /// Ends the connection at once.
    fn close(&mut self);
}
