//! The connections and the data of a memory server, and the commands that this library sends. They
//! work as in Redis.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redis::Parser;

use super::call::{ScriptHost, run_call, run_call_strays};
use super::frame::{self, Frame, bulk};
use super::pings::run_ping;
use super::reservations::Reservations;
use crate::base::glob;
use crate::base::unix_time::unix_time;
use crate::redis::reservations::PERIOD;
use crate::redis::resp::{CALL, CALL_STRAYS, DRAW_BY_CLOCK, DRAW_TICKET};
use crate::redis::transport::OwnSocket;

/// A connection with more unsent bytes than this is ended. Redis has the same limit for
/// subscribers.
const MAX_BACKLOG: usize = 32 * 1024 * 1024;

struct Session {
    end: OwnSocket,
    name: Vec<u8>,
    channels: BTreeSet<Vec<u8>>,
    /// Keeps the beginning of an incomplete command. `None` while the connection's commands are
    /// being executed.
    parser: Option<Parser>,
    /// Replies and messages that are not sent yet.
    out: Vec<u8>,
    /// Whether `out` has bytes that the socket has not taken. The client then asks for them after
    /// each read. The flag is set before the socket is written to. Otherwise a client could empty
    /// the socket, miss the flag, and never get the rest.
    behind: Arc<AtomicBool>,
}

#[derive(Default)]
pub(super) struct State {
    last: u64,
    sessions: BTreeMap<u64, Session>,
    /// The subscribers of each channel that has any.
    channels: HashMap<Vec<u8>, BTreeSet<u64>>,
    counters: HashMap<Vec<u8>, usize>,
    reservations: Reservations,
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
    fn write(&mut self, id: u64, frame: &Frame) {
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

    fn unlist(&mut self, id: u64, channel: &[u8]) {
        let Some(subscribers) = self.channels.get_mut(channel) else {
            return;
        };
        subscribers.remove(&id);
        if subscribers.is_empty() {
            self.channels.remove(channel);
        }
    }

    /// Executes one command atomically.
    fn execute(&mut self, id: u64, words: &[Vec<u8>]) {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let Some((name, arguments)) = words.split_first() else {
            return;
        };
        let name = name.to_ascii_uppercase();
        match (name.as_slice(), arguments) {
            (b"SUBSCRIBE", channels @ [_, ..]) => self.subscribe(id, channels),
            (b"UNSUBSCRIBE", channels @ [_, ..]) => self.unsubscribe(id, channels),
            (name, arguments) => {
                let reply = self.reserve(&words).unwrap_or_else(|| self.reply(id, name, arguments));
                self.write(id, &reply);
            }
        }
    }

    /// Executes a command that is about reservations. Returns `None` for any other command.
    fn reserve(&mut self, words: &[&[u8]]) -> Option<Frame> {
        let count = |channel: &[u8]| self.channels.get(channel).map_or(0, |all| all.len());
        self.reservations.serve(words, unix_time().as_millis() as u64, count)
    }

    fn reply(&mut self, id: u64, name: &[u8], arguments: &[&[u8]]) -> Frame {
        match (name, arguments) {
            // Any login is accepted, because the program under test may set credentials.
            (b"HELLO", [b"3"] | [b"3", b"AUTH", _, _]) => hello(id),
            (b"AUTH", _) => Frame::Simple("OK"),
            (b"PING", []) => Frame::Simple("PONG"),
            (b"PUBLISH", [channel, payload]) => Frame::Number(self.publish(channel, payload)),
            (b"PUBSUB", [b"NUMSUB", channels @ ..]) => self.count(channels),
            (b"PUBSUB", [b"CHANNELS", pattern]) => {
                let found = self.channels.keys().filter(|channel| glob::matches(pattern, channel));
                Frame::List(found.map(|channel| bulk(channel.clone())).collect())
            }
            // The doctor tries whether scripts run at all.
            (b"EVAL", [b"return 1", b"0"]) => Frame::Number(1),
            (b"EVAL", [script, b"1", key]) if DRAW_TICKET.is(script) => {
                Frame::Number(self.draw(key) as usize)
            }
            (b"EVAL", [script, b"1", key, _]) if DRAW_BY_CLOCK.is(script) => {
                let counter = self.counters.entry(key.to_vec()).or_default();
                *counter = (*counter + 1).max(unix_time().as_micros() as usize);
                bulk(counter.to_string())
            }
            (b"EVAL" | b"EVALSHA", [script, words @ ..]) if CALL.is(script) => {
                let numbers = run_call(self, words).unwrap_or_default();
                Frame::List(numbers.into_iter().map(|n| Frame::Number(n as usize)).collect())
            }
            (b"EVAL", [script, words @ ..]) if CALL_STRAYS.is(script) => {
                Frame::Number(run_call_strays(self, words).unwrap_or_default().into())
            }
            (b"EVAL", [script, b"1", key, span, pong]) if PERIOD.is(script) => {
                let span: u64 = String::from_utf8_lossy(span).parse().unwrap_or_default();
                let now = unix_time().as_millis() as u64;
                self.reservations.begin_period(key, now, now + span, pong);
                Frame::Number(0)
            }
            (b"EVAL" | b"EVALSHA", [script, words @ ..]) => run_ping(self, script, words)
                .map_or(Frame::Error("ERR unknown script for a memory server"), Frame::from),
            (b"EXPIRE", [_, _]) => Frame::Number(1),
            (b"CLIENT", [b"SETNAME", name]) => {
                if let Some(session) = self.sessions.get_mut(&id) {
                    session.name = name.to_vec();
                }
                Frame::Simple("OK")
            }
            (b"CLIENT", [b"SETINFO", _, _]) => Frame::Simple("OK"),
            (b"CLIENT", [b"LIST"]) => bulk(self.list(|_, _| true)),
            (b"CLIENT", [b"LIST", b"TYPE", b"pubsub"]) => {
                bulk(self.list(|_, session| session.is_subscribed()))
            }
            (b"CLIENT", [b"LIST", b"ID", ids @ ..]) => {
                bulk(self.list(|id, _| ids.contains(&id.to_string().as_bytes())))
            }
            (b"CLIENT", [b"KILL", b"ID", client]) => self.kill(client, |_| true),
            (b"CLIENT", [b"KILL", b"ID", client, b"TYPE", b"pubsub"]) => {
                self.kill(client, Session::is_subscribed)
            }
            (b"INFO", _) => bulk(format!("connected_clients:{}\r\n", self.sessions.len())),
            // The server has no settings, and every client may do everything.
            (b"CONFIG", [b"GET", _]) => Frame::Map(Vec::new()),
            (b"ACL", [b"DRYRUN", ..]) => Frame::Simple("OK"),
            _ => Frame::Error("ERR unknown command or arguments for a memory server"),
        }
    }

    fn subscribe(&mut self, id: u64, channels: &[&[u8]]) {
        for channel in channels {
            let Some(session) = self.sessions.get_mut(&id) else {
                return;
            };
            session.channels.insert(channel.to_vec());
            let count = session.channels.len();
            self.channels.entry(channel.to_vec()).or_default().insert(id);
            self.write(
                id,
                &Frame::Push(vec![bulk("subscribe"), bulk(*channel), Frame::Number(count)]),
            );
        }
    }

    fn unsubscribe(&mut self, id: u64, channels: &[&[u8]]) {
        if self.sessions.get(&id).is_some_and(|session| session.channels.is_empty()) {
            // Valkey 8.0 refuses `UNSUBSCRIBE` on a connection without subscriptions. Refusing it
            // here too makes tests fail if the library ever sends one.
            return self.write(id, &Frame::Error("NOSUB the connection has no subscriptions"));
        }
        for channel in channels {
            let Some(session) = self.sessions.get_mut(&id) else {
                return;
            };
            session.channels.remove(*channel);
            let count = session.channels.len();
            self.unlist(id, channel);
            self.write(
                id,
                &Frame::Push(vec![bulk("unsubscribe"), bulk(*channel), Frame::Number(count)]),
            );
        }
    }

    /// Returns how many subscribers received the message.
    fn publish(&mut self, channel: &[u8], payload: &[u8]) -> usize {
        let subscribers = self.channels.get(channel).cloned().unwrap_or_default();
        let message = Frame::Push(vec![bulk("message"), bulk(channel), bulk(payload)]);
        for subscriber in &subscribers {
            self.write(*subscriber, &message);
        }
        subscribers.len()
    }

    fn followers(&self, channel: &[u8]) -> usize {
        self.channels.get(channel).map_or(0, |all| all.len())
    }

    fn count(&self, channels: &[&[u8]]) -> Frame {
        let pair = |channel: &&[u8]| [bulk(*channel), Frame::Number(self.followers(channel))];
        Frame::List(channels.iter().flat_map(pair).collect())
    }

    /// Lists connections in the format of `CLIENT LIST`.
    fn list(&self, which: impl Fn(u64, &Session) -> bool) -> String {
        let listed = self.sessions.iter().filter(|(id, session)| which(**id, session));
        let line = |(id, session): (&u64, &Session)| {
            let name = String::from_utf8_lossy(&session.name);
            format!("id={id} name={name} sub={}\n", session.channels.len())
        };
        listed.map(line).collect()
    }

    fn kill(&mut self, client: &[u8], which: impl Fn(&Session) -> bool) -> Frame {
        let id = std::str::from_utf8(client).ok().and_then(|id| id.parse().ok());
        let session = id.and_then(|id| Some((id, self.sessions.get(&id)?)));
        match session {
            Some((id, session)) if which(session) => {
                self.remove(id);
                Frame::Number(1)
            }
            _ => Frame::Number(0),
        }
    }
}

impl ScriptHost for State {
    fn subscribers(&self, channel: &[u8]) -> u64 {
        self.followers(channel) as u64
    }

    fn send(&mut self, channel: &[u8], payload: &[u8]) {
        self.publish(channel, payload);
    }

    fn draw(&mut self, key: &[u8]) -> u64 {
        let counter = self.counters.entry(key.to_vec()).or_default();
        *counter += 1;
        *counter as u64
    }
}

impl Session {
    fn is_subscribed(&self) -> bool {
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

fn hello(id: u64) -> Frame {
    Frame::Map(vec![
        ("server", bulk("memory")),
        ("version", bulk(env!("CARGO_PKG_VERSION"))),
        ("proto", Frame::Number(3)),
        ("id", Frame::Number(id as usize)),
        ("mode", bulk("standalone")),
        ("role", bulk("master")),
        ("modules", Frame::List(Vec::new())),
    ])
}
