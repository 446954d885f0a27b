//! One state of the whole model.

use portalock::protocol::Phase;

use crate::book::{Actor, Book, DEAD, GONE, UNSTARTED};
use crate::case::{Case, MAX_ACQUIRES};
use crate::entries::Entries;
use crate::foreign::{At, Foreign};
use crate::message::Queue;

/// A set of acquires.
pub type Set = u8;

pub fn just(who: u8) -> Set {
    1 << who
}

/// One acquire and its connection. If a round uses the connection of the round before it, the model
/// treats it as a new connection. It joins after the last command of the old one (see
/// `Case::overlap`).
#[derive(Clone, Copy, Default)]
pub struct Acquire {
    pub actor: Actor,
    /// Whether the node has a subscription of this acquire to the lock channel. A scout has only
    /// its response channels.
    pub subscribed: bool,
    /// Whether the subscribed response channel belongs to an older ping than the latest one.
    pub reply_stale: bool,
    /// Whether the response channels of older pings are subscribed, too.
    pub keeps_reply: bool,
    /// The members that it has found in the list cache.
    pub found: Set,
    /// The own ticket, or 0.
    pub ticket: u8,
    /// The number of heirs so far.
    pub heirs: u8,
    /// Whether the acquire is subscribed to the seats.
    pub seated: bool,
    /// Whether it has left the line because its timeout is near.
    pub is_late: bool,
    /// Whether the acquire is subscribed to the line.
    pub in_line: bool,
    /// Only for checks: the acquire has left the lock channel before. A member that heard of it
    /// before that owes it nothing.
    pub has_left: bool,
    /// Only for checks: the node has run the latest ping.
    pub pinged: bool,
    /// Only for checks: the members that were subscribed at the latest ping, are still subscribed,
    /// and have not answered. Before the node has run the ping, these are all members and the
    /// acquire itself. The set is kept while the probe is open.
    pub owed: Set,
    /// Only for checks: the members that this acquire has promised to let go first. Each of them
    /// was told `waiting`, has a lower id, cannot hold beside this acquire, and is neither served
    /// nor gone. The set is kept while the acquire waits.
    pub promised: Set,
    /// The messages that the process has not read.
    pub inbox: Queue,
    /// The replies that the process has not read, if they have their own stream.
    pub replies: Queue,
    /// The commands that the node has not run.
    pub commands: Queue,
}

#[derive(Default)]
pub struct World {
    pub crashes: u8,
    pub timeouts: u8,
    pub premature: u8,
    pub noise: u8,
    /// The latest ticket.
    pub tickets: u8,
    pub entries: Entries,
    pub acquires: [Acquire; MAX_ACQUIRES],
    pub foreign: Foreign,
}

impl Acquire {
    pub fn has_read_all(&self) -> bool {
        self.inbox.is_empty() && self.replies.is_empty()
    }

    /// Tells whether an heir has ended, and the node still has a subscription of its contender.
    fn has_heir_left_subscription(&self) -> bool {
        self.heirs > 0 && self.actor == GONE && (self.subscribed || self.seated || self.in_line)
    }
}

impl World {
    pub fn new(case: &Case) -> Self {
        let Case { crashes, timeouts, premature, noise, .. } = *case;
        Self { crashes, timeouts, premature, noise, ..Self::default() }
    }

    pub fn at(&self, who: u8) -> &Acquire {
        &self.acquires[usize::from(who)]
    }

    pub fn at_mut(&mut self, who: u8) -> &mut Acquire {
        &mut self.acquires[usize::from(who)]
    }

    pub fn subscribers(&self, case: &Case) -> Set {
        let is_member = |who: &u8| self.at(*who).subscribed && !case.plan(*who).is_scout;
        let ours: Set = case.acquires().filter(is_member).map(just).sum();
        let theirs = if self.foreign.subscribed { just(case.foreign_number()) } else { 0 };
        ours | theirs
    }

    /// Tells whether no message is on its way to or from a live process.
    pub fn is_quiet(&self, case: &Case) -> bool {
        (case.foreign_member.is_none() || self.foreign.is_quiet())
            && case
                .acquires()
                .map(|who| self.at(who))
                .all(|a| a.actor == DEAD || (a.has_read_all() && a.commands.is_empty()))
    }

    /// Tells whether each live process has been served, or has given up, in each of its rounds.
    pub fn is_done(&self, case: &Case) -> bool {
        (case.foreign_member.is_none() || self.foreign.at == At::Done)
            && case.acquires().all(|who| matches!(self.at(who).actor, GONE | DEAD))
            && !self.acquires.iter().any(Acquire::has_heir_left_subscription)
    }

    /// Tells whether the process is alive and its acquire is under way.
    pub fn is_active(&self, who: u8) -> bool {
        !matches!(self.at(who).actor, UNSTARTED | GONE | DEAD)
    }

    pub fn phase(&self, book: &Book, who: u8) -> Phase {
        book.facts(self.at(who).actor).phase
    }

    /// Encodes the state. Equal states have equal bytes.
    pub fn encode(&self, case: &Case, bytes: &mut Vec<u8>) {
        bytes.push(self.crashes | self.timeouts << 2 | self.premature << 4 | self.noise << 6);
        bytes.push(self.tickets);
        if case.guard(0).is_some() {
            bytes.extend([self.entries.reservations, self.entries.periods, self.entries.at_work]);
        }
        for who in case.acquires() {
            let acquire = self.at(who);
            let flags = u8::from(acquire.subscribed) | u8::from(acquire.reply_stale) << 1;
            let flags = flags | u8::from(acquire.pinged) << 2 | u8::from(acquire.has_left) << 3;
            let line = u8::from(acquire.seated) << 4 | u8::from(acquire.in_line) << 5;
            let flags =
                flags | line | u8::from(acquire.keeps_reply) << 6 | u8::from(acquire.is_late) << 7;
            debug_assert!(acquire.actor < 1 << 24);
            // One write of a whole word costs less than several small ones.
            let counts = acquire.ticket | acquire.heirs << 6;
            let head = [flags, acquire.owed, acquire.promised, counts, acquire.found]
                .into_iter()
                .rfold(0, |word, byte| word << 8 | u64::from(byte));
            bytes.extend_from_slice(&(head << 24 | u64::from(acquire.actor)).to_le_bytes());
            for queue in [&acquire.inbox, &acquire.replies, &acquire.commands] {
                bytes.push(queue.packed().len() as u8);
                for bits in queue.packed() {
                    bytes.extend_from_slice(&bits.to_le_bytes()[..3]);
                }
            }
        }
        if case.foreign_member.is_some() {
            self.foreign.encode(bytes);
        }
    }

    /// Becomes the state at the front of `bytes`. The memory is reused, because it is large.
    pub fn decode(&mut self, case: &Case, bytes: &mut &[u8]) {
        let budgets = take(bytes);
        self.crashes = budgets & 3;
        self.timeouts = budgets >> 2 & 3;
        self.premature = budgets >> 4 & 3;
        self.noise = budgets >> 6;
        self.tickets = take(bytes);
        if case.guard(0).is_some() {
            let [reservations, periods, at_work] = [(); 3].map(|()| take(bytes));
            self.entries = Entries { reservations, periods, at_work };
        }
        for who in case.acquires() {
            let acquire = self.at_mut(who);
            acquire.actor = u32::from_le_bytes([take(bytes), take(bytes), take(bytes), 0]);
            let flags = take(bytes);
            acquire.subscribed = flags & 1 != 0;
            acquire.reply_stale = flags & 2 != 0;
            acquire.pinged = flags & 4 != 0;
            acquire.has_left = flags & 8 != 0;
            acquire.seated = flags & 16 != 0;
            acquire.in_line = flags & 32 != 0;
            acquire.keeps_reply = flags & 64 != 0;
            acquire.is_late = flags & 128 != 0;
            acquire.owed = take(bytes);
            acquire.promised = take(bytes);
            let counts = take(bytes);
            acquire.ticket = counts & 63;
            acquire.heirs = counts >> 6;
            acquire.found = take(bytes);
            for queue in [&mut acquire.inbox, &mut acquire.replies, &mut acquire.commands] {
                queue.clear();
                for _ in 0..take(bytes) {
                    let bits = [take(bytes), take(bytes), take(bytes), 0];
                    queue.push_packed(u32::from_le_bytes(bits));
                }
            }
        }
        if case.foreign_member.is_some() {
            self.foreign = Foreign::decode(|| take(bytes));
        }
    }

    /// Becomes the same state as `other`. The parts that the case does not use are not copied.
    pub fn copy_from(&mut self, case: &Case, other: &Self) {
        let Self { crashes, timeouts, premature, noise, tickets, entries, acquires, foreign } =
            other;
        self.crashes = *crashes;
        self.timeouts = *timeouts;
        self.premature = *premature;
        self.noise = *noise;
        self.tickets = *tickets;
        self.entries = *entries;
        let used = case.plans.len();
        self.acquires[..used].copy_from_slice(&acquires[..used]);
        if case.foreign_member.is_some() {
            self.foreign = *foreign;
        }
    }
}

fn take(bytes: &mut &[u8]) -> u8 {
    let (first, rest) = bytes.split_first().expect("the encoded state is too short");
    *bytes = rest;
    *first
}
