//! The network of all worlds: connections between hosts and servers, their packets, and the
//! failures that can strike them.
//!
//! The network draws no random numbers, so each world says how long its packets take. A world whose
//! time goes in steps calls [`Network::carry`] in each step. [`traffic`](crate::traffic) instead
//! makes an event of each packet.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::ops::{Index, IndexMut, Range};
use std::rc::Rc;

use crate::agenda::Moment;
use crate::fingerprint::Fingerprint;
use crate::node::Node;
use crate::socket::{End, Plug, Socket};

/// The direction to the server, and that from it.
pub const UP: usize = 0;
pub const DOWN: usize = 1;

/// The most bytes of a packet on a link with limited bandwidth.
pub const SEGMENT: usize = 1_460;

/// The sizes of the buffers of each connection.
#[derive(Clone, Copy)]
pub struct Buffers {
    /// The most bytes that a client can send before the server has received them.
    pub send: usize,
    /// The most bytes that are on their way to a client, or that it has not read. All others wait
    /// in the server.
    pub receive: usize,
    /// The most bytes that may wait in the server. With more the server closes the connection.
    pub output_limit: usize,
}

impl Buffers {
    /// A few locks can fill these.
    pub const SMALL: Self = Self { send: 64 << 10, receive: 8 << 10, output_limit: 96 << 10 };
    /// About the defaults of Linux and Redis.
    pub const REAL: Self = Self { send: 4 << 20, receive: 4 << 20, output_limit: 32 << 20 };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    Syn,
    Accepted,
    Refused,
    Data(Vec<u8>),
    /// The last packet of a direction.
    Fin,
    /// The connection has ended.
    Reset,
}

#[derive(Default)]
pub struct Lane {
    queue: VecDeque<(Moment, Packet)>,
    last: Moment,
    bytes: usize,
    /// No packet arrives before this time.
    pub blocked_until: Moment,
}

impl Lane {
    /// Sends a packet, and returns the time of its arrival.
    pub fn push(&mut self, at: Moment, packet: Packet) -> Moment {
        self.last = self.last.max(at);
        self.bytes += size(&packet);
        self.queue.push_back((self.last, packet));
        self.last
    }

    /// Returns the next packet that has arrived.
    pub fn pop(&mut self, now: Moment) -> Option<Packet> {
        let (at, _) = self.queue.front()?;
        if *at > now || self.blocked_until > now {
            return None;
        }
        let (_, packet) = self.queue.pop_front()?;
        self.bytes -= size(&packet);
        Some(packet)
    }

    /// Loses all packets except the first `keep`.
    pub fn truncate(&mut self, keep: usize) {
        self.queue.truncate(keep);
        self.bytes = self.queue.iter().map(|(_, packet)| size(packet)).sum();
    }

    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

pub fn size(packet: &Packet) -> usize {
    match packet {
        Packet::Data(bytes) => bytes.len(),
        _ => 0,
    }
}

#[derive(Default)]
pub struct Conn {
    /// Its number in the network, which is also its id at the server.
    pub id: usize,
    pub host: usize,
    pub server: usize,
    pub up: Lane,
    pub down: Lane,
    pub socket: Rc<RefCell<Socket>>,
    /// Whether it takes packets to open and to close it.
    has_handshakes: bool,
    /// Whether the client has sent its last packet.
    pub finished: bool,
    /// The process on the host, and its session, in the world that makes an event of each packet.
    /// Only that world uses the fields from here on.
    pub life: u32,
    pub line: usize,
    /// How long the client's operating system keeps the connection while no packet comes.
    pub patience: Moment,
    /// Whether a server with costs has got any data on it.
    pub has_spoken: bool,
    /// Whether a failure has ended the connection. The server cannot tell that from a crash.
    pub severed: bool,
    /// Whether another client has ended it with `CLIENT KILL`.
    pub reaped: bool,
}

impl Conn {
    /// Whether the client has closed its socket, or has died. The socket of a dead process has no
    /// other owner.
    pub fn is_closed(&self) -> bool {
        self.socket.borrow().closed || Rc::strong_count(&self.socket) == 1
    }

    /// Lets no packet arrive in this direction before `until`.
    pub fn block(&mut self, way: usize, until: Moment) {
        let lane = self.lane(way);
        lane.blocked_until = lane.blocked_until.max(until);
    }

    /// Returns the server's answer to the first packet.
    pub fn answer_syn(&self, node: &mut Node, is_listening: bool) -> Packet {
        if !is_listening {
            return Packet::Refused;
        }
        node.accept(self.id);
        Packet::Accepted
    }

    /// Gives a packet to the client's socket. Returns whether a poll would wake the client.
    pub fn reach_client(&self, packet: Packet) -> bool {
        let mut socket = self.socket.borrow_mut();
        match packet {
            Packet::Accepted => socket.connected = true,
            Packet::Data(bytes) => socket.inbox.extend(bytes),
            Packet::Refused => return socket.end(End::Refused),
            Packet::Fin => return socket.end(End::Closed),
            Packet::Syn | Packet::Reset => return socket.end(End::Reset),
        }
        true
    }

    fn lane(&mut self, way: usize) -> &mut Lane {
        if way == UP { &mut self.up } else { &mut self.down }
    }
}

/// The servers of a world, by their numbers.
pub trait Servers {
    fn node(&mut self, server: usize) -> &mut Node;

    /// Whether the server accepts new connections.
    fn is_listening(&self, _server: usize, _now: Moment) -> bool {
        true
    }
}

impl Servers for Node {
    fn node(&mut self, _: usize) -> &mut Node {
        self
    }
}

impl<const COUNT: usize> Servers for [Node; COUNT] {
    fn node(&mut self, server: usize) -> &mut Node {
        &mut self[server]
    }
}

pub struct Network {
    /// All connections so far, by their ids. The first is a placeholder, because a server's ids
    /// begin at 1.
    conns: Vec<Conn>,
    /// The ids of the connections that [`Network::carry`] still has to serve.
    live: Vec<usize>,
    /// Until when the packets of each host are held back: to the servers, and from them.
    cut_until: Vec<[Moment; 2]>,
    /// Until when a server reads no packets.
    stalled_until: BTreeMap<usize, Moment>,
    /// Names the run in the record of fingerprints.
    seed: u64,
}

impl Drop for Network {
    fn drop(&mut self) {
        self.fingerprint().record(self.seed);
    }
}

impl Network {
    pub fn new(hosts: usize, seed: u64) -> Self {
        Self {
            conns: vec![Conn { host: usize::MAX, finished: true, ..Conn::default() }],
            live: Vec::new(),
            cut_until: vec![[0; 2]; hosts],
            stalled_until: BTreeMap::new(),
            seed,
        }
    }

    pub fn fingerprint(&self) -> Fingerprint {
        let mut all = Fingerprint::default();
        for conn in &self.conns {
            all.add_connection(&conn.socket.borrow().sent);
        }
        all
    }

    /// The id that the next connection gets.
    pub fn next_id(&self) -> usize {
        self.conns.len()
    }

    /// Begins a connection, whose first packet reaches the server at `arrival`.
    pub fn dial(&mut self, host: usize, server: usize, arrival: Moment) -> Plug {
        let conn = self.add(host, server);
        conn.has_handshakes = true;
        conn.up.push(arrival, Packet::Syn);
        Plug(conn.socket.clone())
    }

    /// Makes a connection without handshakes. It is open at once. After the client has closed it,
    /// it ends as soon as the server has read all its bytes.
    pub fn connect(&mut self, servers: &mut impl Servers, host: usize, server: usize) -> Plug {
        let conn = self.add(host, server);
        servers.node(server).accept(conn.id);
        conn.socket.borrow_mut().connected = true;
        Plug(conn.socket.clone())
    }

    fn add(&mut self, host: usize, server: usize) -> &mut Conn {
        let id = self.next_id();
        let socket = Rc::new(RefCell::new(Socket { room: usize::MAX / 2, ..Socket::default() }));
        let patience = Moment::MAX / 4;
        self.conns.push(Conn { id, host, server, socket, patience, ..Conn::default() });
        self.live.push(id);
        &mut self.conns[id]
    }

    /// The connections, without those that `carry`, `sever` or `reset` have found to be over at
    /// both ends.
    pub fn live(&self) -> impl Iterator<Item = &Conn> {
        self.live.iter().map(|id| &self.conns[*id])
    }

    /// Whether one of these connections has something for its client to read.
    pub fn is_readable(&self, conns: Range<usize>) -> bool {
        self.conns[conns].iter().any(|conn| conn.socket.borrow().is_readable())
    }

    /// Holds back the packets of a host in these directions, also those of later connections. This
    /// replaces an earlier cut.
    pub fn cut(&mut self, host: usize, ways: [bool; 2], until: Moment) {
        self.cut_until[host] = ways.map(|is_cut| if is_cut { until } else { 0 });
    }

    /// Cuts a host off in both directions.
    pub fn isolate(&mut self, host: usize, until: Moment) {
        self.cut(host, [true; 2], until);
    }

    pub fn heal(&mut self, host: usize) {
        self.cut_until[host] = [0; 2];
    }

    pub fn is_cut(&self, host: usize, now: Moment) -> bool {
        self.is_cut_in(UP, host, now) || self.is_cut_in(DOWN, host, now)
    }

    pub fn is_cut_in(&self, way: usize, host: usize, now: Moment) -> bool {
        now < self.cut_until[host][way]
    }

    /// Silences the present connections of a host for good. Later ones work.
    pub fn blackhole(&mut self, host: usize) {
        for conn in self.conns.iter_mut().filter(|conn| conn.host == host) {
            conn.block(UP, Moment::MAX);
            conn.block(DOWN, Moment::MAX);
        }
    }

    /// Lets a server read nothing before `until`. What it has written still arrives.
    pub fn stall(&mut self, server: usize, until: Moment) {
        self.stalled_until.insert(server, until);
    }

    /// Ends connections at their servers. The clients learn it at `told_at`, or never.
    pub fn sever(
        &mut self,
        servers: &mut impl Servers,
        which: impl Fn(&Conn) -> bool,
        told_at: Option<Moment>,
    ) {
        for &id in &self.live {
            let conn = &mut self.conns[id];
            if which(conn) {
                servers.node(conn.server).drop_client(id);
                conn.up.truncate(0);
                if let Some(at) = told_at {
                    conn.down.push(at, Packet::Reset);
                }
            }
        }
        self.forget_ended(servers);
    }

    /// Ends connections at both ends at once. The packets on their way are lost.
    pub fn reset(&mut self, servers: &mut impl Servers, which: impl Fn(&Conn) -> bool) {
        for &id in &self.live {
            let conn = &mut self.conns[id];
            if which(conn) {
                servers.node(conn.server).drop_client(id);
                conn.up.truncate(0);
                conn.finished = true;
                conn.reach_client(Packet::Reset);
            }
        }
        self.forget_ended(servers);
    }

    fn forget_ended(&mut self, servers: &mut impl Servers) {
        self.live.retain(|&id| {
            let conn = &self.conns[id];
            !conn.finished || conn.up.len() > 0 || servers.node(conn.server).knows(id)
        });
    }

    /// Takes the next packet that has arrived in this direction, unless a failure holds it back.
    pub fn arrival(&mut self, id: usize, way: usize, now: Moment) -> Option<Packet> {
        let Conn { host, server, .. } = self.conns[id];
        let is_stalled =
            way == UP && self.stalled_until.get(&server).is_some_and(|until| now < *until);
        if is_stalled || self.is_cut_in(way, host, now) {
            return None;
        }
        self.conns[id].lane(way).pop(now)
    }

    /// Sends what the clients and the servers have written, and delivers the packets that are due.
    /// `delay` tells how long a packet takes, from its host and its direction.
    pub fn carry(
        &mut self,
        servers: &mut impl Servers,
        now: Moment,
        mut delay: impl FnMut(usize, usize) -> Moment,
    ) {
        let mut send = |conn: &mut Conn, way, packet| {
            let at = now + delay(conn.host, way);
            conn.lane(way).push(at, packet);
        };
        for at in 0..self.live.len() {
            let id = self.live[at];
            let conn = &mut self.conns[id];
            let written = take(&mut conn.socket.borrow_mut().outbox);
            if !written.is_empty() {
                send(conn, UP, Packet::Data(written));
            }
            if conn.has_handshakes && conn.is_closed() && !conn.finished {
                conn.finished = true;
                send(conn, UP, Packet::Fin);
            }

            let is_listening = servers.is_listening(conn.server, now);
            let node = servers.node(conn.server);
            while let Some(packet) = self.arrival(id, UP, now) {
                match packet {
                    Packet::Syn => {
                        let answer = self.conns[id].answer_syn(node, is_listening);
                        send(&mut self.conns[id], DOWN, answer);
                    }
                    Packet::Data(bytes) => node.feed(id, &bytes),
                    _ => node.drop_client(id),
                }
            }

            if let Some(output) = node.output(id).filter(|output| !output.is_empty()) {
                send(&mut self.conns[id], DOWN, Packet::Data(take(output)));
            }
            while let Some(packet) = self.arrival(id, DOWN, now) {
                self.conns[id].reach_client(packet);
            }
        }
        self.reset(servers, |conn| !conn.has_handshakes && conn.is_closed() && conn.up.len() == 0);
    }
}

impl Index<usize> for Network {
    type Output = Conn;

    fn index(&self, id: usize) -> &Conn {
        &self.conns[id]
    }
}

impl IndexMut<usize> for Network {
    fn index_mut(&mut self, id: usize) -> &mut Conn {
        &mut self.conns[id]
    }
}
