//! Servers that let other clients in between the parts of one command.

use std::collections::{BTreeMap, VecDeque};

use portalock::Wait;
use portalock::protocol::Mutant;
use redis::Parser;

use crate::agenda::{Event, MS, SECOND, span};
use crate::dice::Dice;
use crate::effort::share_of;
use crate::network::Packet;
use crate::node::{Name, parse_commands};
use crate::resp::{bulk, list};
use crate::setup::Setup;
use crate::world::World;

const SEEDS: u64 = 100;
/// The most seeds that are tried to find a mutant.
const TRIES: u64 = 2_000;

/// Which commands a server runs in parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interleaving {
    /// As behind Predixy: it subscribes and unsubscribes one channel at a time, and answers `HELLO`
    /// as Redis does.
    Channels,
    /// As Kvrocks: it also lists the receivers of a message first, and then delivers to one at a time.
    ChannelsAndMessages,
}

enum Part {
    Command(Vec<Name>),
    Delivery {
        to: usize,
        channel: Name,
        payload: Name,
    },
    /// The reply to `PUBLISH`.
    Receivers(usize),
    /// The client has closed the connection.
    End,
}

/// What each connection has sent, and the server has yet to do.
#[derive(Default)]
pub struct Backlogs(BTreeMap<usize, Backlog>);

#[derive(Default)]
struct Backlog {
    parser: Parser,
    parts: VecDeque<Part>,
    /// Whether an `Event::NextPart` is on the agenda.
    is_paused: bool,
}

impl World {
    /// Takes a packet with data, or the last one of a connection.
    pub fn interleave(&mut self, conn: usize, packet: &Packet) {
        let backlog = self.backlogs.0.entry(conn).or_default();
        match packet {
            Packet::Data(bytes) => {
                let commands = parse_commands(&mut backlog.parser, bytes);
                backlog.parts.extend(commands.into_iter().map(Part::Command));
            }
            _ => backlog.parts.push_back(Part::End),
        }
        if !backlog.is_paused {
            self.run_parts(conn);
        }
    }

    /// Works for a connection until other clients get their turn.
    pub fn run_parts(&mut self, conn: usize) {
        self.node.keys.advance(self.server_clock.elapsed(self.now));
        let mut backlog = self.backlogs.0.remove(&conn).unwrap_or_default();
        backlog.is_paused = false;
        while !backlog.is_paused
            && let Some(part) = backlog.parts.pop_front()
        {
            let is_unfinished = self.run_part(conn, part, &mut backlog.parts);
            backlog.is_paused = is_unfinished && self.dice.one_in(4);
        }
        if backlog.is_paused {
            let pause = self.dice.skewed(1, self.setup.queueing / 8);
            self.agenda.put(self.now + pause, Event::NextPart(conn));
        }
        self.backlogs.0.insert(conn, backlog);
        self.flush_node();
    }

    /// Returns whether the command has further parts, which are then the first of `later`.
    fn run_part(&mut self, conn: usize, part: Part, later: &mut VecDeque<Part>) -> bool {
        let splits_messages = self.setup.interleaving == Some(Interleaving::ChannelsAndMessages);
        match part {
            Part::Command(mut words) if words[0].ends_with(b"SUBSCRIBE") && words.len() > 2 => {
                let first = [words[0].clone(), words.remove(1)];
                self.node.feed(conn, &encode(&first));
                later.push_front(Part::Command(words));
                return true;
            }
            Part::Command(words) if words[0] == b"PUBLISH" && splits_messages => {
                let receivers = self.node.subscribers(&words[1]);
                later.push_front(Part::Receivers(receivers.len()));
                for to in receivers {
                    let channel = words[1].clone();
                    later.push_front(Part::Delivery { to, channel, payload: words[2].clone() });
                }
                return true;
            }
            Part::Command(words) => self.node.feed(conn, &encode(&words)),
            Part::Delivery { to, channel, payload } => {
                self.node.deliver(to, &channel, &payload);
                return true;
            }
            Part::Receivers(count) => self.node.reply_with_count(conn, count),
            Part::End => self.drop_from_server(conn, None),
        }
        false
    }
}

fn encode(words: &[Name]) -> Vec<u8> {
    let mut bytes = Vec::new();
    list(&mut bytes, words.len() as i64);
    for word in words {
        bulk(&mut bytes, word);
    }
    bytes
}

/// Readers and writers come and go at one lock, without any failure. The hosts' clocks differ a
/// little, so that a later member can have the lower id.
fn setup(dice: &mut Dice, interleaving: Interleaving) -> Setup {
    let mut setup = Setup::draw(dice);
    setup.actors.truncate(6);
    for role in &mut setup.actors {
        role.lock = 0;
        role.reads = dice.pick(&[0, 4, 8]);
        role.waits = [Wait::Once, Wait::For(span(SECOND))];
        role.section = (MS, 10 * MS);
        role.think = (0, 20 * MS);
        role.health_every = SECOND;
    }
    Setup {
        locks: 1,
        unavailable: vec![SECOND],
        latency: (20, 200),
        spike: None,
        skew: 5 * MS,
        queueing: 160 * MS,
        faults: Vec::new(),
        faults_until: 0,
        acquires_until: SECOND,
        is_resp2: interleaving == Interleaving::ChannelsAndMessages || dice.one_in(2),
        interleaving: Some(interleaving),
        ..setup
    }
}

fn violation(seed: u64, interleaving: Interleaving, mutant: Option<Mutant>) -> Option<String> {
    let mut dice = Dice::with_seed(seed);
    let setup = Setup { mutant, ..setup(&mut dice, interleaving) };
    World::new(setup, dice).run().violation
}

#[test]
fn a_server_that_runs_commands_in_parts_causes_no_violation() {
    for interleaving in [Interleaving::Channels, Interleaving::ChannelsAndMessages] {
        for seed in 1..=crate::runs::setting("PORTALOCK_SIM_PARTS").unwrap_or(share_of(SEEDS)) {
            assert_eq!(violation(seed, interleaving, None), None, "{interleaving:?}, seed {seed}");
        }
    }
}

#[test]
fn the_simulator_finds_faults_between_the_parts_of_a_command() {
    for (mutant, interleaving, first) in [
        (Mutant::LeaveLockChannelFirst, Interleaving::Channels, 1),
        (Mutant::TrustLateEcho, Interleaving::ChannelsAndMessages, 1),
    ] {
        let find = |seed| Some((seed, violation(seed, interleaving, Some(mutant))?));
        let found = (first..first + TRIES).find_map(find);
        let (seed, what) = found.unwrap_or_else(|| panic!("{mutant:?} is not found"));
        println!("{mutant:?}: seed {seed}: {what}");
        assert_eq!(violation(seed, interleaving, None), None, "seed {seed}");
    }
}
