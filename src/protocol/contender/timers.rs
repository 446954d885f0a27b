//! The timers of a contender: when each is due, and what it starts.

use super::io::Timer;
use super::stage::{Absence, Stage, Waiting};
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::mutant::Mutant;
use crate::protocol::probe::Probe;

impl Contender {
    /// Returns the timers that can be set in this stage.
    pub(super) fn timers(&self) -> &'static [Timer] {
        match &self.stage {
            Stage::Joining { .. } | Stage::Leaving { .. } | Stage::Gone => &[],
            Stage::Held(_) => &[Timer::Call, Timer::Recheck],
            _ => &Timer::ALL,
        }
    }

    /// Returns the time of this timer, if it is set.
    pub fn due(&self, timer: Timer) -> Option<Time> {
        match &self.stage {
            Stage::Waiting(waiting) => self.due_waiting(waiting, timer),
            Stage::AskingHolder { joins_at, .. } if timer == Timer::Rejoin => *joins_at,
            Stage::InLine => self.due_in_line(timer),
            Stage::BackedOff(absence) => self.due_backed_off(absence, timer),
            Stage::Held(holding) => self.due_held(holding, timer),
            _ => None,
        }
    }

    fn due_backed_off(&self, absence: &Absence, timer: Timer) -> Option<Time> {
        match timer {
            Timer::Count if !self.counting => {
                let gap = match absence.is_before_join() {
                    true => self.timing.check_interval / 4,
                    false => self.timing.count_every.saturating_mul(self.place()),
                };
                Some(absence.counted_at.saturating_add(gap))
            }
            Timer::Rejoin => {
                let back = absence.since.saturating_add(self.jittered());
                // Until the first reply to `LookForTurn`, the end of the turn is `Time::MAX`, and no timer is set.
                let back = absence.turn.map_or(back, |turn| back.max(turn.until));
                Some(back).filter(|back| *back < Time::MAX)
            }
            _ => None,
        }
    }

    fn due_waiting(&self, waiting: &Waiting, timer: Timer) -> Option<Time> {
        match (&waiting.probe, timer) {
            (Probe::Open(_), Timer::AskAgain | Timer::ReapScan | Timer::Recheck)
                if self.is_mutant(Mutant::AskOnlyWhenFewer) =>
            {
                None
            }
            (Probe::Open(open), Timer::AskAgain) if !waiting.is_about_to_reap() => {
                Some(open.at.saturating_add(open.patience))
            }
            (Probe::Open(open), Timer::Recheck) => self.due_hurry(waiting, open),
            (Probe::Open(open), Timer::ReapScan) => self.due_reap_scan(waiting, open),
            (Probe::Open(open), Timer::Count) if !self.counting && open.expected.is_some() => {
                let place = if self.is_scanning() { 1 } else { self.place() };
                let gap = self.timing.count_every.saturating_mul(place);
                // Keep the slow pace of a long wait. Otherwise all waiters would count faster at once when the holder stalls.
                let gap = gap.max(self.first_waiters_gap(waiting));
                Some(waiting.counted_at.max(open.at).saturating_add(gap))
            }
            (Probe::Resolved { .. }, Timer::Count) if !self.counting => {
                Some(self.next_count(waiting))
            }
            (Probe::Resolved { at }, Timer::Recheck) => {
                if self.is_mutant(Mutant::NeverRecheck) {
                    return None;
                }
                let since = waiting.checked_at.max(*at);
                // Foreign readers that wait come and go, and the next ping tells them from holders.
                let soon = self.place() == 1 && self.roster.may_have_foreign_reader();
                Some(since.saturating_add(match soon {
                    true => self.timing.count_every * 4,
                    false => self.recheck_gap(),
                }))
            }
            (_, Timer::Call) => self.due_in_line(timer),
            _ => None,
        }
    }

    /// Returns how long a waiter goes without a ping of its own or of a waiter ahead. The second
    /// waiter follows the first closely, because that one may be on the host of a silent holder.
    fn recheck_gap(&self) -> Time {
        let unavailable = self.timing.unavailable;
        (unavailable.saturating_mul(self.place() - 1).saturating_add(unavailable / 5))
            .max(unavailable)
    }

    /// Returns one to three times the check interval. The time is random, so that two members that
    /// met once do not meet each time. The contender comes back earlier if the channel is empty. If
    /// it came back earlier to a channel with members, it would make their probes fail.
    fn jittered(&self) -> Time {
        self.timing.check_interval + self.timing.check_interval / 32_768 * self.jitter()
    }

    /// Returns a number below 65,536 that differs between members and between pings. It needs no
    /// source of random numbers, because the ids are random.
    pub(super) fn jitter(&self) -> u32 {
        let seed = self.reply_to(self.number.wrapping_mul(0x9e37_79b9));
        let mixed = (seed ^ (seed >> 64)).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        (mixed >> 112) as u32
    }

    pub(super) fn on_timer(&mut self, now: Time, timer: Timer) {
        if self.due(timer).is_none() {
            return;
        }
        match timer {
            Timer::AskAgain => self.run_out(now),
            Timer::ReapScan => self.look_for_silent(now),
            Timer::Count => self.count(),
            Timer::Recheck if self.is_held() => self.forget_members(),
            Timer::Recheck => self.recheck(now),
            Timer::Rejoin if self.holder_query().is_some() => self.join_unrefused(now),
            Timer::Rejoin => self.come_back(now),
            Timer::Visit => self.visit(now),
            Timer::Look | Timer::LivenessCheck | Timer::OutOfTime | Timer::Call => {
                let come = self.line.on_timer(now, timer, &mut self.outputs);
                come.into_iter().for_each(|come| self.come(now, come));
            }
        }
    }
}
