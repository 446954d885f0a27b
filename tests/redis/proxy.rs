//! A proxy between locks and their server, with faults that the test turns on and off.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::channel;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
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
    path: Arc<Path>,
}

#[derive(Default)]
struct Path {
    faults: Mutex<Faults>,
    changed: Condvar,
}

/// The present faults of the path.
#[derive(Default)]
struct Faults {
    mode: u8,
    /// How many connections there have been, and how many of them are cut off for good.
    connections: usize,
    silenced: usize,
    /// The test has ended.
    over: bool,
}

/// One direction of one connection.
#[derive(Clone)]
struct Direction {
    path: Arc<Path>,
    number: usize,
    swallowed_in: &'static [u8],
    delay: Delay,
}

impl Path {
    /// Waits until `lasts` is false, or the test has ended.
    fn wait_while(&self, lasts: impl Fn(&Faults) -> bool) -> MutexGuard<'_, Faults> {
        let faults = self.faults.lock().unwrap();
        self.changed.wait_while(faults, |faults| lasts(faults) && !faults.over).unwrap()
    }

    fn change<T>(&self, change: impl FnOnce(&mut Faults) -> T) -> T {
        let result = change(&mut self.faults.lock().unwrap());
        self.changed.notify_all();
        result
    }
}

impl Direction {
    fn is_blocked(&self, faults: &Faults) -> bool {
        faults.mode == HOLD
            || self.number < faults.silenced
            || self.swallowed_in.contains(&faults.mode)
    }

    /// Waits for the end of a hold, and tells whether a piece then arrives.
    fn lets_pass(&self) -> bool {
        !self.is_blocked(&self.path.wait_while(|faults| faults.mode == HOLD))
    }

    /// A silent path does not pass on the end of a connection either.
    fn await_end_of_faults(&self) {
        drop(self.path.wait_while(|faults| self.is_blocked(faults)));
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
        let path = Arc::<Path>::default();
        let own = path.clone();
        let mut dice = Dice::new();
        let port = listen(address, behind, move |near, far| {
            let back = (far.try_clone().unwrap(), near.try_clone().unwrap());
            let number = own.change(|faults| {
                faults.connections += 1;
                faults.connections - 1
            });
            let way = |swallowed_in| Direction { path: own.clone(), number, swallowed_in, delay };
            delay_pieces(near, far, way(&[SILENT, DEAF]), dice.child(1));
            delay_pieces(back.0, back.1, way(&[SILENT, MUTE]), dice.child(2));
        });
        Self { port, path }
    }

    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// How many connections there have been.
    pub fn connections(&self) -> usize {
        self.path.faults.lock().unwrap().connections
    }

    /// Drops all data in both directions.
    pub fn fall_silent(&self) {
        self.path.change(|faults| faults.mode = SILENT);
    }

    /// Holds back all data and the end of connections, in both directions, until [`resume`].
    ///
    /// [`resume`]: Self::resume
    pub fn hold(&self) {
        self.path.change(|faults| faults.mode = HOLD);
    }

    pub fn resume(&self) {
        self.path.change(|faults| faults.mode = PASS);
    }

    /// Drops all data from the server.
    pub fn swallow_answers(&self) {
        self.path.change(|faults| faults.mode = MUTE);
    }

    /// Drops all data of the connections that exist now, for good. New connections work.
    pub fn silence_open_connections(&self) {
        self.path.change(|faults| faults.silenced = faults.connections);
    }

    /// Drops all data to the server.
    pub fn swallow_requests(&self) {
        self.path.change(|faults| faults.mode = DEAF);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.path.change(|faults| faults.over = true);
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
            if way.lets_pass() && to.write_all(&bytes).is_err() {
                return;
            }
        }
        way.await_end_of_faults();
        std::thread::sleep(delay.most);
        let _ = to.shutdown(std::net::Shutdown::Both);
    });
}
