//! Servers within this process (`memory://name`), for tests that need no Redis.
//!
//! This folder may use `transport`, whose [`LocalServer`] it implements, and `resp`, whose scripts
//! it knows by their text.
//!
//! The thread that sends a command also executes it, under the mutex of the server. The replies go
//! through a socket pair, so that a client waits for them as for those of any other server. Start
//! with [`Memory`], then read `state`.

pub(crate) mod call;
#[cfg(feature = "simulation")]
mod connection;
mod frame;
mod known;
pub(crate) mod pings;
mod reservations;
mod state;

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

#[cfg(feature = "simulation")]
pub use connection::MemoryConnection;
use state::State;

#[cfg(feature = "simulation")]
pub use self::reservations::{Hash, Reply, Reservations};
use crate::base::error::{Error, Result, Status};
use crate::base::fork::{Generation, PerProcess};
use crate::base::mutex::lock;
use crate::redis::transport::{LocalServer, LocalSession, OwnSocket};

/// The servers by name. They live as long as the process, because a fencing counter must never go
/// back.
static SERVERS: PerProcess<Mutex<HashMap<String, Arc<Memory>>>> = PerProcess::new();

/// A server in this process.
pub(crate) struct Memory {
    name: String,
    state: Arc<Mutex<State>>,
    /// Whether a client has connected, which it does for its first acquire or query.
    is_used: AtomicBool,
}

/// The client's end of a connection. Dropping it ends the connection.
struct MemorySession {
    state: Arc<Mutex<State>>,
    id: u64,
    behind: Arc<AtomicBool>,
    generation: Generation,
}

impl Memory {
    /// Returns the server with this name, and creates it if there is none. Fails if a parent of
    /// this process has used a server with this name: the lock would not exclude the parent.
    pub(crate) fn named(name: &str) -> Result<Arc<Self>> {
        if known::is_of_a_parent(name) {
            let text = format!(
                "memory://{name} belongs to a parent of this process and cannot lock between processes"
            );
            return Err(Error::new(Status::Forked, text));
        }
        let (servers, _) = SERVERS.get_or_make(|| Ok(Mutex::default()))?;
        let new = || {
            Arc::new(Self { name: name.to_owned(), state: Arc::default(), is_used: false.into() })
        };
        Ok(lock(servers).entry(name.to_owned()).or_insert_with(new).clone())
    }

    fn enter(&self) -> io::Result<(MemorySession, OwnSocket)> {
        // The flag is set last, so that no thread connects before the name is recorded. Two
        // threads may therefore both record it, which does no harm.
        if !self.is_used.load(Ordering::Acquire) {
            known::add(&self.name);
            self.is_used.store(true, Ordering::Release);
        }
        let (near, far) = OwnSocket::pair()?;
        far.set_nonblocking(true)?;
        let behind = Arc::default();
        let id = lock(&self.state).enter(far, Arc::clone(&behind));
        let (state, generation) = (self.state.clone(), Generation::now());
        Ok((MemorySession { state, id, behind, generation }, near))
    }
}

impl LocalServer for Memory {
    fn connect(&self) -> io::Result<(Box<dyn LocalSession>, OwnSocket)> {
        let (session, socket) = self.enter()?;
        Ok((Box::new(session), socket))
    }
}

impl LocalSession for MemorySession {
    /// Executes the complete commands among the bytes. An incomplete one is kept until its rest
    /// arrives.
    fn send(&self, bytes: &[u8]) -> io::Result<usize> {
        if lock(&self.state).execute_received(self.id, bytes) {
            Ok(bytes.len())
        } else {
            Err(io::ErrorKind::BrokenPipe.into())
        }
    }

    fn has_read(&self) {
        if self.behind.load(Ordering::SeqCst) {
            lock(&self.state).deliver(self.id);
        }
    }
}

impl Drop for MemorySession {
    fn drop(&mut self) {
        // In a forked child, the mutex may be locked for ever: another thread of the parent may
        // have held it.
        if self.generation.is_ours() {
            lock(&self.state).remove(self.id);
        }
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "memory://{}", self.name)
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use redis::cmd;

    use super::*;

    fn enter(memory: &Memory) -> (MemorySession, OwnSocket) {
        let (session, near) = memory.enter().unwrap();
        near.set_nonblocking(true).unwrap();
        (session, near)
    }

    /// Reads until nothing more comes. Returns the bytes, and whether the connection has ended.
    fn read(session: &MemorySession, socket: &OwnSocket) -> (Vec<u8>, bool) {
        let (mut all, mut buffer) = (Vec::new(), vec![0; 4096]);
        let mut socket: &socket2::Socket = socket;
        loop {
            let outcome = socket.read(&mut buffer);
            session.has_read();
            match outcome {
                Ok(0) => return (all, true),
                Ok(count) => all.extend(&buffer[..count]),
                Err(_) => return (all, false),
            }
        }
    }

    fn publish(session: &MemorySession, payload: &[u8]) {
        let publish = cmd("PUBLISH").arg("c").arg(payload).get_packed_command();
        session.send(&publish).unwrap();
    }

    #[test]
    fn a_slow_reader_gets_every_message_complete() {
        let memory = Memory::named("slow").unwrap();
        let ((slow, end), (quick, _other)) = (enter(&memory), enter(&memory));
        slow.send(&cmd("SUBSCRIBE").arg("c").get_packed_command()).unwrap();
        read(&slow, &end);
        for number in 0..40 {
            publish(&quick, &vec![number; 50_000]);
        }
        assert!(slow.behind.load(Ordering::SeqCst));
        let (came, over) = read(&slow, &end);
        let head = b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$50000\r\n";
        let expected: Vec<u8> = (0..40)
            .flat_map(|number| [&head[..], &vec![number; 50_000], b"\r\n"].concat())
            .collect();
        assert!(came == expected && !over, "{} of {}", came.len(), expected.len());
        assert!(!slow.behind.load(Ordering::SeqCst));
    }

    #[test]
    fn a_client_that_never_reads_is_disconnected() {
        let memory = Memory::named("never").unwrap();
        let ((stuck, _end), (quick, other)) = (enter(&memory), enter(&memory));
        stuck.send(&cmd("SUBSCRIBE").arg("c").get_packed_command()).unwrap();
        for _ in 0..40 {
            publish(&quick, &vec![0; 1 << 20]);
        }
        assert!(stuck.send(&cmd("PING").get_packed_command()).is_err());
        read(&quick, &other);
        publish(&quick, b"more");
        assert_eq!(read(&quick, &other).0, b":0\r\n");
    }

    #[test]
    fn a_killed_client_is_disconnected_and_not_counted() {
        let memory = Memory::named("killed").unwrap();
        let ((victim, end), (killer, other)) = (enter(&memory), enter(&memory));
        victim.send(&cmd("SUBSCRIBE").arg("c").get_packed_command()).unwrap();
        let kill = cmd("CLIENT").arg("KILL").arg("ID").arg(victim.id).to_owned();
        killer.send(&kill.to_owned().arg("TYPE").arg("pubsub").get_packed_command()).unwrap();
        publish(&killer, b"");
        assert_eq!(read(&killer, &other).0, b":1\r\n:0\r\n");
        assert!(read(&victim, &end).1);
    }
}
