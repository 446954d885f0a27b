//! A proxy between locks and their server, with faults that the test turns on and off.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use crate::support::dice::Dice;
use crate::support::relay::listen;

const PASS: u8 = 0;
const SILENT: u8 = 1;
const DEAF: u8 = 2;
const HOLD: u8 = 3;
const MUTE: u8 = 4;

/// The time that bytes take, drawn anew for each piece. The pieces keep their order.
#[derive(Clone, Copy)]
pub struct Delay {
    pub least: Duration,
    pub most: Duration,
}

/// Forwards bytes in both directions, until a fault stops them.
pub struct Proxy {
    port: u16,
    faults: Arc<Faults>,
}

/// The present faults of the path.
#[derive(Default)]
struct Faults {
    mode: AtomicU8,
    /// How many connections there have been, and how many of them are cut off for good.
    connections: AtomicUsize,
    silenced: AtomicUsize,
    /// The test has ended.
    over: AtomicBool,
}

/// One direction of one connection.
#[derive(Clone)]
struct Direction {
    faults: Arc<Faults>,
    number: usize,
    swallowed_in: &'static [u8],
    delay: Delay,
}

impl Direction {
    fn swallows(&self) -> bool {
        let mode = self.faults.mode.load(Ordering::SeqCst);
        let silenced = self.faults.silenced.load(Ordering::SeqCst);
        self.number < silenced || self.swallowed_in.contains(&mode)
    }

    fn await_end_of_hold(&self) {
        while self.faults.mode.load(Ordering::SeqCst) == HOLD {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// A silent path does not pass on the end of a connection either.
    fn await_end_of_silence(&self) {
        while self.swallows() && !self.faults.over.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Delay {
    pub const NONE: Self = Self { least: Duration::ZERO, most: Duration::ZERO };
}

impl Proxy {
    pub fn before(port: u16) -> Self {
        Self::delaying(port, Delay::NONE)
    }

    pub fn delaying(behind: u16, delay: Delay) -> Self {
        Self::listening("127.0.0.1", behind, delay)
    }

    pub fn listening(address: &str, behind: u16, delay: Delay) -> Self {
        let faults = Arc::<Faults>::default();
        let own = faults.clone();
        let mut dice = Dice::new();
        let port = listen(address, behind, move |near, far| {
            let back = (far.try_clone().unwrap(), near.try_clone().unwrap());
            let number = own.connections.fetch_add(1, Ordering::SeqCst);
            let way = |swallowed_in| Direction { faults: own.clone(), number, swallowed_in, delay };
            delay_pieces(near, far, way(&[SILENT, DEAF]), dice.child(1));
            delay_pieces(back.0, back.1, way(&[SILENT, MUTE]), dice.child(2));
        });
        Self { port, faults }
    }

    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// How many connections there have been.
    pub fn connections(&self) -> usize {
        self.faults.connections.load(Ordering::SeqCst)
    }

    /// Drops all data in both directions.
    pub fn fall_silent(&self) {
        self.faults.mode.store(SILENT, Ordering::SeqCst);
    }

    /// Holds back all data and the end of connections, in both directions, until [`resume`].
    ///
    /// [`resume`]: Self::resume
    pub fn hold(&self) {
        self.faults.mode.store(HOLD, Ordering::SeqCst);
    }

    pub fn resume(&self) {
        self.faults.mode.store(PASS, Ordering::SeqCst);
    }

    /// Drops all data from the server.
    pub fn swallow_answers(&self) {
        self.faults.mode.store(MUTE, Ordering::SeqCst);
    }

    /// Drops all data of the connections that exist now, for good. New connections work.
    pub fn silence_open_connections(&self) {
        let count = self.faults.connections.load(Ordering::SeqCst);
        self.faults.silenced.store(count, Ordering::SeqCst);
    }

    /// Drops all data to the server.
    pub fn swallow_requests(&self) {
        self.faults.mode.store(DEAF, Ordering::SeqCst);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.faults.over.store(true, Ordering::SeqCst);
    }
}

fn delay_pieces(mut from: TcpStream, mut to: TcpStream, way: Direction, mut dice: Dice) {
    let (sender, pieces) = channel::<(Instant, Vec<u8>)>();
    let delay = way.delay;
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let spread = (delay.most - delay.least).as_micros() as u64 + 1;
            let span = delay.least + Duration::from_micros(dice.below(spread));
            if sender.send((Instant::now() + span, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    std::thread::spawn(move || {
        for (due, bytes) in pieces {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            way.await_end_of_hold();
            if !way.swallows() && to.write_all(&bytes).is_err() {
                return;
            }
        }
        way.await_end_of_hold();
        way.await_end_of_silence();
        std::thread::sleep(delay.most);
        let _ = to.shutdown(std::net::Shutdown::Both);
    });
}
