//! The socket pairs through which [wakers](super::waker) wake their threads.

use std::io;
use std::sync::{Arc, Mutex};

use crate::base::mutex::lock;
use crate::base::passing::is_passing;
use crate::redis::transport::OwnSocket;

/// The most socket pairs that are kept. Each one has two descriptors.
const KEPT: usize = 8;

pub(super) struct Pair {
    sender: OwnSocket,
    pub(super) receiver: OwnSocket,
}

impl Pair {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        let (sender, receiver) = OwnSocket::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        Ok(Arc::new(Self { sender, receiver }))
    }

    /// Makes the receiver readable. Returns `false` if that has to be tried again.
    pub(super) fn ring(&self) -> bool {
        let sent = self.sender.send_with_flags(&[1], libc::MSG_NOSIGNAL);
        !sent.is_err_and(|error| is_passing(&error))
    }
}

/// The socket pairs of earlier wakers, kept because a new pair costs eight system calls. `None`
/// while no pairs are to be kept.
#[derive(Default)]
pub(crate) struct SparePairs(Mutex<Option<Vec<Arc<Pair>>>>);

impl SparePairs {
    /// Switches reuse on: when a waker is dropped, its pair of sockets is kept for a later waker
    /// instead of being closed.
    pub(crate) fn open(&self) {
        lock(&self.0).get_or_insert_default();
    }

    /// Closes all pairs, and keeps none from now on.
    pub(crate) fn close(&self) {
        let pairs = lock(&self.0).take();
        drop(pairs);
    }

    pub(super) fn put(&self, pair: &Arc<Pair>) {
        if let Some(pairs) = lock(&self.0).as_mut().filter(|pairs| pairs.len() < KEPT) {
            pairs.push(pair.clone());
        }
    }

    pub(super) fn take(&self) -> Option<Arc<Pair>> {
        lock(&self.0).as_mut()?.pop()
    }
}
