//! The connections and the data of a memory server.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redis::Parser;

use super::frame::{self, Frame};
use super::reservations::Reservations;
use crate::redis::transport::OwnSocket;

/// A connection with more unsent bytes than this is ended. Redis has the same limit for subscribers.
const MAX_BACKLOG: usize = 32 * 1024 * 1024;

pub(super) struct Session {
    end: OwnSocket,
    pub(super) name: Vec<u8>,
    pub(super) channels: BTreeSet<Vec<u8>>,
    /// Keeps the beginning of an incomplete command. `None` while the connection's commands are being executed.
    parser: Option<Parser>,
    /// Replies and messages that are not sent yet.
    out: Vec<u8>,
    /// Whether `out` has bytes, so that the client has to ask for them after reading. The flag is set before the socket is
    /// written to. Otherwise a client could empty the socket, miss the flag, and never get the rest.
    behind: Arc<AtomicBool>,
}

#[derive(Default)]
pub(super) struct State {
    last: u64,
    pub(super) sessions: BTreeMap<u64, Session>,
    /// The subscribers of each channel that has any.
    pub(super) channels: HashMap<Vec<u8>, BTreeSet<u64>>,
    pub(super) counters: HashMap<Vec<u8>, usize>,
    pub(super) reservations: Reservations,
    /// The connections that have new bytes in `out`.
    touched: BTreeSet<u64>,
}

impl State {
    pub(super) fn enter(&mut self, end: OwnSocket, behind: Arc<AtomicBool>) -> u64 {
        self.last += 1;
        let (name, channels) = (Vec::new(), BTreeSet::new());
        let parser = Some(Parser::new());
        let session = Session { end, name, channels, parser, out: Vec::new(), behind };
        self.sessions.insert(self.last, session);
        self.last
    }

    /// Executes the commands of a connection. Returns `false` if the connection has ended.
    pub(super) fn execute_received(&mut self, id: u64, mut bytes: &[u8]) -> bool {
        let session = self.sessions.get_mut(&id);
        let Some(mut parser) = session.and_then(|session| session.parser.take()) else {
            return false;
        };
        while self.sessions.contains_key(&id) {
            match frame::read_command(&mut parser, &mut bytes) {
                Ok(Some(words)) => self.execute(id, &words),
                Ok(None) => break,
                Err(()) => self.remove(id),
            }
        }
        if let Some(session) = self.sessions.get_mut(&id) {
            session.parser = Some(parser);
        }
        for touched in std::mem::take(&mut self.touched) {
            self.deliver(touched);
        }
        true
    }

    /// Appends a frame to the output of a connection.
    pub(super) fn write(&mut self, id: u64, frame: &Frame) {
        if let Some(session) = self.sessions.get_mut(&id) {
            frame::write(&mut session.out, frame);
            self.touched.insert(id);
        }
    }

    /// Sends as many bytes as the connection's socket takes. Never blocks.
    pub(super) fn deliver(&mut self, id: u64) {
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        session.behind.store(true, Ordering::SeqCst);
        match session.send() {
            Ok(()) if session.out.is_empty() => session.behind.store(false, Ordering::SeqCst),
            Ok(()) if session.out.len() <= MAX_BACKLOG => {}
            _ => self.remove(id),
        }
    }

    /// Ends a connection and its subscriptions.
    pub(super) fn remove(&mut self, id: u64) {
        let Some(session) = self.sessions.remove(&id) else {
            return;
        };
        for channel in &session.channels {
            self.unlist(id, channel);
        }
        let _ = session.end.shutdown(Shutdown::Both);
    }

    pub(super) fn unlist(&mut self, id: u64, channel: &[u8]) {
        let Some(subscribers) = self.channels.get_mut(channel) else {
            return;
        };
        subscribers.remove(&id);
        if subscribers.is_empty() {
            self.channels.remove(channel);
        }
    }
}

impl Session {
    pub(super) fn is_subscribed(&self) -> bool {
        !self.channels.is_empty()
    }

    fn send(&mut self) -> io::Result<()> {
        let mut sent = 0;
        while sent < self.out.len() {
            match self.end.send_with_flags(&self.out[sent..], libc::MSG_NOSIGNAL) {
                Ok(count) => sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.out.drain(..sent);
        Ok(())
    }
}
