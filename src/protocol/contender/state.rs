//! What a contender is made of. The other files of this folder say what it does.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use super::io::{Output, Phase, Timing};
use super::line::Line;
use super::stage::{Absence, Stage, Waiting};
use crate::protocol::Time;
use crate::protocol::id::{HolderId, MemberId, SharedConnectionId};
use crate::protocol::message::Mode;
use crate::protocol::mutant::{Mutant, Mutation};
use crate::protocol::roster::Roster;

/// The state machine of one acquire of one lock.
#[derive(Clone, Debug)]
pub struct Contender {
    pub(super) id: HolderId,
    pub(super) wants: Mode,
    /// The shared connection, if the contender is on one.
    pub(super) shared_id: Option<SharedConnectionId>,
    pub(super) timing: Timing,
    pub(super) stage: Stage,
    pub(super) roster: Roster,
    /// The number of the latest ping. Right after a join it is the number of the next one.
    pub(super) number: u32,
    /// The earlier pings whose response channels are still subscribed.
    pub(super) kept_pings: Vec<u32>,
    pub(super) precision: Precision,
    /// Whether the server has counted wrong. From then on a reader asks all members.
    pub(super) miscounted: bool,
    /// Whether the server has been asked for the number of subscribers and has not replied yet.
    pub(super) counting: bool,
    pub(super) line: Line,
    /// Whether the acquire has ended, and the member only stays to reap. See [`abandon`](Self::abandon).
    pub(super) is_abandoned: bool,
    /// The highest id of the waiters that were there first. `None` once all members have answered.
    pub(super) latest_earlier: Option<HolderId>,
    /// The highest id of a waiter with a far lower ticket than the contender, but a higher id. The contender rejoins after it.
    pub(super) latest_passed: Option<HolderId>,
    /// The time that the first join took. It shows how far away the server is.
    pub(super) round_trip: Time,
    /// The time at which the contender sends its first join.
    pub(super) begun_at: Time,
    /// The time at which the acquire gives up, if it has a timeout.
    pub(super) gives_up_at: Option<Time>,
    /// The clock of this host at time zero, written as an id.
    pub(super) id_at_epoch: Option<HolderId>,
    /// The place in the queue that was reported last.
    pub(super) reported_place: Option<usize>,
    pub(super) outputs: VecDeque<Output>,
    pub(super) mutation: Mutation,
    pub(super) delayed_asker: Option<Box<(HolderId, Mode)>>,
}

/// How the receivers of a ping are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Precision {
    /// By a command after the ping.
    Plain,
    /// In one step with the ping, because plain counts were ambiguous on this channel.
    Exact,
    /// By a command after the ping, because the server refuses the one step.
    Refused,
}

impl Contender {
    /// Starts an acquire. The first output is [`Output::Join`].
    pub fn new(id: HolderId, wants: Mode, timing: Timing) -> Self {
        Self {
            id,
            wants,
            shared_id: None,
            timing,
            stage: Stage::Joining { heard_ping: false },
            roster: Roster::new(),
            number: 0,
            kept_pings: Vec::new(),
            precision: Precision::Plain,
            miscounted: false,
            counting: false,
            line: Line::new(timing.seats()),
            is_abandoned: false,
            latest_earlier: Some(HolderId(0)),
            latest_passed: None,
            round_trip: Time::ZERO,
            begun_at: Time::ZERO,
            gives_up_at: None,
            id_at_epoch: None,
            reported_place: None,
            outputs: VecDeque::from([Output::Join { number: 0, seated: false }]),
            mutation: Mutation::default(),
            delayed_asker: None,
        }
    }

    /// Makes the acquire go straight into the line if there is one. Use this for a lock that had to
    /// wait in the line a moment ago. If there is no line any more, the acquire takes up to four round
    /// trips more. Call this before any input. It has no effect on readers, which never go into the line,
    /// and on an acquire that does not wait.
    #[must_use]
    pub fn expecting_line(mut self) -> Self {
        if self.wants == Mode::Exclusive && !self.timing.non_blocking {
            self.stage = Stage::DrawingTicket;
            self.outputs = VecDeque::from([Output::DrawTicket]);
        }
        self
    }

    /// Makes the acquire check first whether it is the turn of foreign members. Use this for a lock
    /// that has met such a turn in the last seconds. It costs one round trip. Call this before any
    /// input. It has no effect on an acquire that expects a line or does not wait.
    #[must_use]
    pub fn expecting_turn(mut self) -> Self {
        if matches!(self.stage, Stage::Joining { .. }) && !self.timing.non_blocking {
            self.stage = Stage::BackedOff(Absence::before_join());
            self.counting = true;
            self.outputs = VecDeque::from([Output::LookForTurn]);
        }
        self
    }

    pub(super) fn forget_members(&mut self) {
        self.roster.clear();
    }

    /// Joins the lock channel as if no line had been expected.
    pub(super) fn join_first(&mut self) {
        self.stage = Stage::Joining { heard_ping: false };
        self.outputs = VecDeque::from([Output::Join { number: 0, seated: false }]);
    }

    /// Moves the contender to a shared connection. Call this before any input.
    pub fn move_to_shared_connection(&mut self, shared_id: SharedConnectionId) {
        if !matches!(
            self.stage,
            Stage::Joining { .. } | Stage::Held(_) | Stage::AskingHolder { .. }
        ) {
            // Undo `expecting_line` and `expecting_turn`: on a shared connection, a client's waiters first wait for each other.
            (self.counting, self.line) = (false, Line::new(self.timing.seats()));
            self.join_first();
        }
        self.shared_id = Some(shared_id);
    }

    /// Tells whether the contender searches for members that do not answer.
    pub fn is_scanning(&self) -> bool {
        self.waiting().is_some_and(|waiting| waiting.reap_scan.is_some())
    }

    /// Returns the shared connection, if the contender is on one.
    pub fn shared_id(&self) -> Option<SharedConnectionId> {
        self.shared_id
    }

    /// Sets the time at which the acquire gives up. The caller still has to stop it then. The
    /// contender leaves the line before, when a call would come too late.
    #[must_use]
    pub fn until(self, gives_up_at: Option<Time>) -> Self {
        Self { gives_up_at, ..self }
    }

    /// Sets the clock of the host: `zero` is an id drawn at time zero. With it, the order of
    /// arrival holds even if the clocks of the hosts differ.
    #[must_use]
    pub fn with_clock(self, zero: HolderId) -> Self {
        Self { id_at_epoch: Some(zero), ..self }
    }

    /// Sets the time of the join, if the acquire first waited for others of the same client.
    pub fn joins_at(&mut self, now: Time) {
        self.begun_at = now;
        if self.ticket().is_some() {
            self.line.count(now, &mut self.outputs);
        }
    }

    /// Tells whether `other` on the same connection may hold through this membership: a reader
    /// beside this reader, or a writer after this writer. It may not if a member of another client
    /// is before it.
    pub fn lets_in(&self, other: &Self) -> bool {
        let alike = self.is_held() && self.wants == other.wants && self.shared_id.is_some();
        let id = MemberId::Hex(other.id);
        alike
            && self.line.is_next(other.ticket())
            && !self.roster.blocks_successor(&id, other.wants)
    }

    /// Keeps the member on the lock channel after its acquire has ended, until all others have answered or are reaped. It gets no
    /// grant. Otherwise a series of short acquires would never finish a reap scan. Returns whether the member stays.
    pub fn abandon(&mut self) -> bool {
        let is_on_channel = matches!(self.phase(), Phase::Joining | Phase::Waiting);
        if is_on_channel && !self.is_resolved() && !self.is_mutant(Mutant::LeaveScanUnfinished) {
            (self.is_abandoned, self.gives_up_at) = (true, None);
        }
        self.is_abandoned
    }

    /// Tells whether members of other clients may be ahead of this client's next waiter, which waits for this contender to leave.
    pub fn has_rivals(&self) -> bool {
        !self.is_held() || self.roster.len() > 0
    }

    /// Returns the intervals and time limits.
    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Switches on a known fault. Without the feature `mutants` this does nothing.
    #[doc(hidden)]
    pub fn with_mutant(mut self, mutant: Option<Mutant>) -> Self {
        self.mutation = Mutation(mutant);
        self
    }

    /// Returns the known fault that is switched on.
    pub fn mutation(&self) -> Mutation {
        self.mutation
    }

    /// Returns the id of this acquire.
    pub fn id(&self) -> HolderId {
        self.id
    }

    /// Returns the mode that the contender wants or holds.
    pub fn wants(&self) -> Mode {
        self.wants
    }

    /// Returns the stage of the acquire.
    pub fn phase(&self) -> Phase {
        self.stage.phase()
    }

    /// Tells whether the member `id` is in the roster.
    pub fn knows(&self, id: HolderId) -> bool {
        self.roster.contains(&MemberId::Hex(id))
    }

    pub(super) fn is_held(&self) -> bool {
        matches!(self.stage, Stage::Held(_))
    }

    pub(super) fn waiting(&self) -> Option<&Waiting> {
        match &self.stage {
            Stage::Waiting(waiting) => Some(waiting),
            _ => None,
        }
    }

    pub(super) fn waiting_mut(&mut self) -> Option<&mut Waiting> {
        match &mut self.stage {
            Stage::Waiting(waiting) => Some(waiting),
            _ => None,
        }
    }

    /// Returns the number of the latest ping. Before the first ping after a join, it is the number of that ping.
    pub fn ping_number(&self) -> u32 {
        self.number
    }

    /// Tells whether the contender waits, and all members that were counted at its latest ping have answered.
    pub fn is_resolved(&self) -> bool {
        self.waiting().is_some_and(Waiting::is_resolved)
    }

    /// Returns the token of the response channel of ping `number`. It is unique because the ids
    /// are. The contender needs no message to know it.
    pub fn reply_to(&self, number: u32) -> u128 {
        self.id.0.wrapping_add(u128::from(number))
    }

    /// Returns the number of the ping to which a response channel belongs. Returns `None` if it is not a ping of this contender.
    pub fn number_of(&self, token: u128) -> Option<u32> {
        let number = u32::try_from(token.wrapping_sub(self.id.0)).ok()?;
        (number <= self.number).then_some(number)
    }

    pub(super) fn is_mutant(&self, mutant: Mutant) -> bool {
        self.mutation.is(mutant)
    }
}

/// Hashes everything that may still matter. The times and the number of the ping are left out. The
/// explorer lets any armed timer fire at any moment, so contenders that differ only in these behave
/// alike. Data without a meaning in the present stage is left out, too.
impl Hash for Contender {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.id, self.wants, &self.stage, &self.outputs, &self.line, self.is_abandoned)
            .hash(hasher);
        match &self.stage {
            Stage::Joining { .. } => (&self.roster, &self.delayed_asker).hash(hasher),
            Stage::Waiting(waiting) => {
                (&self.roster, &self.delayed_asker, self.latest_passed).hash(hasher);
                // An answer to the ping before still shows that a member is alive. If that ping was the scan's first,
                // it also shows who is missing on the list.
                let scan = waiting.reap_scan.as_ref();
                scan.map(|scan| ((self.number - scan.first()).min(2), scan.timed < self.number))
                    .hash(hasher);
            }
            Stage::Held(_) | Stage::Leaving { .. } | Stage::Gone => return,
            _ => {}
        }
        (self.counting, self.precision, self.miscounted).hash(hasher);
    }
}
