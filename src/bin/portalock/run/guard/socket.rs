//! The socket that carries the [messages](super::messages) between portalock and its guard.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use portalock::protocol::Uptime;
use portalock::{retry_when_ready, uptime};

/// The time after which a message that the system has not taken is sent again.
const RESEND_AFTER: Duration = Duration::from_millis(5);
/// The bytes of a frame before its text: the text's length, the value and the kind.
const HEAD_BYTES: usize = size_of::<usize>() + size_of::<u64>() + 1;

/// The process at the other end has ended.
pub struct Gone;

/// A message as it is sent.
pub(super) struct Frame {
    pub kind: u8,
    pub value: u64,
    pub text: Vec<u8>,
}

impl Frame {
    fn encode(&self) -> Vec<u8> {
        let length = self.text.len().to_ne_bytes();
        [&length[..], &self.value.to_ne_bytes(), &[self.kind], &self.text].concat()
    }

    /// How many more bytes the frame with this beginning has at least.
    fn missing_after(bytes: &[u8]) -> usize {
        let length = bytes.first_chunk().map_or(0, |length| usize::from_ne_bytes(*length));
        HEAD_BYTES + length - bytes.len()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (value, rest) = bytes.get(size_of::<usize>()..)?.split_first_chunk()?;
        let (kind, text) = rest.split_first()?;
        Some(Self { kind: *kind, value: u64::from_ne_bytes(*value), text: text.to_vec() })
    }
}

/// One end of the socket. No call blocks, and no message is dropped: one that the system does not
/// take waits for [`send_rest`](Self::send_rest).
pub struct Socket {
    stream: UnixStream,
    /// The kinds and the bytes of the frames that wait. A part of the first may have been sent.
    unsent: RefCell<VecDeque<(u8, Vec<u8>)>>,
    /// The beginning of the next frame.
    received: RefCell<Vec<u8>>,
}

impl Socket {
    pub fn pair() -> io::Result<(Self, Self)> {
        let (one, other) = UnixStream::pair()?;
        Ok((Self::of(one)?, Self::of(other)?))
    }

    fn of(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self { stream, unsent: RefCell::default(), received: RefCell::default() })
    }

    /// Sends a frame, or lets it wait. It replaces one of its kind that waits right before it, so
    /// repeated messages do not pile up while the other process is stopped.
    pub(super) fn send_frame(&self, frame: &Frame) {
        let mut unsent = self.unsent.borrow_mut();
        if unsent.len() > 1 && unsent.back().is_some_and(|(kind, _)| *kind == frame.kind) {
            unsent.pop_back();
        }
        unsent.push_back((frame.kind, frame.encode()));
        drop(unsent);
        self.send_rest();
    }

    /// Sends the messages that wait. If some are left, returns when to call this again.
    pub fn send_rest(&self) -> Option<Uptime> {
        let mut unsent = self.unsent.borrow_mut();
        loop {
            let (_, bytes) = unsent.front_mut()?;
            match (&self.stream).write(bytes).map_err(retry_when_ready) {
                Ok(count) if count < bytes.len() => drop(bytes.drain(..count)),
                Ok(_) => drop(unsent.pop_front()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Some(uptime() + RESEND_AFTER);
                }
                // The other process is gone, and the next read says so.
                Err(_) => unsent.clear(),
            }
        }
    }

    /// Returns the next frame, if all of it has come. Reads no further, so that the socket stays
    /// readable while it has frames.
    pub(super) fn receive(&self) -> Result<Option<Frame>, Gone> {
        let mut received = self.received.borrow_mut();
        while let missing @ 1.. = Frame::missing_after(&received) {
            let mut bytes = vec![0; missing];
            match (&self.stream).read(&mut bytes).map_err(retry_when_ready) {
                Ok(count @ 1..) => received.extend(&bytes[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                _ => return Err(Gone),
            }
        }
        Ok(Frame::decode(&std::mem::take(&mut *received)))
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

#[test]
fn a_full_socket_keeps_the_order_of_its_frames_and_the_latest_of_a_series() {
    let (sender, receiver) = Socket::pair().unwrap();
    let large = 4 << 20;
    sender.send_frame(&Frame { kind: 1, value: 0, text: vec![b'x'; large] });
    for (kind, value) in [(1, 1), (2, 2), (2, 3), (1, 4)] {
        sender.send_frame(&Frame { kind, value, text: Vec::new() });
    }
    let mut seen = Vec::new();
    let mut has_rest = true;
    while has_rest {
        has_rest = sender.send_rest().is_some();
        while let Ok(Some(frame)) = receiver.receive() {
            seen.push((frame.kind, frame.value, frame.text.len()));
        }
    }
    assert_eq!(seen, [(1, 0, large), (1, 1, 0), (2, 3, 0), (1, 4, 0)]);
}
