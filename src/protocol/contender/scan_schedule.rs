//! Who looks for silent members, and when: the start of a reap scan, and of a fetch of the full list.
//!
//! All waiters notice a stalled holder at the same moment. A scan makes every member answer, and a full list stops the
//! server. If all acted at once, the load would cost healthy holders their locks. These rules only delay a scan, so
//! exclusion does not depend on them.

use super::line::WIDENING;
use super::stage::Waiting;
use super::state::Contender;
use crate::protocol::message::{Asker, Audience, Mode, Ping};
use crate::protocol::mutant::Mutant;
use crate::protocol::probe::Open;
use crate::protocol::{Time, announced_in};

/// This many readers scan without a delay. A single one might be about to give up, or be on the silent writer's host.
const PROMPT_READERS: u32 = 3;
/// The time between two rounds of `turn_among_readers`, for each waiting reader. A larger crowd is slower to hear a ping.
const ROUND_PER_READER: Time = Time::from_millis(1);
/// The limits of the delay of a full list. Most stalls are over before it, and then nobody needs the list.
const LEAST_LIST_DELAY: Time = Time::from_millis(1_250);
const MOST_LIST_DELAY: Time = Time::from_secs(3);
/// The default timeout, within which programs expect to pass a silent holder.
const USUAL_TIMEOUT: Time = Time::from_secs(5);
/// One in this many waiters fetches the list at once. Otherwise processes that are always ended early would never reap.
const PROMPT_LISTS: u32 = 16;

impl Contender {
    /// Returns the time at which the waiter begins a reap scan, unless the missing answers come.
    pub(super) fn scan_begins_at(&self, waiting: &Waiting, open: &Open) -> Time {
        // While members come and go, each ping may be repeated before its time is over. That must not put off the scan for ever.
        let latest = match waiting.hurried_since {
            Some(since) if !self.is_mutant(Mutant::PutOffScan) => {
                since.saturating_add(self.timing.unavailable)
            }
            _ => Time::MAX,
        };
        let mut ready_at = open.at.min(latest).saturating_add(self.patience(0));
        if self.is_later_reader(waiting) {
            ready_at = self.turn_among_readers(waiting, waiting.late_since.unwrap_or(ready_at));
        }
        ready_at.max(self.turn_in_queue(waiting))
    }

    /// Returns when the waiter's place in the queue allows it to scan. The first waiter scans for all, and each later one only if
    /// the scans before have not helped. But a waiter with a seat scans at once if its acquire may end before its turn, because
    /// the waiters ahead may be about to give up, too.
    fn turn_in_queue(&self, waiting: &Waiting) -> Time {
        let ahead = self.place() - 1;
        let delay = self.timing.unavailable.saturating_mul(ahead);
        let hurries = ahead / WIDENING < self.timing.seats()
            && self.expected_time(waiting) < delay
            && !self.is_mutant(Mutant::ScanOnlyInTurn);
        let turn = waiting.asked_since.saturating_add(delay);
        if hurries || self.line.is_visiting() { Time::ZERO } else { turn }
    }

    fn is_later_reader(&self, waiting: &Waiting) -> bool {
        self.asks_only_writers()
            && waiting.readers_ahead >= Some(PROMPT_READERS)
            && !self.is_mutant(Mutant::EveryReaderScans)
    }

    /// Returns when a reader that is not among the first may scan. Readers do not know their order, and the earlier ones may have
    /// gone. So each draws a round by lot. Each round has twice as many readers as the one before, and a reader that hears
    /// another one's scan puts off its own.
    fn turn_among_readers(&self, waiting: &Waiting, late_since: Time) -> Time {
        let unavailable = self.timing.unavailable;
        let lots = u64::from(waiting.readers_ahead.unwrap_or(0)) * 4;
        let round_of = |lot: u64| u64::BITS - lot.leading_zeros();
        // The last round leaves the acquire half of its time. Even a try has a quarter of `unavailable`.
        let time = self.expected_time(waiting).max(unavailable / 4) / 2;
        let round = (ROUND_PER_READER * waiting.other_readers)
            .min(time / round_of(lots))
            .max(self.round_trip)
            .min(unavailable / 4);
        let delay = round.saturating_mul(round_of((lots * u64::from(waiting.lot)) >> 16));
        // The reader that scans may have no right to `CLIENT KILL`. So its pings put off this reader's scan only up to `limit`,
        // which is drawn so that about one more reader starts in each `pause`.
        let pause = unavailable.saturating_add(unavailable / 2);
        let limit = part_of(pause.saturating_mul(waiting.other_readers), waiting.lot);
        let quiet_at = waiting.scan_heard_at.map_or(Time::ZERO, |at| at.saturating_add(pause));
        quiet_at.clamp(late_since, late_since.saturating_add(limit)).saturating_add(delay)
    }

    /// Records the ping of another reader's scan, which puts off this reader's own. A reader with the time to finish a scan
    /// relies only on an earlier reader that has the time, too. Otherwise a stream of cancelled acquires would keep it waiting.
    pub(super) fn note_scan_of_other(&mut self, now: Time, ping: &Ping) {
        let Asker::Member { id, wants: Mode::Shared, .. } = ping.asker else { return };
        let is_reliable = !ping.is_brief && id < self.id || self.is_mutant(Mutant::RelyOnAnyScan);
        if ping.audience == Audience::All && (is_reliable || self.is_brief(now)) {
            self.waiting_mut().into_iter().for_each(|waiting| waiting.scan_heard_at = Some(now));
        }
    }

    /// Tells whether the acquire gives up before its running reap scan, or else one that begins `now`, could reap a member.
    pub fn is_brief(&self, now: Time) -> bool {
        let since = self.reap_scan().and_then(|scan| scan.since).unwrap_or(now);
        self.time_left(since).is_some_and(|left| left < self.time_to_reap())
    }

    /// Tells whether the contender scans, or leaves that to other readers.
    pub fn suspects_silence(&self) -> bool {
        let defers =
            |waiting: &Waiting| waiting.late_since.is_some() && self.is_later_reader(waiting);
        self.is_scanning() || self.waiting().is_some_and(defers)
    }

    /// Returns the time from which the waiter may fetch a full list to find a silent member. Waiters of different
    /// processes and locks know nothing of each other, so those with time to spare choose a random time.
    pub fn full_list_at(&self) -> Time {
        let Some(waiting) = self.waiting() else { return Time::ZERO };
        // Waiters from the line need no delay: only a few of them come, and they have already waited for a sign of life there.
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

    /// Estimates how much more time the acquire has than it needs to pass a silent member.
    fn time_to_spare(&self, now: Time) -> Time {
        let reap = self.time_to_reap();
        match self.time_left(now) {
            // The program may have a deadline of its own, such as that of a Go context. Only a long session timeout or a
            // long wait shows that it is patient.
            None => reap.max(now).saturating_sub(USUAL_TIMEOUT),
            Some(left) => left.saturating_sub(reap.saturating_mul(2)),
        }
    }

    /// Estimates how long a reap takes. A silent member's announced time is unknown before the list, so this uses the own.
    fn time_to_reap(&self) -> Time {
        announced_in(self.id.0).unwrap_or_default().max(self.timing.unavailable)
    }

    /// Returns how long the acquire is likely to go on after its unanswered ping. One without a timeout may be cancelled at any
    /// moment, so it is expected to last as long again as it had until then.
    fn expected_time(&self, waiting: &Waiting) -> Time {
        self.time_left(waiting.asked_since).unwrap_or(waiting.asked_since)
    }

    fn time_left(&self, now: Time) -> Option<Time> {
        let end = if self.timing.non_blocking { Time::ZERO } else { self.gives_up_at? };
        Some(end.saturating_sub(now))
    }
}

/// Returns the part of `span` that a random number below 65,536 stands for.
fn part_of(span: Time, lot: u32) -> Time {
    span / 65_536 * lot
}
