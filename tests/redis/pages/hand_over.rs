//! Records the hand-over that two pages show: Ann holds, Bob waits, Ann releases, and Bob gets the
//! lock and releases it.
//!
//! The traffic is the same in each run. The members have times so long that they check nothing
//! again, and Bob's proxy decides when he gets his answers.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};

use crate::support::proxy::{Direction, Proxy};
use crate::support::{Server, wait_until};
use crate::{LONG, ms};

/// A member pings again after four times the round trip of its join. So the reply to Bob's join is
/// this late.
const ROUND_TRIP: Duration = ms(1_500);
const NEVER: Duration = Duration::from_secs(3_600);

const PONG: &str = r#""state":"held""#;
const LEFT: &str = r#""event":"left""#;
const END: &str = "the end";

/// What a member has sent and received, in its order.
pub type Pieces = Vec<(Direction, Vec<u8>)>;

pub struct Recording {
    pub ann: Pieces,
    pub bob: Pieces,
    /// The lines of `MONITOR`.
    pub executed: Vec<String>,
    /// The id and the name of each member.
    pub ids: [(String, &'static str); 2],
}

/// What the proxy does with the next bytes for its member.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Gate {
    #[default]
    Open,
    Slow,
    /// It keeps them until this text is among them.
    Until(&'static str),
}

#[derive(Default)]
struct Traffic {
    pieces: Pieces,
    gate: Gate,
    kept: Vec<u8>,
}

/// A proxy for one connection.
struct Tap {
    url: String,
    traffic: Arc<Mutex<Traffic>>,
}

impl Tap {
    /// `gate` gets what the member sends.
    fn before(server: &Server, gate: fn(&[u8]) -> Gate) -> Self {
        let traffic = Arc::<Mutex<Traffic>>::default();
        let own = traffic.clone();
        let proxy = Proxy::editing(server.port(), move |piece| {
            let mut traffic = own.lock().unwrap();
            if piece.is_request() {
                traffic.gate = gate(&piece.bytes);
                traffic.pieces.push((Direction::ToServer, piece.bytes.clone()));
            } else {
                piece.bytes = traffic.pass(&piece.bytes);
            }
        });
        Self { url: proxy.url(), traffic }
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap()
    }

    fn await_last(&self, end: &str) {
        let has_come = || {
            let is_it = |(way, bytes): &(Direction, Vec<u8>)| {
                *way == Direction::ToClient && bytes.ends_with(end.as_bytes())
            };
            self.traffic().pieces.last().is_some_and(is_it)
        };
        assert!(wait_until(LONG, has_come), "no reply ends with {end:?}");
    }

    fn member(&self) -> Lock {
        let (mut client, mut lock) = (ClientOptions::new(), LockOptions::new());
        client.connect_timeout(NEVER).unwrap();
        lock.session_timeout(NEVER).unwrap().unavailable_timeout(NEVER).unwrap();
        lock.health_check_interval(NEVER).unwrap();
        Client::new(&self.url, client).unwrap().lock("jobs", lock).unwrap()
    }
}

impl Traffic {
    /// Returns what the member gets now.
    fn pass(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.kept.extend(bytes);
        match self.gate {
            Gate::Until(text) if !has(&self.kept, text) => return Vec::new(),
            Gate::Slow => std::thread::sleep(ROUND_TRIP),
            _ => {}
        }
        self.gate = Gate::Open;
        self.pieces.push((Direction::ToClient, self.kept.clone()));
        std::mem::take(&mut self.kept)
    }
}

fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|part| part == text.as_bytes())
}

/// A member has one count under way at a time. So Bob counts once: after Ann's answer, and before
/// she leaves.
fn gate_of_waiter(sent: &[u8]) -> Gate {
    if !has(sent, "NUMSUB") {
        Gate::Open
    } else if has(sent, "SETNAME") {
        Gate::Slow
    } else if has(sent, "PUBLISH") {
        Gate::Until(PONG)
    } else {
        Gate::Until(LEFT)
    }
}

/// The commands that the server runs from now on, one a line.
pub fn monitor(server: &Server) -> impl Iterator<Item = String> + use<> {
    let mut stream = UnixStream::connect(server.socket()).unwrap();
    stream.set_read_timeout(Some(LONG)).unwrap();
    stream.write_all(b"MONITOR\r\n").unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "+OK");
    lines
}

pub fn record() -> Recording {
    let server = Server::start();
    let monitored = monitor(&server);
    let taps = [Tap::before(&server, |_| Gate::Open), Tap::before(&server, gate_of_waiter)];
    let [ann, bob] = taps.each_ref().map(Tap::member);
    ann.acquire(Wait::For(LONG)).unwrap();
    let ids = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| bob.acquire(Wait::For(LONG * 2)));
        let is_counted = || {
            let traffic = taps[1].traffic();
            traffic.gate == Gate::Until(LEFT) && has(&traffic.kept, "jobs\r\n:2\r\n")
        };
        assert!(wait_until(LONG, is_counted));
        taps[0].await_last(":1\r\n");
        let ids =
            [(&ann, "ann"), (&bob, "bob")].map(|(lock, name)| (lock.holder_id().unwrap(), name));
        ann.release_wait(LONG).unwrap();
        waiting.join().unwrap().unwrap();
        ids
    });
    taps[0].await_last("+OK\r\n");
    bob.release_wait(LONG).unwrap();
    taps[1].await_last(":0\r\n:0\r\n:0\r\n");
    server.run::<String>(&["ECHO", END]);
    let executed = monitored.take_while(|line| !line.contains(END)).collect();
    let [ann, bob] = taps.each_ref().map(|tap| tap.traffic().pieces.clone());
    Recording { ann, bob, executed, ids }
}

/// Replaces the names of the line channel and of the channels of all readers and all writers by
/// words, and the same for the seats and for the script of a call.
pub fn named_channels(text: &str) -> String {
    if let Some((before, script)) = text.split_once("EVAL ")
        && script.contains("local line, seats, lock")
    {
        return format!("{before}EVAL (call)");
    }
    let words = ["line", "readers", "writers"];
    let text = text.replace(&format!("jobs-{:032x}", 1_u128 << 64), "jobs-seats");
    words.iter().enumerate().fold(text, |text, (at, word)| {
        text.replace(&format!("jobs-{:032x}", at + 1), &format!("jobs-{word}"))
    })
}
