//! What one member knows of the others. Their messages update it in the order in which the server
//! delivers them.

use super::id::MemberId;
use super::message::{ForeignStanding, Mode, Standing, State};

/// Whether a member has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocked {
    /// The member need not wait: no member that excludes it holds the lock or comes first.
    No,
    /// Another member holds the lock or comes first, so this one has to wait. It may stay on the
    /// lock channel meanwhile.
    Yes,
    /// A foreign writer is ahead. It cannot take the lock while the waiter is on the lock channel.
    /// So the waiter has to back off.
    ByForeign,
}

/// The other members, sorted by id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Roster {
    entries: Vec<(MemberId, Standing)>,
    /// The members whose clocks are ahead of this host's. An id contains its member's time of
    /// arrival, so these ids make them seem to have come later than they did. Each pair is such an
    /// id, and one corrected to this host's clock.
    early: Vec<(MemberId, MemberId)>,
    /// The foreign readers that cannot be holders, because they came while a writer was on the lock
    /// channel. Their pongs look like a holder's, but this member need not wait for them.
    refused: Vec<MemberId>,
}

impl Roster {
    pub(super) const fn new() -> Self {
        Self { entries: Vec::new(), early: Vec::new(), refused: Vec::new() }
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.early.clear();
        self.refused.clear();
    }

    /// Returns the foreign readers. Some of them hold, and some wait.
    pub(super) fn foreign_readers(&self) -> impl Iterator<Item = &MemberId> {
        let reads = |standing: &Standing| *standing == Standing::Foreign(ForeignStanding::Shared);
        self.entries.iter().filter(move |(_, standing)| reads(standing)).map(|(id, _)| id)
    }

    /// Tells whether a foreign reader may hold.
    pub(super) fn may_have_foreign_reader(&self) -> bool {
        self.foreign_readers().any(|id| !self.refused.contains(id))
    }

    /// Records that the foreign readers that are not in `early` do not hold the lock. `early` has
    /// those that answered the previous ping too. A foreign reader answers alike whether it holds
    /// or waits, but one that waits soon leaves.
    pub(super) fn refuse_readers_except(&mut self, early: &[MemberId]) {
        let late = |id: &&MemberId| !early.contains(id);
        self.refused = self.foreign_readers().filter(late).cloned().collect();
    }

    /// Records a member whose clock is ahead of this host's. Ids begin with the time and decide the
    /// order of the waiters, so that member seems to have come later than it did. `by_our_clock` is
    /// an id with its time of arrival by this host's clock.
    pub(super) fn note_early(&mut self, id: MemberId, by_our_clock: MemberId) {
        if !self.early.iter().any(|(known, _)| *known == id) {
            self.early.push((id, by_our_clock));
        }
    }

    /// Returns an id that shows when the member arrived by this host's clock. Ids begin with the
    /// time, so that is the member's own id, unless `note_early` has recorded a replacement because
    /// the member's clock is ahead.
    fn stamp<'a>(&'a self, id: &'a MemberId) -> &'a MemberId {
        self.early.iter().find(|(known, _)| known == id).map_or(id, |(_, stamp)| stamp)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Counts the members that are not readers of the queue.
    pub(super) fn writers(&self) -> usize {
        let reads =
            |standing: &Standing| matches!(standing, Standing::Queue { wants: Mode::Shared, .. });
        self.entries.iter().filter(|(_, standing)| !reads(standing)).count()
    }

    /// Records a member. A portalock member only ever changes from waiting to held, because each
    /// acquire has its own id. So a message about a member that is known to hold brings nothing
    /// newer, and is ignored.
    pub(super) fn note(&mut self, id: MemberId, standing: Standing) {
        match self.entries.binary_search_by(|(known, _)| known.cmp(&id)) {
            Ok(at) if is_held(&self.entries[at].1) => {}
            Ok(at) => self.entries[at].1 = standing,
            Err(at) => self.entries.insert(at, (id, standing)),
        }
    }

    /// Records a member, even if the known record is newer. Only `Mutant::PingOverwritesPong` uses
    /// this.
    pub(super) fn overwrite(&mut self, id: MemberId, standing: Standing) {
        self.remove(&id);
        self.note(id, standing);
    }

    pub(super) fn contains(&self, id: &MemberId) -> bool {
        self.entries.iter().any(|(known, _)| known == id)
    }

    pub(super) fn remove(&mut self, id: &MemberId) {
        self.entries.retain(|(known, _)| known != id);
        self.early.retain(|(known, _)| known != id);
    }

    /// Tells whether a queue member holds.
    pub(super) fn has_queue_holder(&self) -> bool {
        self.entries.iter().any(|(_, standing)| is_held(standing))
    }

    /// Tells whether `id` holds, or waits with a lower id than `me`.
    pub(super) fn is_ahead(&self, id: &MemberId, me: &MemberId) -> bool {
        let holds = |at: usize| is_held(&self.entries[at].1);
        id < me || self.entries.binary_search_by(|(known, _)| known.cmp(id)).is_ok_and(holds)
    }

    /// Tells whether the member `me` has to wait for the mode `mode`, and how.
    pub(super) fn blocked(&self, me: &MemberId, mode: Mode) -> Blocked {
        self.blocked_by(|id| id, me, mode)
    }

    /// Tells whether a waiter on the same shared connection, which has not joined the lock channel,
    /// has to wait for another member. Ids begin with a time, and the lower id goes first. A member
    /// whose clock is ahead has too high an id, so the waiter would overtake it. Such a member is
    /// therefore ranked by when it arrived, by this host's clock.
    pub(super) fn blocks_successor(&self, me: &MemberId, mode: Mode) -> bool {
        self.blocked_by(|id| self.stamp(id), me, mode) != Blocked::No
    }

    fn blocked_by<'a>(
        &'a self,
        stamp: impl Fn(&'a MemberId) -> &'a MemberId,
        me: &MemberId,
        mode: Mode,
    ) -> Blocked {
        let mut blocked = Blocked::No;
        for (id, standing) in self.entries.iter().filter(|(id, _)| !self.refused.contains(id)) {
            match stands_before(stamp(id), standing, me, mode) {
                Blocked::No => {}
                Blocked::ByForeign => return Blocked::ByForeign,
                Blocked::Yes => blocked = Blocked::Yes,
            }
        }
        blocked
    }

    /// Tells whether a queue member holds in this mode.
    pub(super) fn holds(&self, mode: Mode) -> bool {
        let held = Standing::Queue { wants: mode, state: State::Held };
        self.entries.iter().any(|(_, standing)| *standing == held)
    }

    /// Counts the readers of the queue among the [waiters ahead](Self::waiters_ahead).
    pub(super) fn readers_ahead(&self, me: &MemberId) -> usize {
        let reader = Standing::Queue { wants: Mode::Shared, state: State::Waiting };
        self.entries.iter().filter(|(id, standing)| *standing == reader && id < me).count()
    }

    /// Counts the waiters that are served before `me`, without the holders.
    pub(super) fn waiters_ahead(&self, me: &MemberId) -> usize {
        let ahead = |(id, standing): &&(MemberId, Standing)| match standing {
            Standing::Queue { state, .. } => *state == State::Waiting && id < me,
            Standing::Foreign(ForeignStanding::Pending { .. }) => id < me,
            Standing::Foreign(_) => false,
        };
        self.entries.iter().filter(ahead).count()
    }
}

fn is_held(standing: &Standing) -> bool {
    matches!(standing, Standing::Queue { state: State::Held, .. })
}

/// Tells whether `me`, which wants the lock in `mode`, has to wait for the member `id`. Unless both
/// are readers, it waits for a holder, and for a waiter with a lower id. Foreign members say less
/// about their state, and have their own cases. These are rules 4 and 7 of
/// `docs/internals/safety.md`.
fn stands_before(id: &MemberId, standing: &Standing, me: &MemberId, mode: Mode) -> Blocked {
    let (before, blocked) = match *standing {
        Standing::Queue { wants, .. } if wants.admits(mode) => (false, Blocked::No),
        Standing::Queue { state: State::Held, .. } => (true, Blocked::Yes),
        Standing::Queue { state: State::Waiting, .. } => (id < me, Blocked::Yes),
        Standing::Queue { state: State::Leaving, .. } => (false, Blocked::No),
        // A foreign reader may already hold the lock, so a writer has to wait for it. The writer
        // need not back off: while it waits on the lock channel, portalocker lets no new readers
        // in.
        Standing::Foreign(ForeignStanding::Shared) => (mode == Mode::Exclusive, Blocked::Yes),
        Standing::Foreign(ForeignStanding::Exclusive) => (true, Blocked::ByForeign),
        Standing::Foreign(ForeignStanding::Pending { elected }) => {
            (elected != Some(false) || id < me, Blocked::ByForeign)
        }
    };
    if before { blocked } else { Blocked::No }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::HolderId;

    const ME: u128 = 5;

    fn hex(id: u128) -> MemberId {
        MemberId::Hex(HolderId(id))
    }

    fn queue(wants: Mode, state: State) -> Standing {
        Standing::Queue { wants, state }
    }

    fn with(id: u128, standing: Standing) -> Roster {
        let mut roster = Roster::new();
        roster.note(hex(id), standing);
        roster
    }

    fn blocks(id: u128, standing: Standing, mode: Mode) -> bool {
        must_wait(&with(id, standing), mode)
    }

    fn must_wait(roster: &Roster, mode: Mode) -> bool {
        roster.blocked(&hex(ME), mode) != Blocked::No
    }

    #[test]
    fn an_empty_roster_blocks_no_member() {
        let roster = Roster::new();
        assert!(!must_wait(&roster, Mode::Exclusive));
        assert_eq!((roster.len(), roster.waiters_ahead(&hex(ME))), (0, 0));
    }

    #[test]
    fn a_holder_blocks_whatever_its_id() {
        for id in [1, 9] {
            let held = |wants| queue(wants, State::Held);
            assert!(blocks(id, held(Mode::Exclusive), Mode::Exclusive));
            assert!(blocks(id, held(Mode::Exclusive), Mode::Shared));
            assert!(blocks(id, held(Mode::Shared), Mode::Exclusive));
            assert!(!blocks(id, held(Mode::Shared), Mode::Shared));
        }
    }

    #[test]
    fn waiters_block_by_id_but_readers_do_not_block_readers() {
        let waits = |wants| queue(wants, State::Waiting);
        for (wants, mode) in [
            (Mode::Exclusive, Mode::Exclusive),
            (Mode::Exclusive, Mode::Shared),
            (Mode::Shared, Mode::Exclusive),
        ] {
            assert!(blocks(1, waits(wants), mode));
            assert!(!blocks(9, waits(wants), mode));
        }
        assert!(!blocks(1, waits(Mode::Shared), Mode::Shared));
    }

    #[test]
    fn a_leaving_member_blocks_no_member() {
        assert!(!blocks(1, queue(Mode::Exclusive, State::Leaving), Mode::Exclusive));
    }

    #[test]
    fn foreign_members_block_as_rule_7_says() {
        let blocked = |id, foreign| {
            [Mode::Exclusive, Mode::Shared].map(|mode| blocks(id, Standing::Foreign(foreign), mode))
        };
        for id in [1, 9] {
            assert_eq!(blocked(id, ForeignStanding::Exclusive), [true, true]);
            assert_eq!(blocked(id, ForeignStanding::Shared), [true, false]);
            let pending = |elected| ForeignStanding::Pending { elected };
            assert_eq!(blocked(id, pending(Some(true))), [true, true]);
            assert_eq!(blocked(id, pending(None)), [true, true]);
            assert_eq!(blocked(id, pending(Some(false))), [id < ME; 2]);
        }
    }

    #[test]
    fn a_late_waiting_record_does_not_replace_a_held_one() {
        let waits = queue(Mode::Exclusive, State::Waiting);
        let held = queue(Mode::Exclusive, State::Held);
        let mut roster = with(9, waits);
        roster.note(hex(9), held);
        assert!(must_wait(&roster, Mode::Exclusive));
        roster.note(hex(9), waits);
        assert!(
            must_wait(&roster, Mode::Exclusive),
            "an older record must not replace the one of the holder"
        );
        assert_eq!(roster.len(), 1);
    }

    #[test]
    fn a_new_record_of_a_foreign_member_replaces_the_old_one() {
        let pending = Standing::Foreign(ForeignStanding::Pending { elected: Some(false) });
        let mut roster = with(9, Standing::Foreign(ForeignStanding::Exclusive));
        roster.note(hex(9), pending);
        assert!(
            !must_wait(&roster, Mode::Exclusive),
            "a foreign member keeps its id for many attempts"
        );
    }

    #[test]
    fn only_waiters_with_a_lower_id_are_ahead() {
        let mut roster = Roster::new();
        roster.note(hex(1), queue(Mode::Exclusive, State::Held));
        roster.note(hex(2), queue(Mode::Shared, State::Waiting));
        roster.note(hex(3), queue(Mode::Exclusive, State::Waiting));
        roster.note(hex(7), queue(Mode::Exclusive, State::Waiting));
        roster.note(
            MemberId::parse("0"),
            Standing::Foreign(ForeignStanding::Pending { elected: None }),
        );
        roster.note(MemberId::Legacy(0), Standing::Foreign(ForeignStanding::Exclusive));
        assert_eq!((roster.len(), roster.waiters_ahead(&hex(ME))), (6, 3));
        roster.remove(&hex(2));
        roster.remove(&hex(2));
        assert_eq!((roster.len(), roster.waiters_ahead(&hex(ME))), (5, 2));
        roster.clear();
        assert_eq!(roster.len(), 0);
    }

    #[test]
    fn ids_sort_by_their_written_form() {
        let mut ids = [
            MemberId::parse("zoe"),
            hex(u128::MAX),
            MemberId::Legacy(1),
            hex(0),
            MemberId::parse("0"),
        ];
        ids.sort();
        let written: Vec<String> = ids.iter().map(ToString::to_string).collect();
        assert!(written.is_sorted(), "{written:?}");
        let mut roster = Roster::new();
        let exclusive = Standing::Foreign(ForeignStanding::Exclusive);
        for id in ids.iter().rev() {
            roster.note(id.clone(), exclusive);
        }
        assert_eq!(roster.len(), ids.len());
        for id in ids.iter() {
            roster.remove(id);
        }
        assert_eq!(roster.len(), 0, "the roster must find and remove every id");
    }
}
