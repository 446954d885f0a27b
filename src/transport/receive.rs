//! A read that also tells whether anything follows the bytes. It saves a second read that would find nothing.

use std::io;

use socket2::Socket;

/// The result of a read.
pub(crate) struct Received {
    /// The number of bytes. Zero means that the peer has closed the connection.
    pub(crate) count: usize,
    /// Whether the system reports that neither more bytes nor the peer's close have arrived. It does not report a reset.
    pub(crate) is_all: bool,
}

/// Asks the system to report what is left after each read of this TCP socket. If it cannot, `is_all` stays `false`.
#[cfg(target_os = "linux")]
pub(super) fn report_rest(socket: &Socket) {
    use std::os::fd::AsRawFd;

    let on: libc::c_int = 1;
    let (value, size) = ((&raw const on).cast(), size_of_val(&on) as libc::socklen_t);
    // SAFETY: the value is valid, and has this size.
    unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_TCP, libc::TCP_INQ, value, size) };
}

/// Waits for bytes and reads them. Linux 4.18 and newer add the number of unread bytes, and count the peer's close as
/// one (`tcp_inq_hint` in net/ipv4/tcp.c).
#[cfg(target_os = "linux")]
pub(super) fn receive(socket: &Socket, buffer: &mut [u8]) -> io::Result<Received> {
    use std::os::fd::AsRawFd;

    #[repr(C, align(8))]
    struct Control {
        header: libc::cmsghdr,
        unread: libc::c_int,
    }

    let mut part = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    // SAFETY: both consist of numbers and pointers, for which zero is valid.
    let (mut message, mut control): (libc::msghdr, Control) = unsafe { std::mem::zeroed() };
    (message.msg_iov, message.msg_iovlen) = (&raw mut part, 1);
    message.msg_control = (&raw mut control).cast();
    message.msg_controllen = size_of::<Control>() as _;
    // SAFETY: the message points to the buffer and to `control`, with their sizes.
    let count = unsafe { libc::recvmsg(socket.as_raw_fd(), &raw mut message, 0) };
    let count = usize::try_from(count).map_err(|_| io::Error::last_os_error())?;
    let report = (control.header.cmsg_level, control.header.cmsg_type, control.unread);
    // After a full buffer, the caller reads on. The report says nothing about those later bytes.
    Ok(Received {
        count,
        is_all: count < buffer.len() && report == (libc::SOL_TCP, libc::TCP_CM_INQ, 0),
    })
}

#[cfg(not(target_os = "linux"))]
pub(super) fn report_rest(_socket: &Socket) {}

#[cfg(not(target_os = "linux"))]
pub(super) use receive_plainly as receive;

/// Waits for bytes and reads them, without a report.
pub(super) fn receive_plainly(mut socket: &Socket, buffer: &mut [u8]) -> io::Result<Received> {
    io::Read::read(&mut socket, buffer).map(|count| Received { count, is_all: false })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn a_read_is_all_only_if_neither_bytes_nor_the_close_follow() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = Socket::from(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let (mut peer, _) = listener.accept().unwrap();
        let is_all = || receive(&socket, &mut [0; 2]).unwrap().is_all;
        peer.write_all(b"a").unwrap();
        assert!(!is_all(), "without a report");

        report_rest(&socket);
        peer.write_all(b"bbc").unwrap();
        assert_eq!([is_all(), is_all()], [false, true]);

        peer.write_all(b"d").unwrap();
        drop(peer);
        let mut end = libc::pollfd { fd: socket.as_raw_fd(), events: libc::POLLRDHUP, revents: 0 };
        // SAFETY: the entry is valid.
        assert_eq!(unsafe { libc::poll(&raw mut end, 1, 10_000) }, 1);
        assert!(!is_all(), "before the close");
    }
}
