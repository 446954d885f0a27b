//! A proxy between clients and their server. It can delay, change, hold back or lose their data,
//! and cut their connections.
#![allow(dead_code)]

use std::borrow::Cow;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::channel;
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use super::dice::Dice;
use super::listener::accept;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    ToServer,
    ToClient,
}

/// The directions in which nothing arrives.
pub type Silence = &'static [Direction];

pub const BOTH_WAYS: Silence = &[Direction::ToServer, Direction::ToClient];
pub const SILENCES: [Silence; 3] = [BOTH_WAYS, &[Direction::ToServer], &[Direction::ToClient]];

/// The data of one read from a connection.
pub struct Piece<'a> {
    pub bytes: Vec<u8>,
    pub direction: Direction,
    /// The number of the connection. The first has 0.
    pub connection: usize,
    /// The connection ends after this piece. If the sender has ended it, the piece is empty.
    pub is_last: bool,
    /// The stream to the receiver.
    pub to: &'a TcpStream,
}

impl Piece<'_> {
    pub fn is_request(&self) -> bool {
        self.direction == Direction::ToServer
    }

    pub fn is_reply(&self) -> bool {
        self.direction == Direction::ToClient
    }

    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.bytes)
    }

    pub fn has(&self, text: &str) -> bool {
        self.text().contains(text)
    }

    pub fn replace(&mut self, old: &str, new: &str) {
        if self.has(old) {
            self.bytes = self.text().replace(old, new).into_bytes();
        }
    }
}

/// Like a server, a proxy takes connections until the thread that has made it ends, also after a
/// drop.
pub struct Proxy {
    port: u16,
    path: Arc<Path>,
}

impl Proxy {
    pub fn before(port: u16) -> Self {
        Self::editing(port, |_| {})
    }

    /// Adds this time to each round trip.
    pub fn far(port: u16, round_trip: Duration) -> Self {
        let delay = Delay { least: round_trip / 2, most: round_trip / 2, dice: Dice::with_seed(0) };
        Self::start(move || port, Some(delay), |_| {})
    }

    /// Delays each piece by a random time of up to `most`. The pieces keep their order.
    pub fn unsteady(port: u16, most: Duration) -> Self {
        let delay = Delay { least: Duration::ZERO, most, dice: Dice::new() };
        Self::start(move || port, Some(delay), |_| {})
    }

    /// Calls `edit` with each piece, which goes on when the call returns. Each direction of each
    /// connection has its own clone of `edit`, and so its own copy of the variables that `edit` has
    /// captured.
    pub fn editing(port: u16, edit: impl FnMut(&mut Piece) + Clone + Send + 'static) -> Self {
        Self::start(move || port, None, edit)
    }

    /// Leads each new connection to the port that `route` returns, as a load balancer does.
    pub fn routing(route: impl FnMut() -> u16 + Send + 'static) -> Self {
        Self::start(route, None, |_| {})
    }

    fn start(
        mut route: impl FnMut() -> u16 + Send + 'static,
        mut delay: Option<Delay>,
        edit: impl FnMut(&mut Piece) + Clone + Send + 'static,
    ) -> Self {
        let path = Arc::<Path>::default();
        let own = path.clone();
        let port = accept("127.0.0.1", move |client| {
            // If the server is away, the client's connection ends.
            let Ok(server) = TcpStream::connect(("127.0.0.1", route())) else { return };
            client.set_nodelay(true).unwrap();
            server.set_nodelay(true).unwrap();
            let ends = Arc::new(Ends { client, server });
            let connection = own.change(|state| {
                state.connections.push(Arc::downgrade(&ends));
                state.connections.len() - 1
            });
            for &direction in BOTH_WAYS {
                let flow = Flow { path: own.clone(), ends: ends.clone(), connection, direction };
                let (delay, edit) = (delay.as_mut().map(Delay::child), edit.clone());
                spawn(move || flow.run(delay, edit));
            }
        });
        Self { port, path }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// How many connections there have been.
    pub fn connections(&self) -> usize {
        self.path.state.lock().unwrap().connections.len()
    }

    /// Holds back data and the end of connections, as TCP does while packets are lost.
    pub fn hold_back(&self, silence: Silence) {
        self.path.change(|state| state.held = silence);
    }

    pub fn hold(&self) {
        self.hold_back(BOTH_WAYS);
    }

    pub fn is_holding(&self) -> bool {
        !self.path.state.lock().unwrap().held.is_empty()
    }

    /// Loses data, and holds back the end of connections.
    pub fn swallow(&self, silence: Silence) {
        self.path.change(|state| state.swallowed = silence);
    }

    /// Stops holding back and swallowing.
    pub fn resume(&self) {
        self.path.change(|state| {
            state.held = &[];
            state.swallowed = &[];
        });
    }

    /// Swallows all data of the connections that exist now, for good. New connections work.
    pub fn silence_open_connections(&self) {
        self.path.change(|state| state.silenced = state.connections.len());
    }

    /// Closes both ends of all connections, the client's first, also during a silence.
    pub fn cut(&self) {
        for ends in self.open_connections() {
            ends.close();
        }
    }

    /// Closes the server's end of all connections. The client's end follows when the proxy has read
    /// that end, as after a close by the server. So the server can grant a lock again before its
    /// holder knows of the loss.
    pub fn cut_server_ends_first(&self) {
        for ends in self.open_connections() {
            let _ = ends.server.shutdown(Shutdown::Both);
        }
    }

    /// Closes the server's end of all connections, and never lets their clients know.
    pub fn cut_server_ends(&self) {
        self.silence_open_connections();
        self.cut_server_ends_first();
    }

    fn open_connections(&self) -> Vec<Arc<Ends>> {
        self.path.state.lock().unwrap().connections.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.path.change(|state| state.is_dropped = true);
    }
}

/// What a proxy shares with the threads of its connections.
#[derive(Default)]
struct Path {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    held: Silence,
    swallowed: Silence,
    /// All connections so far.
    connections: Vec<Weak<Ends>>,
    /// The connections below this number lose their data for good.
    silenced: usize,
    /// Nobody can end a silence any more, so no thread may wait for that.
    is_dropped: bool,
}

impl Path {
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock().unwrap());
        self.changed.notify_all();
        result
    }
}

struct Ends {
    client: TcpStream,
    server: TcpStream,
}

impl Ends {
    fn close(&self) {
        let _ = self.client.shutdown(Shutdown::Both);
        let _ = self.server.shutdown(Shutdown::Both);
    }
}

/// One direction of one connection.
struct Flow {
    path: Arc<Path>,
    ends: Arc<Ends>,
    connection: usize,
    direction: Direction,
}

impl Flow {
    fn run(&self, delay: Option<Delay>, edit: impl FnMut(&mut Piece)) {
        let (mut from, to) = match self.direction {
            Direction::ToServer => (&self.ends.client, &self.ends.server),
            Direction::ToClient => (&self.ends.server, &self.ends.client),
        };
        // A first pipeline with its script stays in one piece, which the server executes before it
        // replies.
        let mut buffer = [0; 16_384];
        let reads = std::iter::from_fn(move || match from.read(&mut buffer) {
            Ok(count @ 1..) => Some(buffer[..count].to_vec()),
            _ => None,
        });
        let Some(mut delay) = delay else {
            self.deliver(reads, to, edit);
            return self.ends.close();
        };
        // Another thread reads, so that the delays of pieces overlap, as in a network.
        let (sender, under_way) = channel();
        let longest = delay.most;
        std::thread::scope(|scope| {
            scope.spawn(move || {
                for bytes in reads {
                    let _ = sender.send((Instant::now() + delay.draw(), bytes));
                }
            });
            let arrive = |(due, bytes): (Instant, Vec<u8>)| {
                sleep(due.saturating_duration_since(Instant::now()));
                bytes
            };
            self.deliver(under_way.iter().map(arrive), to, edit);
            sleep(longest);
            self.ends.close();
        });
    }

    /// Returns when the receiver may learn that the connection has ended.
    fn deliver(
        &self,
        reads: impl Iterator<Item = Vec<u8>>,
        mut to: &TcpStream,
        mut edit: impl FnMut(&mut Piece),
    ) {
        let Self { connection, direction, .. } = *self;
        for bytes in reads.chain([Vec::new()]) {
            let mut piece = Piece { is_last: bytes.is_empty(), bytes, direction, connection, to };
            edit(&mut piece);
            if self.lets_pass(piece.is_last) {
                // The other direction reports a closed receiver. An end here would get through a
                // silence of that direction.
                let _ = to.write_all(&piece.bytes);
            }
            if piece.is_last {
                return;
            }
        }
    }

    /// Waits while a piece is held back. Returns `false` if it is lost.
    fn lets_pass(&self, is_last: bool) -> bool {
        let is_held = |state: &State| state.held.contains(&self.direction);
        let is_silent = |state: &State| {
            is_held(state)
                || state.swallowed.contains(&self.direction)
                || self.connection < state.silenced
        };
        let has_to_wait = |state: &mut State| {
            !state.is_dropped && (is_held(state) || is_last && is_silent(state))
        };
        let state = self.path.state.lock().unwrap();
        !is_silent(&self.path.changed.wait_while(state, has_to_wait).unwrap())
    }
}

/// The time that a piece takes in one direction.
struct Delay {
    least: Duration,
    most: Duration,
    dice: Dice,
}

impl Delay {
    /// The same limits with other random times.
    fn child(&mut self) -> Self {
        Self { dice: self.dice.child(1), ..*self }
    }

    fn draw(&mut self) -> Duration {
        let spread = (self.most - self.least).as_micros() as u64;
        self.least + Duration::from_micros(self.dice.between(0, spread))
    }
}
