//! What DNS, the sentinels and the nodes of a cluster answer. Servers and host names have numbers.
//! At first each name leads to the server with its number.

use std::time::{Duration, Instant};

use portalock::Result;
use portalock::simulation::{Address, Found, Location, MasterReport, SentinelReply, SlotRange};

use crate::agenda::{MS, Moment, SECOND, span};
use crate::driver::passing_error;

pub const SERVERS: usize = 4;
pub const SENTINELS: usize = 3;
/// A cluster has this number of masters, with one slot each.
pub const MASTERS: usize = 3;
pub const DOWN_AFTER: Moment = 5 * SECOND;
/// How long a worker waits for a server, and the system for a name server.
pub const PATIENCE: Moment = 500 * MS;
pub const DNS_TIMEOUT: Moment = 5 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Up,
    Refusing,
    Silent,
    /// The question hangs in the look-up of its host name.
    Unresolved,
}

#[derive(Clone, Copy)]
pub struct Sentinel {
    pub health: Health,
    /// The host name of its master, and the server that it reaches there.
    pub name: usize,
    pub server: usize,
    pub epoch: u64,
    pub sees_majority: bool,
    /// Without `announce-hostnames` it names the address of its server.
    pub announces_name: bool,
}

/// Each answer comes with the time that it takes.
pub struct Deployment {
    pub round_trip: Moment,
    pub dns: Health,
    pub dns_delay: Moment,
    /// The server of each host name.
    pub records: [usize; SERVERS],
    pub servers: [Health; SERVERS],
    pub sentinels: [Sentinel; SENTINELS],
    /// The host name of the master of each slot.
    pub slots: [usize; MASTERS],
    /// The masters before a failover, as long as they still tell the map from that time.
    pub outdated_slots: Option<[usize; MASTERS]>,
}

pub fn location(name: usize) -> Location {
    Location::Tcp(format!("redis-{name}"), 6379)
}

pub fn server_at(address: &Address) -> usize {
    let Address::Tcp { at, .. } = address else { panic!("{address:?} is not from DNS") };
    (0..SERVERS).find(|server| at.ip() == ip_of(*server)).unwrap()
}

fn ip_of(server: usize) -> std::net::IpAddr {
    [192, 0, 2, server as u8].into()
}

fn name_of(host: &Location) -> usize {
    (0..SERVERS).find(|name| location(*name) == *host).unwrap()
}

impl Health {
    fn answer<T>(self, delay: Moment, timeout: Moment, value: T) -> (Moment, Result<T>) {
        match self {
            Self::Up => (delay, Ok(value)),
            Self::Refusing => (delay, Err(passing_error())),
            Self::Unresolved => (DNS_TIMEOUT, Err(passing_error())),
            Self::Silent => (timeout, Err(passing_error())),
        }
    }
}

impl Deployment {
    pub fn new(round_trip: Moment) -> Self {
        let sentinel = Sentinel {
            health: Health::Up,
            name: 0,
            server: 0,
            epoch: 1,
            sees_majority: true,
            announces_name: true,
        };
        Self {
            round_trip,
            dns: Health::Up,
            dns_delay: round_trip,
            records: [0, 1, 2, 3],
            servers: [Health::Up; SERVERS],
            sentinels: [sentinel; SENTINELS],
            slots: [0, 1, 2],
            outdated_slots: None,
        }
    }

    /// The old master goes on serving its clients, as if the sentinels could not reach it.
    pub fn fail_over(&mut self, name: usize) {
        for sentinel in &mut self.sentinels {
            sentinel.name = name;
            sentinel.server = self.records[name];
            sentinel.epoch += 1;
        }
    }

    /// Gives a name to another server, without a failover. The old one goes on serving its clients.
    pub fn move_name(&mut self, name: usize, server: usize) {
        self.records[name] = server;
        for sentinel in self.sentinels.iter_mut().filter(|sentinel| sentinel.name == name) {
            sentinel.server = server;
        }
    }

    pub fn look_up(&self, host: &Location, asked: Instant) -> (Moment, Result<Found<Address>>) {
        let Location::Tcp(name, port) = host else { panic!("{host} has no name") };
        let at = (ip_of(self.records[name_of(host)]), *port).into();
        let addresses = vec![Address::Tcp { at, host: name.as_str().into() }];
        self.dns.answer(self.dns_delay, DNS_TIMEOUT, Found { asked, addresses })
    }

    pub fn ask_sentinel(&self, index: usize, asked: Instant) -> (Moment, SentinelReply) {
        let Sentinel { health, name, server, epoch, sees_majority, announces_name } =
            self.sentinels[index];
        let report = MasterReport {
            sentinel: index.to_string(),
            master: if announces_name {
                location(name)
            } else {
                Location::Tcp(ip_of(server).to_string(), 6379)
            },
            run_id: Some(server.to_string()),
            epoch,
            down_after: Some(span(DOWN_AFTER)),
            sentinels: Some(SENTINELS as u64),
            named_for: (asked, Duration::ZERO),
            asked,
            backed: sees_majority,
        };
        let (delay, report) = health.answer(self.round_trip, PATIENCE, report);
        (delay, report.map_or_else(SentinelReply::Failed, SentinelReply::Master))
    }

    pub fn ask_slots(&self, node: &Location) -> (Moment, Result<Vec<SlotRange>>) {
        let range = |(slot, name): (u16, usize)| SlotRange {
            first: slot,
            last: slot,
            master: location(name),
            id: name.to_string(),
        };
        let outdated = self.outdated_slots.filter(|masters| masters.contains(&name_of(node)));
        self.ask_node(node, (0..).zip(outdated.unwrap_or(self.slots)).map(range).collect())
    }

    /// Where a server of the cluster sends a lock of this slot with `MOVED`.
    pub fn redirect(&self, server: usize, slot: usize) -> Option<Location> {
        let master = self.slots[slot];
        (self.servers[server] == Health::Up && self.records[master] != server)
            .then(|| location(master))
    }

    pub fn ask_node<T>(&self, node: &Location, value: T) -> (Moment, Result<T>) {
        self.servers[self.records[name_of(node)]].answer(self.round_trip, PATIENCE, value)
    }
}
