//! Who looks for silent members, and when: the start of a reap scan, and of a fetch of the full list.
//!
//! All waiters notice a stalled holder at the same moment. A scan makes every member answer, and a full list stops the
//! server. If all acted at once, the load would cost healthy holders their locks. These rules only delay a scan, so
//! exclusion does not depend on them.

use super::stage::Waiting;
use super::state::Contender;
use crate::protocol::message::{Audience, Mode};
use crate::protocol::mutant::Mutant;
use crate::protocol::probe::Open;
use crate::protocol::{Time, announced_in};

/// So many readers scan without a delay. The first may be about to give up, or be on the silent writer's host.
const PROMPT_READERS: u32 = 3;
/// What each reader adds to the time between two rounds of readers. A larger crowd is slower to hear a ping.
const ROUND_PER_READER: Time = Time::from_millis(1);
/// The limits of the delay of a full list. Most stalls are over before it, and then nobody needs the list.
const LEAST_LIST_DELAY: Time = Time::from_millis(1_250);
const MOST_LIST_DELAY: Time = Time::from_secs(3);
/// The default timeout, within which programs expect to pass a silent holder.
const USUAL_TIMEOUT: Time = Time::from_secs(5);
/// One of so many waiters fetches the list at once. Otherwise processes that are always ended early would never reap.
const PROMPT_LISTS: u32 = 16;

impl Contender {
    /// Returns the time at which the waiter begins a reap scan, unless the missing answers come.
    pub(super) fn scan_begins_at(&self, waiting: &Waiting, open: &Open) -> Time {
        let late_at = open.at.saturating_add(open.patience);
        let ready_at = match waiting.late_since {
            _ if !self.is_later_reader() => late_at,
            since => self.turn_among_readers(waiting, since.unwrap_or(late_at)),
        };
        ready_at.max(self.turn_in_queue(waiting))
    }

    /// The first waiter scans for all. Each later waiter scans only if the scans before it have not helped. But one near
    /// the front does not wait for a turn that comes after its timeout: the waiters ahead may be about to give up, too.
    fn turn_in_queue(&self, waiting: &Waiting) -> Time {
        let ahead = self.place() - 1;
        let turn =
            waiting.asked_since.saturating_add(self.timing.unavailable.saturating_mul(ahead));
        let hurries = ahead <= self.timing.channel_waiters
            && self.gives_up_at.is_some_and(|at| at < turn)
            && !self.is_mutant(Mutant::ScanOnlyInTurn);
        if hurries { Time::ZERO } else { turn }
    }

    fn is_later_reader(&self) -> bool {
        self.asks_only_writers()
            && self.readers.most_ahead() >= PROMPT_READERS
            && !self.is_mutant(Mutant::EveryReaderScans)
    }

    /// Readers do not know their order, and the earlier ones may have gone. So each draws a round. A round has twice as
    /// many readers as the one before it, and those that hear a scan leave the work to its reader.
    fn turn_among_readers(&self, waiting: &Waiting, late_since: Time) -> Time {
        let unavailable = self.timing.unavailable;
        let lots = u64::from(self.readers.most_ahead()) * 4;
        let round_of = |lot: u64| u64::BITS - lot.leading_zeros();
        // The last round leaves a short acquire half of its time. Even a try has a quarter of `unavailable`.
        let time = self.time_left(waiting.asked_since).max(unavailable / 4) / 2;
        let round = (ROUND_PER_READER * self.readers.others())
            .min(time / round_of(lots))
            .max(self.round_trip)
            .min(unavailable / 4);
        let delay = round.saturating_mul(round_of((lots * u64::from(waiting.lot)) >> 16));
        // The user of the reader that scans may lack `CLIENT KILL`. So about one more reader scans after each pause.
        let pause = unavailable.saturating_mul(2);
        let limit = part_of(pause.saturating_mul(self.readers.others()), waiting.lot);
        let quiet_at = waiting.scan_heard_at.map_or(Time::ZERO, |at| at.saturating_add(pause));
        quiet_at.clamp(late_since, late_since.saturating_add(limit)).saturating_add(delay)
    }

    /// Records the ping of another member. A reader asks all members when it scans.
    pub(super) fn note_scan_of_other(&mut self, now: Time, wants: Mode, audience: Audience) {
        if let (Some(waiting), Mode::Shared, Audience::All) = (self.waiting_mut(), wants, audience)
        {
            waiting.scan_heard_at = Some(now);
        }
    }

    /// Tells whether the contender scans, or leaves that to other readers.
    pub fn suspects_silence(&self) -> bool {
        let is_late = self.waiting().is_some_and(|waiting| waiting.late_since.is_some());
        self.is_scanning() || is_late && self.is_later_reader()
    }

    /// Returns the time from which the waiter may fetch a full list to find a silent member. Waiters of different
    /// processes and locks know nothing of each other, so those with time to spare choose a random time.
    pub fn full_list_at(&self) -> Time {
        let Some(waiting) = self.waiting() else { return Time::ZERO };
        // The line lets only a few come, and they have already waited for a sign of life there.
        let is_from_line = self.ticket().is_some() && !waiting.has_met_all;
        if is_from_line
            || waiting.lot.is_multiple_of(PROMPT_LISTS)
            || self.is_mutant(Mutant::ListAtOnce)
        {
            return Time::ZERO;
        }
        let most = MOST_LIST_DELAY.min(self.time_to_spare(waiting.asked_since) / 4);
        let delay = LEAST_LIST_DELAY + part_of(MOST_LIST_DELAY - LEAST_LIST_DELAY, waiting.lot);
        waiting.asked_since.saturating_add(delay.mul_f64(most.div_duration_f64(MOST_LIST_DELAY)))
    }

    /// Estimates how much more time the acquire has than it needs to pass a silent member. Only the list tells the time of
    /// that member, so the own time stands in for it.
    fn time_to_spare(&self, now: Time) -> Time {
        let reap = announced_in(self.id.0).unwrap_or_default().max(self.timing.unavailable);
        match self.time_left(now) {
            // The program may have a deadline of its own, such as that of a Go context. Only a long session timeout or a
            // long wait shows that it is patient.
            Time::MAX => reap.max(now).saturating_sub(USUAL_TIMEOUT),
            left => left.saturating_sub(reap.saturating_mul(2)),
        }
    }

    fn time_left(&self, now: Time) -> Time {
        match self.gives_up_at {
            _ if self.timing.non_blocking => Time::ZERO,
            Some(end) => end.saturating_sub(now),
            None => Time::MAX,
        }
    }
}

/// Returns the part of `span` that a random number below 65,536 stands for.
fn part_of(span: Time, lot: u32) -> Time {
    span / 65_536 * lot
}
