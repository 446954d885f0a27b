//! The cost of many acquires for a server, as the server itself counts it. Counts do not depend on
//! the load of the machine. The bench uses this, too.
#![allow(dead_code)]

use std::collections::BTreeSet;
use std::ops::{Add, Sub};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The most members on a lock channel, the holder included: four waiters, and a few that were
/// called because others were slow in a rush. The others are in the line.
const ON_CHANNEL: u64 = 12;
/// Valkey 9 miscounts 8, 15 and 16 seats, and a wrong count stops no call. So a rush that reaches 8
/// seats can go on beyond 16.
const ON_CHANNEL_WITH_WRONG_COUNTS: u64 = 24;
/// A time limit that is longer than many acquires need to form a queue.
const LONG: Duration = Duration::from_secs(60);
/// A count from here on is wrong. Valkey 9 gives such counts.
const MISCOUNT: u64 = 1_000_000;
/// The commands of the lock protocol.
const COMMANDS: [&str; 10] = [
    "client|setname",
    "client|list",
    "eval",
    "evalsha",
    "expire",
    "incr",
    "publish",
    "pubsub|numsub",
    "subscribe",
    "unsubscribe",
];

/// The number of lock protocol commands, and the bytes that the server has written.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    pub commands: f64,
    /// The commands that only count members. Waiters at rest send no others.
    pub looks: f64,
    pub bytes: f64,
}

impl Cost {
    /// Multiplies the cost.
    pub fn times(self, factor: f64) -> Self {
        let Self { commands, looks, bytes } = self;
        Self { commands: commands * factor, looks: looks * factor, bytes: bytes * factor }
    }

    /// Returns the cost of each of `count` acquires.
    pub fn each(self, count: usize) -> Self {
        self.times(1.0 / count as f64)
    }
}

impl Add for Cost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            commands: self.commands + other.commands,
            looks: self.looks + other.looks,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl Sub for Cost {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self + other.times(-1.0)
    }
}

/// The start of a measurement: the time, and the cost until then.
#[derive(Clone, Copy)]
pub struct Start {
    before: Cost,
    at: Instant,
}

/// Measures the cost at a server over one connection, and leaves out its own cost.
pub struct Meter {
    connection: redis::Connection,
    own_looks: u64,
    own_others: u64,
    own_bytes: u64,
}

impl Meter {
    pub fn new(connection: redis::Connection) -> Self {
        Self { connection, own_looks: 0, own_others: 0, own_bytes: 0 }
    }

    fn info(&mut self, section: &str) -> String {
        let text: String = redis::cmd("INFO").arg(section).query(&mut self.connection).unwrap();
        // The reply is a bulk string with its length. The server adds it after it has made the
        // text.
        self.own_bytes += format!("${}\r\n", text.len()).len() as u64 + text.len() as u64 + 2;
        text
    }

    /// Returns the cost since the start of the server.
    fn so_far(&mut self) -> Cost {
        let own_bytes = self.own_bytes;
        let stats = self.info("stats");
        let written =
            |line: &str| line.strip_prefix("total_net_output_bytes:")?.trim().parse().ok();
        let bytes: u64 = stats.lines().find_map(written).unwrap();
        let text = self.info("commandstats");
        let calls = |name: &str| -> u64 {
            let of_it = |line: &str| {
                let (found, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
                (found == name).then(|| rest.split(',').next()?.parse().ok())?
            };
            text.lines().find_map(of_it).unwrap_or(0)
        };
        // Before Redis 7.0 a server counts commands, and not their subcommands.
        let has_parts = text.contains('|');
        let known = |name: &'static str| match name.split_once('|') {
            Some((whole, _)) if !has_parts => whole,
            _ => name,
        };
        let names = BTreeSet::from(COMMANDS.map(known));
        let commands = names.into_iter().map(calls).sum::<u64>() - self.own_looks - self.own_others;
        let looks = calls(known("pubsub|numsub")) - self.own_looks;
        let bytes = bytes as f64 - own_bytes as f64;
        Cost { commands: commands as f64, looks: looks as f64, bytes }
    }

    pub fn begin(&mut self) -> Start {
        Start { before: self.so_far(), at: Instant::now() }
    }

    /// Returns the cost since the start of the measurement.
    pub fn end(&mut self, start: Start) -> Cost {
        self.so_far() - start.before
    }

    /// Returns the cost since the start of the measurement without the waiters at rest. `at_rest`
    /// is their cost in one second.
    pub fn end_beside(&mut self, start: Start, at_rest: Cost) -> Cost {
        let all = self.end(start);
        all - at_rest.times(start.at.elapsed().as_secs_f64())
    }

    /// Returns the cost of one second in which nothing happens.
    pub fn at_rest(&mut self, span: Duration) -> Cost {
        let start = self.begin();
        sleep(span);
        let all = self.end(start);
        all.times(1.0 / start.at.elapsed().as_secs_f64())
    }

    /// Counts the members of the lock channel and the waiters in the line.
    pub fn queue(&mut self, name: &str) -> (u64, u64) {
        let line = format!("{name}-{:032x}", 1);
        let mut ask = redis::cmd("PUBSUB");
        ask.arg("NUMSUB").arg(name).arg(&line);
        self.own_looks += 1;
        let found: (String, u64, String, u64) = ask.query(&mut self.connection).unwrap();
        let members = if found.1 < MISCOUNT { found.1 } else { self.receivers(name) };
        (members, if found.3 < MISCOUNT { found.3 } else { self.connections_in_line() })
    }

    /// Counts the receivers of a message that members ignore.
    fn receivers(&mut self, channel: &str) -> u64 {
        self.own_others += 1;
        redis::cmd("PUBLISH").arg(channel).arg("{}").query(&mut self.connection).unwrap()
    }

    /// Counts the waiters in the line without waking them: they have no name, and six channels.
    fn connections_in_line(&mut self) -> u64 {
        self.own_others += 1;
        let list: String = redis::cmd("CLIENT").arg("LIST").query(&mut self.connection).unwrap();
        list.lines().filter(|line| line.contains(" name= ") && line.contains(" sub=6 ")).count()
            as u64
    }

    fn are_few(&mut self, on_channel: u64) -> bool {
        on_channel <= ON_CHANNEL
            || on_channel <= ON_CHANNEL_WITH_WRONG_COUNTS
                && self.info("server").contains("valkey_version:9.")
    }

    /// Waits until `members` members and waiters are there, the holder included, and all but a few
    /// are in the line. A waiter that goes from the line to the lock channel counts twice for a
    /// moment, so two looks have to agree.
    pub fn settle(&mut self, name: &str, members: usize) {
        let end = Instant::now() + LONG;
        let mut agreeing = 0;
        loop {
            let (on_channel, line) = self.queue(name);
            let is_there = on_channel + line == members as u64 && self.are_few(on_channel);
            agreeing = if is_there { agreeing + 1 } else { 0 };
            if agreeing == 2 {
                return;
            }
            assert!(
                Instant::now() < end,
                "{on_channel} on the lock channel and {line} in the line, of {members}"
            );
            sleep(Duration::from_millis(5));
        }
    }
}
