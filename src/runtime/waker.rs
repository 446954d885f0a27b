//! Wakes a thread that sleeps on the sockets of its own connection.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::retries::retry_later;
use super::socket_pairs::{Pair, SparePairs};
use crate::base::mutex_order::check_may_block;
use crate::redis::transport::{Sockets, await_any};

/// The waker of one thread for one wait.
pub(crate) struct Waker {
    pair: Arc<Pair>,
    /// Whether the thread sleeps, or is about to. Waking it costs a system call.
    sleeps: AtomicBool,
    spare: Arc<SparePairs>,
}

impl Drop for Waker {
    fn drop(&mut self) {
        self.spare.put(&self.pair);
    }
}

impl Waker {
    pub(crate) fn new(spare: &Arc<SparePairs>) -> io::Result<Self> {
        let pair = spare.take().map_or_else(Pair::new, Ok)?;
        Ok(Self { pair, sleeps: AtomicBool::new(false), spare: spare.clone() })
    }

    /// Makes [`wake`](Self::wake) effective. After this call, the thread has to check once more
    /// whether it may sleep, or it could miss a change from just before.
    pub(crate) fn arm(&self) {
        self.sleeps.store(true, Ordering::SeqCst);
    }

    /// Sleeps until one of these happens: another thread calls `wake`, a socket can be read, a
    /// socket whose `write` is `true` can be written, or `until` has come. Can return early.
    pub(crate) fn sleep(&self, sockets: &Sockets, write: [bool; 2], until: Option<Instant>) {
        check_may_block();
        let span = until.map(|until| until.saturating_duration_since(Instant::now()));
        let is_woken = await_any(sockets, write, Some(&self.pair.receiver), span);
        self.sleeps.store(false, Ordering::SeqCst);
        if is_woken {
            let _ = self.pair.receiver.recv(&mut [std::mem::MaybeUninit::uninit(); 64]);
        }
    }

    /// Wakes the thread, if it sleeps.
    pub(crate) fn wake(&self) {
        if self.sleeps.swap(false, Ordering::SeqCst) && !self.pair.ring() {
            // A late byte may reach the next user of the pair, whose sleep can end early anyway.
            let pair = Arc::downgrade(&self.pair);
            let _ = retry_later(move || pair.upgrade().is_none_or(|pair| pair.ring()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::transport::OwnSocket;
    use std::time::Duration;

    #[test]
    fn a_waker_wakes_only_a_sleeping_thread() {
        let waker = Arc::new(Waker::new(&Arc::default()).unwrap());
        let (_peer, socket) = OwnSocket::pair().unwrap();
        let sockets = Sockets::one(socket);
        let sleep = |span: u64| {
            let begun = Instant::now();
            waker.sleep(&sockets, [false; 2], Some(begun + Duration::from_millis(span)));
            begun.elapsed()
        };
        waker.wake();
        assert!(sleep(20) >= Duration::from_millis(20), "it was not armed");
        waker.arm();
        let other = waker.clone();
        let thread = std::thread::spawn(move || other.wake());
        assert!(sleep(20_000) < Duration::from_secs(10));
        thread.join().unwrap();
        waker.arm();
        assert!(sleep(20) >= Duration::from_millis(20), "it was woken before");
    }

    #[test]
    fn pairs_are_kept_only_while_that_is_on() {
        let spare = Arc::new(SparePairs::default());
        let kept = || spare.take().is_some();
        drop(Waker::new(&spare).unwrap());
        assert!(!kept());
        spare.open();
        drop(Waker::new(&spare).unwrap());
        assert!(kept());
        let late = Waker::new(&spare).unwrap();
        spare.close();
        drop(late);
        assert!(!kept());
    }
}
