//! Waits until sockets are ready.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use socket2::Socket;

use super::receive::{Received, receive, receive_plainly};
use super::socket::OwnSocket;
use super::stream::{LONGEST_READ, Stream};

/// The sockets of one connection, for polling. They stay open while a clone of this value exists.
#[derive(Clone)]
pub(crate) struct Sockets {
    first: Arc<OwnSocket>,
    second: Option<Arc<OwnSocket>>,
    is_tcp: bool,
}

impl Sockets {
    pub(crate) fn of(first: &Stream, second: Option<&Stream>) -> Self {
        Self { first: first.socket(), second: second.map(Stream::socket), is_tcp: first.is_tcp() }
    }

    #[cfg(test)]
    pub(crate) fn one(socket: OwnSocket) -> Self {
        Self { first: Arc::new(socket), second: None, is_tcp: false }
    }

    /// The socket that receives the messages of channels.
    pub(crate) fn first(&self) -> Arc<OwnSocket> {
        self.first.clone()
    }

    /// Whether a thread can wait in a read of the only socket, for at most `span`. `write` says for which sockets it also
    /// has to wait until they can be written.
    pub(crate) fn can_wait_in_read(&self, write: [bool; 2], span: Duration) -> bool {
        let is_long = LONGEST_READ.is_some_and(|limit| span >= limit);
        write == [false; 2] && self.second.is_none() && is_long
    }

    /// Waits for bytes and reads them. Fails with `WouldBlock` if none come within [`LONGEST_READ`].
    pub(crate) fn read(&self, buffer: &mut [u8]) -> io::Result<Received> {
        // Over a Unix socket, the peer could use the room for the report to pass descriptors.
        if self.is_tcp {
            receive(&self.first, buffer)
        } else {
            receive_plainly(&self.first, buffer)
        }
    }

    /// Each socket with its own value.
    pub(crate) fn with<T>(&self, [first, second]: [T; 2]) -> impl Iterator<Item = (&Socket, T)> {
        let second = self.second.as_deref().map(|socket| (&**socket, second));
        std::iter::once((&**self.first, first)).chain(second)
    }
}

/// What a wait has found.
#[derive(Default)]
pub(crate) struct Found {
    /// Whether the other socket can be read.
    pub(crate) other: bool,
    /// Whether the connection is known to be open.
    pub(crate) open: bool,
}

/// Waits until one of the connection's sockets is ready, until `other` can be read, or until the time is over. The
/// sockets are ready for reading, or for writing where `write` says so. `None` waits without a limit.
pub(crate) fn await_any(
    sockets: &Sockets,
    write: [bool; 2],
    other: Option<&OwnSocket>,
    span: Option<Duration>,
) -> Found {
    // poll() ignores entries with a negative descriptor.
    let mut entries = [entry(-1, false); 3];
    for (place, (socket, write)) in entries.iter_mut().zip(sockets.with(write)) {
        *place = entry(socket.as_raw_fd(), write);
    }
    entries[2] = entry(other.map_or(-1, AsRawFd::as_raw_fd), false);
    let polled = poll(&mut entries, span);
    let has_ended = entries[..2].iter().any(|entry| entry.revents & ENDED != 0);
    Found { other: entries[2].revents != 0, open: polled && TELLS_END && !has_ended }
}

/// Waits until a reply to a command can be read, or until the time is over. Can return early. In most cases, this costs
/// less than a poll, for whose limit the system sets a timer of the processor.
pub(crate) fn await_reply(sockets: &Sockets, write: [bool; 2], span: Duration) -> Found {
    if !sockets.can_wait_in_read(write, span) {
        return await_any(sockets, write, None, Some(span));
    }
    // The next read finds the bytes or the end of the connection, and returns at once.
    let _ = sockets.first.peek(&mut [MaybeUninit::uninit()]);
    Found::default()
}

/// Waits until a descriptor can be read, or until the time is over. `None` waits without a limit. Can return early.
pub(crate) fn await_descriptor(descriptor: RawFd, span: Option<Duration>) {
    poll(&mut [entry(descriptor, false)], span);
}

/// Whether the system reports that the peer has closed the connection, while there is still data to read.
const TELLS_END: bool = cfg!(target_os = "linux");
#[cfg(target_os = "linux")]
const PEER_CLOSED: i16 = libc::POLLRDHUP;
#[cfg(not(target_os = "linux"))]
const PEER_CLOSED: i16 = 0;
const ENDED: i16 = PEER_CLOSED | libc::POLLHUP | libc::POLLERR;

fn entry(fd: RawFd, write: bool) -> libc::pollfd {
    let events = libc::POLLIN | PEER_CLOSED | if write { libc::POLLOUT } else { 0 };
    libc::pollfd { fd, events, revents: 0 }
}

/// Returns `false` if a signal has ended the wait.
#[cfg(not(target_vendor = "apple"))]
fn poll(entries: &mut [libc::pollfd], span: Option<Duration>) -> bool {
    let span = span.map(|span| libc::timespec {
        // libc::time_t is deprecated for musl.
        tv_sec: i32::try_from(span.as_secs()).unwrap_or(i32::MAX).into(),
        tv_nsec: span.subsec_nanos().into(),
    });
    let span = span.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
    // SAFETY: the entries are valid, the time is valid or null, and there is no signal mask.
    let ready = unsafe {
        libc::ppoll(entries.as_mut_ptr(), entries.len() as libc::nfds_t, span, std::ptr::null())
    };
    ready >= 0
}

/// These systems have no ppoll(). The time is rounded up, because a caller whose time is not over polls again.
#[cfg(target_vendor = "apple")]
fn poll(entries: &mut [libc::pollfd], span: Option<Duration>) -> bool {
    let span = span.map_or(-1, |span| {
        libc::c_int::try_from(span.as_micros().div_ceil(1000)).unwrap_or(libc::c_int::MAX)
    });
    // SAFETY: the entries are valid.
    unsafe { libc::poll(entries.as_mut_ptr(), entries.len() as libc::nfds_t, span) >= 0 }
}
