//! Waits until sockets are ready.

use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags};
use socket2::Socket;

use super::socket::OwnSocket;
use super::stream::Stream;

/// The sockets of one connection, for polling. They stay open while a clone of this value exists.
#[derive(Clone)]
pub(crate) struct Sockets {
    first: Arc<OwnSocket>,
    second: Option<Arc<OwnSocket>>,
}

impl Sockets {
    pub(crate) fn of(first: &Stream, second: Option<&Stream>) -> Self {
        Self { first: first.socket(), second: second.map(Stream::socket) }
    }

    #[cfg(test)]
    pub(crate) fn one(socket: OwnSocket) -> Self {
        Self { first: Arc::new(socket), second: None }
    }

    /// The socket that receives the messages of channels.
    pub(crate) fn first(&self) -> Arc<OwnSocket> {
        self.first.clone()
    }

    /// Returns the connection's sockets, each with its value from the array. Only RESP2 has a
    /// second socket. Without one, the second value is dropped.
    pub(crate) fn with<T>(&self, [first, second]: [T; 2]) -> impl Iterator<Item = (&Socket, T)> {
        let second = self.second.as_deref().map(|socket| (&**socket, second));
        std::iter::once((&**self.first, first)).chain(second)
    }
}

/// Waits until one of the connection's sockets is ready, until `other` can be read, or until the
/// time is over. The sockets are ready for reading, or for writing where `write` says so. `None`
/// waits without a limit. Can return early. Returns whether `other` can be read.
pub(crate) fn await_any(
    sockets: &Sockets,
    write: [bool; 2],
    other: Option<&OwnSocket>,
    span: Option<Duration>,
) -> bool {
    let flags =
        write.map(|write| if write { PollFlags::IN | PollFlags::OUT } else { PollFlags::IN });
    let all = other.map(|other| (&**other, PollFlags::IN)).into_iter().chain(sockets.with(flags));
    let mut entries: Vec<_> = all.map(|(socket, flags)| PollFd::new(socket, flags)).collect();
    poll(&mut entries, span);
    other.is_some() && !entries[0].revents().is_empty()
}

/// Waits until a descriptor can be read, or until the time is over. `None` waits without a limit.
/// Can return early.
pub(crate) fn await_descriptor(descriptor: impl AsFd, span: Option<Duration>) {
    poll(&mut [PollFd::new(&descriptor, PollFlags::IN)], span);
}

fn poll(entries: &mut [PollFd<'_>], span: Option<Duration>) {
    // Systems without ppoll() refuse more milliseconds than an int has.
    const LONGEST: Duration = Duration::from_secs(24 * 3600);
    let span = span.and_then(|span| span.min(LONGEST).try_into().ok());
    // Errors are ignored. After a signal, the caller checks its sockets and waits again.
    let _ = rustix::event::poll(entries, span.as_ref());
}
