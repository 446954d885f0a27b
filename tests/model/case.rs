//! The cases that the explorer goes through.

use portalock::protocol::{HolderId, KnownBy, Mode, Mutant, SharedConnectionId};

use crate::foreign::{ForeignMember, Version};
use crate::heir::MAX_HEIRS;
use crate::steps::Property;

/// The most acquires in one case. A set of acquires has to fit into a byte, together with a foreign
/// member.
pub const MAX_ACQUIRES: usize = 6;

/// One acquire of one member.
#[derive(Clone, Copy)]
pub struct Plan {
    pub member: u8,
    /// The acquire of the same member before this one.
    pub after: Option<u8>,
    pub wants: Mode,
    pub id: HolderId,
    /// The number of heirs that may take over its contender, one after the other.
    pub heirs: u8,
    pub is_scout: bool,
}

/// What the holds of a member keep on the node.
#[derive(Clone, Copy, Debug)]
pub enum Guard {
    /// Nothing. They look for the entries of others.
    ChecksKeys,
    Reservation,
    Period,
    Both,
}

/// The members of a case, the failures that may happen, and how the node behaves.
#[derive(Clone)]
pub struct Case {
    pub name: String,
    pub plans: Vec<Plan>,
    /// The number of processes that may crash.
    pub crashes: u8,
    /// The number of waiters that may give up.
    pub timeouts: u8,
    /// The number of timers that may fire while messages are still on their way.
    pub premature: u8,
    /// The number of times that another client may publish garbage, or publish a ping again.
    pub noise: u8,
    /// Whether the noise is the news of another counter of tickets instead.
    pub other_counter: bool,
    /// Whether it is a refusal of a look instead.
    pub refuses_looks: bool,
    /// One for each member. Without any, the contenders have no holds.
    guards: Vec<Guard>,
    /// The distance from the id of an acquire to that of its heir, and on to that of the next heir.
    heir_gap: u128,
    /// The number of pattern subscribers. They receive pings and never answer.
    pub patterns: u8,
    /// Whether the node runs a pipeline in one step.
    pub one_pipeline: bool,
    /// Whether the acknowledgement of a ping comes before its echo.
    pub reply_first: bool,
    /// Whether the next round may join while the round before it still leaves.
    pub overlap: bool,
    /// Whether the node refuses exact pings.
    pub refuses_exact: bool,
    /// Whether no timer ever fires. Messages alone must be enough then.
    pub timerless: bool,
    /// Whether to use the reduction of [`crate::steps`].
    pub reduced: bool,
    /// Whether to check that every acquire can end.
    pub live: bool,
    /// Whether the node does not notice a crash. Then the members have to reap the silent one.
    pub reaped: bool,
    /// Whether a list has only the members that the waiter has found in the list cache.
    pub unlisted: bool,
    /// Whether each member has a shared connection. The name of such a connection does not say on
    /// which locks it is.
    pub linked: bool,
    /// Whether replies and pushes come on two connections, so that they may pass each other
    /// (RESP2).
    pub two_streams: bool,
    /// The number of waiters that stay on the lock channel.
    pub channel_waiters: u32,
    /// Whether every acquire expects a line, as after an acquire that has found one.
    pub expects_line: bool,
    /// Whether each acquire has too little time to pass over silent waiters one by one.
    pub hasty: bool,
    /// Whether the server reports a line so long that waiters visit the lock channel.
    pub long_line: bool,
    /// Whether each acquire looks first whether it is the turn of foreign members.
    pub expects_turn: bool,
    /// The foreign member, if there is one.
    pub foreign_member: Option<ForeignMember>,
    /// Whether to compare the contenders that have equal hashes.
    pub audited: bool,
    /// Whether no message reaches a scout, as behind a faulty proxy.
    pub deaf_scouts: bool,
    /// The only property to check, if it is set.
    pub only: Option<Property>,
    pub mutant: Option<Mutant>,
}

impl Case {
    /// Creates a case. There is one string for each member, and one letter for each of its rounds:
    /// `W` for a writer, `R` for a reader, `S` for a scout. Ids rise by round, and within a round
    /// by member. Every member may start at any moment. So each order of joining is explored. With
    /// `WWR` the reader has the highest id, and joins at any time.
    pub fn new(members: &[&str]) -> Self {
        let rounds = members.iter().map(|m| m.len()).max().unwrap_or(0);
        let mut plans: Vec<Plan> = Vec::new();
        for round in 0..rounds {
            for (member, modes) in members.iter().enumerate() {
                let Some(letter) = modes.as_bytes().get(round) else { continue };
                let member = member as u8;
                let after = plans.iter().rposition(|p| p.member == member).map(|at| at as u8);
                let wants = if *letter == b'R' { Mode::Shared } else { Mode::Exclusive };
                let id = HolderId((plans.len() as u128 + 1) << 64);
                plans.push(Plan { member, after, wants, id, heirs: 0, is_scout: *letter == b'S' });
            }
        }
        assert!(plans.len() <= MAX_ACQUIRES);
        Self {
            name: members.join(" "),
            plans,
            crashes: 0,
            timeouts: 0,
            premature: 0,
            noise: 0,
            other_counter: false,
            refuses_looks: false,
            guards: Vec::new(),
            heir_gap: 1 << 72,
            patterns: 0,
            one_pipeline: false,
            reply_first: false,
            overlap: false,
            refuses_exact: false,
            timerless: false,
            reduced: true,
            live: true,
            reaped: false,
            unlisted: false,
            linked: false,
            two_streams: false,
            channel_waiters: 5,
            expects_line: false,
            hasty: false,
            long_line: false,
            expects_turn: false,
            foreign_member: None,
            audited: false,
            deaf_scouts: false,
            only: None,
            mutant: None,
        }
    }

    fn named(mut self, what: &str) -> Self {
        self.name += ", ";
        self.name += what;
        self
    }

    /// Gives the acquires the ids with these ranks.
    pub fn ids(mut self, ranks: &[u8]) -> Self {
        assert_eq!(ranks.len(), self.plans.len());
        for (plan, rank) in self.plans.iter_mut().zip(ranks) {
            plan.id = HolderId((u128::from(*rank) + 1) << 64);
        }
        self.named(&format!("ids {ranks:?}"))
    }

    /// Reverses the ids, so that later rounds have lower ids.
    pub fn reversed(self) -> Self {
        let ranks: Vec<u8> = (0..self.plans.len() as u8).rev().collect();
        self.ids(&ranks)
    }

    /// Such a scout never ends by itself, so progress is not checked.
    pub fn deaf_scouts(self) -> Self {
        Self { deaf_scouts: true, live: false, ..self.named("deaf scouts") }
    }

    pub fn crashes(self, crashes: u8) -> Self {
        Self { crashes, ..self.named(&format!("{crashes} crashes")) }
    }

    pub fn timeouts(self, timeouts: u8) -> Self {
        Self { timeouts, ..self.named(&format!("{timeouts} timeouts")) }
    }

    pub fn premature(self, premature: u8) -> Self {
        Self { premature, ..self.named(&format!("{premature} early timers")) }
    }

    pub fn noise(self, noise: u8) -> Self {
        Self { noise, ..self.named(&format!("{noise} noise messages")) }
    }

    /// A waiter in the line learns so many times of a counter that its ticket is not from.
    pub fn other_counter(self, noise: u8) -> Self {
        Self { noise, other_counter: true, ..self.named(&format!("{noise} other counters")) }
    }

    /// The node cannot answer so many looks, as while it loads its data.
    pub fn refused_looks(self, noise: u8) -> Self {
        Self { noise, refuses_looks: true, ..self.named(&format!("{noise} refused looks")) }
    }

    /// Gives each contender its hold.
    pub fn guarded(self, guards: &[Guard]) -> Self {
        Self { guards: guards.to_vec(), ..self.named(&format!("{guards:?}")) }
    }

    pub fn guard(&self, who: u8) -> Option<Guard> {
        self.guards.get(usize::from(self.plan(who).member)).copied()
    }

    /// Lets each acquire have so many heirs, and puts those with any on a shared connection. The
    /// ids of heirs are above those of all acquires. Call this after [`ids`](Self::ids).
    pub fn heirs(mut self, heirs: &[u8]) -> Self {
        assert_eq!(heirs.len(), self.plans.len());
        for (plan, heirs) in self.plans.iter_mut().zip(heirs) {
            assert!(*heirs <= MAX_HEIRS);
            plan.heirs = *heirs;
            // A waiter from the line may raise the time in its id to that of another id. The random
            // part keeps the two apart.
            plan.id.0 |= u128::from(plan.member) << 32;
        }
        self.named(&format!("heirs {heirs:?}"))
    }

    /// Gives the heirs of an acquire ids below that of the next acquire.
    pub fn early_heirs(self) -> Self {
        Self { heir_gap: 1 << 61, ..self.named("early heirs") }
    }

    /// Returns the id with which a request would join by itself. `heir` counts from 1, and 0 is the
    /// acquire itself.
    pub fn id_of_heir(&self, who: u8, heir: u8) -> HolderId {
        HolderId(self.plan(who).id.0 + u128::from(heir) * self.heir_gap)
    }

    pub fn patterns(self, patterns: u8) -> Self {
        Self { patterns, ..self.named(&format!("{patterns} pattern subscribers")) }
    }

    pub fn one_pipeline(self) -> Self {
        Self { one_pipeline: true, ..self.named("one pipeline") }
    }

    pub fn reply_first(self) -> Self {
        Self { reply_first: true, ..self.named("reply first") }
    }

    pub fn overlap(self) -> Self {
        Self { overlap: true, ..self.named("overlapping rounds") }
    }

    pub fn refuses_exact(self) -> Self {
        Self { refuses_exact: true, ..self.named("exact refused") }
    }

    pub fn timerless(self) -> Self {
        Self { timerless: true, ..self.named("without timers") }
    }

    pub fn unreduced(self) -> Self {
        Self { reduced: false, ..self.named("without the reduction") }
    }

    /// Checks safety only, and not whether every acquire can end.
    pub fn safety_only(self) -> Self {
        Self { live: false, ..self.named("safety only") }
    }

    pub fn unlisted(self) -> Self {
        Self { unlisted: true, ..self.reaped().named("members tell no ids") }
    }

    pub fn reaped(self) -> Self {
        Self { reaped: true, ..self.named("unnoticed crashes") }
    }

    pub fn linked(self) -> Self {
        Self { linked: true, ..self.named("shared connections") }
    }

    pub fn two_streams(self) -> Self {
        Self { two_streams: true, ..self.named("two streams") }
    }

    /// Sets the number of waiters that stay on the lock channel. Later waiters go into the line.
    pub fn on_channel(self, channel_waiters: u32) -> Self {
        Self { channel_waiters, ..self.named(&format!("{channel_waiters} waiters on the channel")) }
    }

    pub fn expecting_line(self) -> Self {
        Self { expects_line: true, ..self.named("expecting a line") }
    }

    pub fn hasty(self) -> Self {
        Self { hasty: true, ..self.named("short timeouts") }
    }

    pub fn long_line(self) -> Self {
        Self { long_line: true, ..self.named("a long line") }
    }

    /// Tells whether an acquire can go into the line.
    pub fn may_have_line(&self) -> bool {
        let members = self.plans.len() + usize::from(self.foreign_member.is_some());
        self.expects_line || members > self.channel_waiters as usize + 1
    }

    pub fn expecting_turn(self) -> Self {
        Self { expects_turn: true, ..self.named("expecting a turn") }
    }

    /// Adds a member of portalocker. Its id has this rank: 0 is below all other ids, 1 is above the
    /// first one, and so on.
    pub fn foreign_member(self, version: Version, wants: Mode, rank: u8) -> Self {
        let id = HolderId((u128::from(rank) << 64) + (1 << 63));
        let foreign_member = Some(ForeignMember { version, wants, id });
        Self { foreign_member, ..self.named(&format!("{version:?} {wants:?} of rank {rank}")) }
    }

    pub fn audited(self) -> Self {
        Self { audited: true, ..self.named("audited") }
    }

    /// Checks this property alone. A fault may break one property first, and a more important one
    /// later.
    #[cfg(feature = "mutants")]
    pub fn only(self, property: Property) -> Self {
        let live = property == Property::Progress;
        Self { only: Some(property), live, ..self.named(&format!("only {property:?}")) }
    }

    pub fn watches(&self, property: Property) -> bool {
        match self.only {
            Some(only) => only == property,
            // Garbage may look like an answer. That is allowed, as long as no other property
            // breaks.
            None => {
                property != Property::Heard
                    || self.noise == 0
                    || self.other_counter
                    || self.refuses_looks
            }
        }
    }

    #[cfg(feature = "mutants")]
    pub fn mutant(self, mutant: Mutant) -> Self {
        Self { mutant: Some(mutant), ..self.named(&format!("{mutant:?}")) }
    }

    pub fn plan(&self, who: u8) -> &Plan {
        &self.plans[usize::from(who)]
    }

    pub fn acquires(&self) -> impl Iterator<Item = u8> + use<> {
        0..self.plans.len() as u8
    }

    /// Returns the shared connection of an acquire, if there is one.
    pub fn shared_id(&self, who: u8) -> Option<SharedConnectionId> {
        let plan = self.plan(who);
        (self.linked || plan.heirs > 0).then_some(SharedConnectionId(u128::from(plan.member)))
    }

    /// Returns what the name of an acquire's connection says.
    pub fn known_by(&self, who: u8) -> KnownBy {
        self.shared_id(who).map_or(KnownBy::Member(self.plan(who).id), KnownBy::SharedConnection)
    }

    /// Returns the number of the connection of an acquire. All acquires on a shared connection have
    /// the number of the first one.
    pub fn connection(&self, who: u8) -> u8 {
        if !self.linked {
            return who;
        }
        let first = self.plans.iter().position(|p| p.member == self.plan(who).member);
        first.map_or(who, |first| first as u8)
    }

    /// Returns the acquire with this id.
    pub fn who_is(&self, id: HolderId) -> u8 {
        match self.plans.iter().position(|p| p.id == id) {
            Some(at) => at as u8,
            None => self.foreign_number(),
        }
    }

    /// Tells whether `first` and `second` must not hold at the same time.
    pub fn conflict(&self, first: u8, second: u8) -> bool {
        !self.plan(first).wants.admits(self.plan(second).wants)
    }
}
