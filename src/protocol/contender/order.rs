//! The order of arrival among hosts whose clocks differ (section 3, "Ids and clocks").

use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::id::{HolderId, MemberId};
use crate::protocol::message::{Mode, Record, Standing, State};

/// If two clocks differ by less than this, the ids decide the order.
const CLOCKS_AGREE: Time = Time::from_millis(10);

impl Contender {
    /// Records what a waiter's pong says about the order. That waiter came before the contender, unless its ticket is higher.
    pub(super) fn note_order(&mut self, record: &Record) {
        let (MemberId::Hex(id), Standing::Queue { wants, state: State::Waiting }) =
            (&record.id, record.standing)
        else {
            return;
        };
        // Only a writer with a ticket is certainly ahead of the line. One without may be a newcomer on its way to the end of the
        // line. A waiter that was called with that newcomer's id would fall behind the waiters that other members call.
        if wants == Mode::Exclusive && record.ticket.is_some() {
            self.line.note_member(*id);
        }
        if self.ticket().is_none_or(|own| record.ticket < Some(own)) {
            self.latest_earlier = self.latest_earlier.map(|latest| latest.max(*id));
        }
        // If a waiter with a far lower ticket has a higher id, the waiters in between have crashed, and the call did not name
        // that id. The contender then has to rejoin after it. Neighbours may swap places: a rejoin would let a newcomer pass.
        let between =
            record.ticket.zip(self.ticket()).map_or(0, |(its, own)| own.0.saturating_sub(its.0));
        let is_far_ahead = between > u64::from(self.timing.seats());
        if is_far_ahead && *id > self.id && self.latest_earlier.is_some() {
            self.latest_passed = self.latest_passed.max(Some(*id));
        }
    }

    /// Returns a new id for the contender if the clocks differ. Waiters that answered the first
    /// ping were there before the contender. If the id of one of them is in the future by the own
    /// clock, or its ticket is far lower, the contender has to take an id after it. So the order of
    /// arrival holds.
    pub(super) fn behind_earlier(&mut self, now: Time) -> Option<HolderId> {
        let latest = Some(self.latest_earlier.take()?)
            .filter(|latest| *latest > self.id && self.clock_before(now, *latest).is_some());
        let latest = latest.max(self.latest_passed.take()).filter(|_| !self.timing.non_blocking);
        latest.map(|latest| self.id.just_after(latest))
    }

    /// Returns the present time by the own clock, as an id, if `id` is in the future by that clock.
    /// Then the clock of that member differs.
    pub(super) fn clock_before(&self, now: Time, id: HolderId) -> Option<HolderId> {
        let id_at_epoch = self.id_at_epoch?;
        (id > id_at_epoch.later(now.saturating_add(CLOCKS_AGREE))).then(|| id_at_epoch.later(now))
    }
}
