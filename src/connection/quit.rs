//! Closes a surplus connection without blocking its local port.
//!
//! The side that closes a TCP connection first keeps it in `TIME_WAIT` for a minute. On a client,
//! that uses up a local port. So the client sends `QUIT`, and closes its socket only after the
//! server has closed the other end. A reset would spare the port too, but it is sent only once, and
//! the server keeps the connection open if that one packet is lost.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use crate::base::mutex::lock;
use crate::base::pruning::push_weak;
use crate::redis::resp::writer::QUIT;
use crate::redis::transport::{Sockets, Stream, Transport};
use crate::runtime::{KeepAlive, Task, Timer};

const REPLY: &[u8] = b"+OK\r\n";
/// How long the server gets to close the connection, before the client does.
const PATIENCE: Duration = Duration::from_secs(1);

/// The sockets of one client that wait for the server to close them.
#[derive(Default)]
pub(super) struct Quits(Mutex<Vec<Weak<QuitTask>>>);

impl Quits {
    /// Asks the server to close a connection on which it owes no reply. Does not block: the
    /// keep-alive thread waits for the server. If `limit` sockets of the process are waiting
    /// already, or the connection has no port to spare, it is closed at once.
    pub(super) fn add(&self, stream: Stream, keep_alive: &Arc<KeepAlive>, limit: usize) {
        if let Some(task) = quit(stream, keep_alive, limit) {
            push_weak(&mut lock(&self.0), task);
        }
    }

    /// Closes the sockets without waiting any longer, so that a freed client leaves none open.
    pub(super) fn close_all(&self) {
        let all = std::mem::take(&mut *lock(&self.0));
        for task in all.iter().filter_map(Weak::upgrade) {
            task.close();
        }
    }
}

/// Sends `QUIT`, and returns the task that waits for the server. `None` if the stream is closed.
fn quit(stream: Stream, keep_alive: &Arc<KeepAlive>, limit: usize) -> Option<Weak<QuitTask>> {
    let key = keep_alive.new_key();
    let sockets = Sockets::of(&stream, None);
    let earlier = keep_alive.quitting.fetch_add(1, Ordering::Relaxed);
    // From here on, dropping this value closes the stream, and undoes all of the steps below.
    let mut quitting = Quitting {
        stream,
        keep_alive: keep_alive.clone(),
        timer: Timer::new(keep_alive, key),
        until: Instant::now() + PATIENCE,
        owed: REPLY,
    };
    if earlier >= limit
        || !quitting.stream.is_tcp()
        || quitting.stream.send(QUIT).ok()? < QUIT.len()
    {
        return None;
    }
    // SAFETY: `Quitting` keeps the socket open, and removes it from the poller when it is dropped.
    unsafe { keep_alive.add_sockets(key, &sockets) }.ok()?;
    quitting.timer.set(Some(quitting.until));
    let task = Arc::new(QuitTask(Mutex::new(Some(quitting))));
    keep_alive.register(key, task.clone()).ok()?;
    // After a failure, the timer still closes the socket.
    let _ = keep_alive.arm(key, &sockets, [false; 2]);
    Some(Arc::downgrade(&task))
}

/// A socket that has sent `QUIT`.
struct Quitting {
    stream: Stream,
    keep_alive: Arc<KeepAlive>,
    timer: Timer,
    until: Instant,
    /// The part of the usual reply that has not arrived yet.
    owed: &'static [u8],
}

impl Quitting {
    /// Reads what has arrived, and returns whether the server may still close the socket in time.
    /// It will not after any other reply than the usual one, such as a refusal.
    fn keeps_waiting(&mut self) -> bool {
        let mut buffer = [0; 512];
        loop {
            match self.stream.receive_until_closed(&mut buffer) {
                Ok(0) => return false,
                Ok(count) => match self.owed.strip_prefix(&buffer[..count]) {
                    Some(rest) => self.owed = rest,
                    None => return false,
                },
                Err(error) => {
                    return error.kind() == ErrorKind::WouldBlock && Instant::now() < self.until;
                }
            }
        }
    }
}

impl Drop for Quitting {
    fn drop(&mut self) {
        self.keep_alive.remove_sockets(&Sockets::of(&self.stream, None));
        self.stream.close();
        self.keep_alive.quitting.fetch_sub(1, Ordering::Relaxed);
        self.timer.end();
    }
}

/// The keep-alive thread's task for one socket. `None` once the socket is closed.
struct QuitTask(Mutex<Option<Quitting>>);

impl QuitTask {
    fn close(&self) {
        let ended = lock(&self.0).take();
        drop(ended);
    }
}

impl Task for QuitTask {
    fn poll(&self) {
        let ended = lock(&self.0).take_if(|quitting| !quitting.keeps_waiting());
        drop(ended);
    }

    fn abandon(&self, _why: &str) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;
    use crate::redis::transport::{Address, StreamOptions};

    #[test]
    fn a_socket_beyond_the_limit_is_closed_without_quit() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = Address::Tcp { at: listener.local_addr().unwrap(), host: "".into() };
        // The thread does not run, so the first sockets keep waiting however slow this test is.
        let keep_alive = KeepAlive::new().unwrap();
        let quits = Quits::default();
        for expected in [QUIT, QUIT, b""] {
            let stream = Stream::connect(&address, &StreamOptions::default()).unwrap();
            let (mut peer, _) = listener.accept().unwrap();
            quits.add(stream, &keep_alive, 2);
            let mut buffer = [0; 64];
            let count = peer.read(&mut buffer).unwrap();
            assert_eq!(&buffer[..count], expected);
        }
        quits.close_all();
        assert_eq!(keep_alive.quitting.load(Ordering::Relaxed), 0);
    }
}
