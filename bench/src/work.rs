//! The work of a measured process, the same for every lock: pairs in a closed loop, an acquire in a
//! new process, or many processes at one lock.
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};

pub const LEASE: Duration = Duration::from_secs(10);
pub const RECONNECT: &str = "portalock with `reconnect`";
pub const WOKEN: &str = "a key with BLPOP";
pub const THREE_KEYS: &str = "3 keys in a script, retried after 1 ms";
const WARM_UP: usize = 20;

/// A lock on an open connection.
pub trait Peer {
    fn acquire(&mut self);
    fn release(&mut self);
}

impl Peer for Lock {
    fn acquire(&mut self) {
        Lock::acquire(self, Wait::Forever).unwrap();
    }
    fn release(&mut self) {
        Lock::release(self).unwrap();
    }
}

/// The smallest possible lock with a key: `SET NX PX`, and a script that deletes the key.
pub struct Minimal {
    connection: redis::Connection,
    pub name: String,
    digest: String,
}

impl Minimal {
    pub fn new(url: &str, name: &str) -> Self {
        let mut connection = redis::Client::open(url).unwrap().get_connection().unwrap();
        let script = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) \
                      else return 0 end";
        let digest = redis::cmd("SCRIPT").arg("LOAD").arg(script).query(&mut connection).unwrap();
        Self { connection, name: name.to_owned(), digest }
    }
}

impl Peer for Minimal {
    fn acquire(&mut self) {
        let mut set = redis::cmd("SET");
        set.arg(&self.name).arg("me").arg("NX").arg("PX").arg(LEASE.as_millis() as u64);
        while set.query::<Option<String>>(&mut self.connection).unwrap().is_none() {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    fn release(&mut self) {
        let mut run = redis::cmd("EVALSHA");
        run.arg(&self.digest).arg(1).arg(&self.name).arg("me");
        run.query::<u64>(&mut self.connection).unwrap();
    }
}

/// A key whose waiter blocks on a list, to which the release pushes.
struct Woken {
    connection: redis::Connection,
    keys: [String; 2],
    release: redis::Script,
}

impl Woken {
    fn new(url: &str, name: &str) -> Self {
        let script = "if redis.call('get',KEYS[1])==ARGV[1] then \
                      redis.call('del',KEYS[1],KEYS[2]) redis.call('lpush',KEYS[2],1) end";
        Self {
            connection: redis::Client::open(url).unwrap().get_connection().unwrap(),
            keys: [name.to_owned(), format!("{name}:wake")],
            release: redis::Script::new(script),
        }
    }
}

impl Peer for Woken {
    fn acquire(&mut self) {
        let mut set = redis::cmd("SET");
        set.arg((&self.keys[0], "me", "NX", "PX", LEASE.as_millis() as u64));
        while !set.query::<bool>(&mut self.connection).unwrap() {
            redis::cmd("BLPOP")
                .arg((&self.keys[1], LEASE.as_secs()))
                .exec(&mut self.connection)
                .unwrap();
        }
    }
    fn release(&mut self) {
        self.release.key(&self.keys).arg("me").invoke::<()>(&mut self.connection).unwrap();
    }
}

/// Three keys, of which a script takes all or none.
struct ThreeKeys {
    connection: redis::Connection,
    keys: [String; 3],
    acquire: redis::Script,
    release: redis::Script,
}

impl ThreeKeys {
    fn new(url: &str, name: &str) -> Self {
        let acquire = "if redis.call('exists',unpack(KEYS))>0 then return 0 end \
                       for _,key in ipairs(KEYS) do redis.call('set',key,ARGV[1],'px',ARGV[2]) end \
                       return 1";
        let release = "for _,key in ipairs(KEYS) do \
                       if redis.call('get',key)==ARGV[1] then redis.call('del',key) end end";
        Self {
            connection: redis::Client::open(url).unwrap().get_connection().unwrap(),
            keys: ["a", "b", "c"].map(|last| format!("{name}:{last}")),
            acquire: redis::Script::new(acquire),
            release: redis::Script::new(release),
        }
    }
}

impl Peer for ThreeKeys {
    fn acquire(&mut self) {
        let mut call = self.acquire.key(&self.keys);
        call.arg("me").arg(LEASE.as_millis() as u64);
        while !call.invoke::<bool>(&mut self.connection).unwrap() {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    fn release(&mut self) {
        self.release.key(&self.keys).arg("me").invoke::<()>(&mut self.connection).unwrap();
    }
}

struct Rslock {
    runtime: tokio::runtime::Runtime,
    manager: rslock::LockManager,
    name: String,
    held: Option<rslock::Lock>,
}

impl Peer for Rslock {
    fn acquire(&mut self) {
        let name = self.name.as_bytes();
        let lock = self.runtime.block_on(self.manager.acquire_no_guard(name, LEASE));
        self.held = Some(lock.unwrap());
    }
    fn release(&mut self) {
        let lock = self.held.take().unwrap();
        self.runtime.block_on(self.manager.unlock(&lock));
    }
}

/// One PING on a plain blocking socket. All other times are compared with it.
struct Ping(TcpStream);

impl Peer for Ping {
    fn acquire(&mut self) {
        let mut answer = [0; 7];
        self.0.write_all(b"*1\r\n$4\r\nPING\r\n").unwrap();
        self.0.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, b"+PONG\r\n");
    }
    fn release(&mut self) {}
}

pub fn connect(url: &str) -> TcpStream {
    let stream = TcpStream::connect(url.trim_start_matches("redis://")).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

/// Returns the default options, but for [`RECONNECT`].
pub fn options_of(who: &str) -> LockOptions {
    let mut options = LockOptions::new();
    options.reconnect(who == RECONNECT);
    options
}

pub fn peer(who: &str, url: &str, name: &str) -> Box<dyn Peer> {
    match who {
        "ping" => Box::new(Ping(connect(url))),
        "portalock" | RECONNECT => {
            let client = Client::new(url, ClientOptions::new()).unwrap();
            Box::new(client.lock(name, options_of(who)).unwrap())
        }
        "SET NX" => Box::new(Minimal::new(url, name)),
        WOKEN => Box::new(Woken::new(url, name)),
        THREE_KEYS => Box::new(ThreeKeys::new(url, name)),
        "rslock" => Box::new(Rslock {
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap(),
            manager: rslock::LockManager::new(vec![url]),
            name: name.to_owned(),
            held: None,
        }),
        _ => panic!("unknown lock {who}"),
    }
}

/// Returns the time of the monotonic clock. Python's `monotonic_ns` and Node's `hrtime` use the
/// same clock.
pub fn now() -> u64 {
    let mut t = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `t` is a valid place for the result.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut t) };
    t.tv_sec as u64 * 1_000_000_000 + t.tv_nsec as u64
}

fn span(since: Instant) -> u64 {
    since.elapsed().as_nanos() as u64
}

/// Returns `[[acquire, acquire + release, PING], ...]` in nanoseconds. The time of a round trip
/// depends on the processors on which the system runs the two processes. So there is one PING
/// before each pair.
fn pairs(peer: &mut dyn Peer, url: &str, count: usize) -> serde_json::Value {
    let mut ping = Ping(connect(url));
    let mut one = || {
        let begin = Instant::now();
        ping.acquire();
        let round_trip = span(begin);
        let begin = Instant::now();
        peer.acquire();
        let acquired = span(begin);
        peer.release();
        [acquired, span(begin), round_trip]
    };
    for _ in 0..WARM_UP {
        one();
    }
    (0..count).map(|_| one()).collect::<Vec<_>>().into()
}

fn cold(who: &str, url: &str, name: &str) -> serde_json::Value {
    let begin = Instant::now();
    peer(who, url, name).acquire();
    span(begin).into()
}

/// Returns `[[enter, leave, asked], ...]` by the monotonic clock, which all processes share. The
/// work starts at a line on the standard input.
fn contend(peer: &mut dyn Peer, count: usize, hold: Duration) -> serde_json::Value {
    println!("ready");
    let _ = BufReader::new(std::io::stdin()).read_line(&mut String::new());
    let mut stays = Vec::new();
    for _ in 0..count {
        let asked = now();
        peer.acquire();
        let enter = now();
        if hold >= Duration::from_secs(1) {
            println!("{enter}");
        }
        if !hold.is_zero() {
            std::thread::sleep(hold);
        }
        let leave = now();
        peer.release();
        stays.push([enter, leave, asked]);
    }
    stays.into()
}

/// Acquires and releases in turn, each at a line on the standard input. Prints when the acquire has
/// ended, and when the release has begun.
fn obey(peer: &mut dyn Peer) -> serde_json::Value {
    println!("ready");
    let mut orders = std::io::stdin().lines();
    while orders.next().is_some() {
        peer.acquire();
        println!("{}", now());
        orders.next();
        let leave = now();
        peer.release();
        println!("{leave}");
    }
    serde_json::Value::Null
}

/// Runs the work with the arguments WHO WORK URL NAME COUNT HOLD_US. It prints one line of JSON at
/// the end.
pub fn run(words: &[String]) {
    let [who, work, url, name, count, hold] = words else {
        panic!("WHO WORK URL NAME COUNT HOLD_US")
    };
    let count = count.parse().unwrap();
    let hold = Duration::from_micros(hold.parse().unwrap());
    let result = match work.as_str() {
        "pair" => pairs(&mut *peer(who, url, name), url, count),
        "obey" => obey(&mut *peer(who, url, name)),
        "cold" => cold(who, url, name),
        "contend" => contend(&mut *peer(who, url, name), count, hold),
        _ => panic!("unknown work {work}"),
    };
    println!("{result}");
}
