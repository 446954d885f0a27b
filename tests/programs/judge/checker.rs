//! Compares a history with what the manual promises. A slow machine only hides faults: each rule
//! counts a delay between a call and its recorded time in favour of the binding.

use super::Language;
use super::history::{Attempt, MS, Time, WAITING};
use super::script::{End, GRACE, PATIENT, Script, Wait};

/// For this long after a grant, readers of a C++ object join it whoever waits. They get only the
/// rest of its limit.
const JOINABLE: Time = 1_000 * MS;
/// A release or a cancel may return before the server knows of it, and an acquire may reach the
/// server late.
const UNDER_WAY: Time = 1_000 * MS;
/// `pl_lock_outage` reports a server that has not answered the acquires of an object for this long.
const OUTAGE: Time = 500 * MS;
/// More than a busy machine delays a timeout or a cancel.
const LATE: Time = 5_000 * MS;
/// Each earlier thread of the same object may have a turn, and the rival one after each of them. A
/// thread that hands its reads on may begin eight more.
const MOST_OVERTAKERS: usize = 12;

/// A granted attempt.
struct Hold<'a> {
    attempt: &'a Attempt,
    /// The library cannot have granted the lock before this time.
    granted_after: Time,
    /// Up to this time, the holder is certainly within its limit, no other thread has unlocked for
    /// it or closed its object, and its connection was not cut.
    limit_ends: Time,
    /// When the readers of the same object began to overlap without a gap.
    joined_from: Time,
}

impl Hold<'_> {
    fn begins(&self) -> Time {
        self.attempt.answer.at
    }

    /// Up to this time, the holder is at work and within its limit.
    fn ends(&self) -> Time {
        self.attempt.releases.unwrap_or(Time::MAX).min(self.limit_ends)
    }
}

fn conflict(one: &Attempt, other: &Attempt) -> bool {
    one.number != other.number && (one.step.writes || other.step.writes)
}

fn share_an_object(one: &Attempt, other: &Attempt) -> bool {
    one.number != other.number && one.step.is_rival == other.step.is_rival
}

/// Describes the call of this step that has not returned, if there is one.
fn hang_of(attempt: &Attempt) -> Option<String> {
    let call = if attempt.answer.status == WAITING {
        "acquire"
    } else if attempt.cuts.is_some() && attempt.cut.is_none() {
        "wait for the loss"
    } else if attempt.releases.is_none() || attempt.released.is_some() {
        return None;
    } else if attempt.step.end == End::Close {
        "close"
    } else {
        "release"
    };
    Some(format!("the {call} of step {} does not return", attempt.number))
}

fn loss_reports(attempts: &[Attempt]) -> usize {
    attempts.iter().map(|attempt| attempt.loss_reports).sum()
}

/// Counts the losses that are certain, but have had no report yet. The release of a reader or of a
/// step without a handle proves no loss of its own, because it may speak of another step's grant.
pub fn missing_loss_reports(attempts: &[Attempt]) -> usize {
    let is_lost = |attempt: &&Attempt| {
        let Attempt { step, released, cut, .. } = attempt;
        let says_lost = released.as_ref().is_some_and(|released| released.status == "lost");
        cut.is_some() || step.writes && step.has_handle && says_lost
    };
    attempts.iter().filter(is_lost).count().saturating_sub(loss_reports(attempts))
}

pub struct Checker<'a> {
    language: Language,
    script: &'a Script,
    attempts: &'a [Attempt],
    /// In the order of their answers.
    holds: Vec<Hold<'a>>,
    faults: Vec<String>,
}

impl<'a> Checker<'a> {
    /// Returns the promises that the history breaks. The attempts have to be in the order of their
    /// answers.
    pub fn faults(language: Language, script: &'a Script, attempts: &'a [Attempt]) -> Vec<String> {
        // The steps behind a call that hangs are missing, so the other rules would only add noise.
        let hangs: Vec<_> = attempts.iter().filter_map(hang_of).collect();
        if !hangs.is_empty() {
            return hangs;
        }
        let mut checker =
            Self { language, script, attempts, holds: Vec::new(), faults: Vec::new() };
        for attempt in attempts.iter().filter(|attempt| attempt.answer.is_ok()) {
            let hold = checker.hold_of(attempt);
            checker.holds.push(hold);
        }
        checker.check_exclusion();
        checker.check_losses();
        checker.check_loss_reports();
        checker.check_handles();
        checker.check_refusals();
        checker.check_turns();
        checker.check_ends_of_waits();
        checker.faults
    }

    fn limit_of(&self, attempt: &Attempt) -> Option<Time> {
        if attempt.step.is_rival { None } else { self.script.limit.map(|limit| limit * MS) }
    }

    /// Whether this reader shares one grant with the other readers of its object.
    fn joins(&self, attempt: &Attempt) -> bool {
        self.language == Language::Cpp && !attempt.step.writes && !attempt.step.is_rival
    }

    /// Returns the time by which the attempt has stopped being in anybody's way.
    fn leaves_at(&self, attempt: &Attempt) -> Time {
        let expires = attempt.answer.at + self.limit_of(attempt).unwrap_or(0) + GRACE * MS;
        match &attempt.released {
            _ if !attempt.answer.is_ok() => attempt.answer.at,
            Some(released) if released.is_ok() => released.at,
            // An unlock that counts as a late one leaves its own hold until the limit.
            Some(released) => released.at.max(expires),
            None => expires,
        }
    }

    /// Whether the thread of `attempt` still had the earlier hold when it asked.
    fn is_nested_in(&self, attempt: &Attempt, earlier: &Attempt) -> bool {
        earlier.step.thread == attempt.step.thread
            && earlier.number < attempt.number
            && earlier.answer.is_ok()
            && self.leaves_at(earlier) > attempt.asked
    }

    fn hold_of(&self, attempt: &'a Attempt) -> Hold<'a> {
        let mut granted_after = attempt.asked;
        let mut joined_from = attempt.answer.at;
        for earlier in &self.holds {
            if conflict(attempt, earlier.attempt) && earlier.attempt.was_seen() {
                granted_after = granted_after.max(earlier.ends().min(attempt.answer.at));
            }
            if self.joins(attempt) && self.joins(earlier.attempt) && earlier.ends() > attempt.asked
            {
                joined_from = joined_from.min(earlier.joined_from);
            }
        }
        let mut lost = 0;
        if self.joins(attempt) {
            lost = JOINABLE;
            // A thread that reads already joins at any time, so its inner read ends with the limit
            // of the outer one.
            for outer in self.holds.iter().filter(|hold| self.joins(hold.attempt)) {
                if self.is_nested_in(attempt, outer.attempt) {
                    granted_after = granted_after.min(outer.granted_after);
                }
            }
        }
        let ends = [
            self.limit_of(attempt).map(|limit| granted_after + limit - lost),
            self.unlocked_by_another(attempt, granted_after),
            self.cut_at(attempt),
            self.closed_at(attempt),
        ];
        let limit_ends = ends.into_iter().flatten().min().unwrap_or(Time::MAX);
        Hold { attempt, granted_after, limit_ends, joined_from }
    }

    /// Returns when another step began to close the object of this one.
    fn closed_at(&self, attempt: &Attempt) -> Option<Time> {
        let closes =
            |other: &&Attempt| share_an_object(attempt, other) && other.step.end == End::Close;
        self.attempts.iter().find(closes)?.releases
    }

    /// Returns when this step, or a reader that may share its grant, began to cut the connection.
    fn cut_at(&self, attempt: &Attempt) -> Option<Time> {
        let may_share_grant = |other: &&Attempt| {
            let Some(cut) = other.cut else { return false };
            let is_later = cut < if attempt.was_seen() { attempt.answer.at } else { attempt.asked };
            self.joins(attempt) && self.joins(other) && !is_later
        };
        let of_others = self.attempts.iter().filter(may_share_grant).filter_map(|other| other.cuts);
        attempt.cuts.or(of_others.min())
    }

    /// Returns when the program itself has ended this hold, with the late unlock of an earlier hold
    /// that it had handed to another thread without a handle. The manual warns of that. No script
    /// plans it, but a slow machine can make any unlock late.
    fn unlocked_by_another(&self, attempt: &Attempt, granted_after: Time) -> Option<Time> {
        let limit = self.limit_of(attempt)?;
        if attempt.released_ok_at().is_some() {
            return None;
        }
        let has_ended_it = |earlier: &&Hold| {
            let late_from = granted_after.max(earlier.granted_after + limit);
            share_an_object(attempt, earlier.attempt)
                && earlier.attempt.step.is_handed_without_handle()
                && earlier.attempt.released_ok_at().is_some_and(|at| at > late_from)
        };
        self.holds.iter().filter(has_ended_it).filter_map(|earlier| earlier.attempt.releases).min()
    }

    fn check_exclusion(&mut self) {
        for (at, first) in self.holds.iter().enumerate() {
            for second in &self.holds[at + 1..] {
                if conflict(first.attempt, second.attempt)
                    && second.begins() < first.ends().min(second.ends())
                {
                    let (first, second) = (first.attempt.number, second.attempt.number);
                    self.faults.push(format!("step {second} works beside step {first}"));
                }
            }
        }
    }

    /// Whether a worker's unlock of another read may have counted for this one. The unlock of this
    /// read can then succeed although it is late.
    fn may_be_taken_for_handed_read(&self, hold: &Hold) -> bool {
        let is_handed_beside_it = |other: &Hold| {
            let Attempt { step, asked, .. } = other.attempt;
            self.joins(other.attempt)
                && step.thread != hold.attempt.step.thread
                && step.is_handed_without_handle()
                && *asked < hold.begins() + JOINABLE
                && self.leaves_at(other.attempt) > hold.attempt.asked
        };
        self.joins(hold.attempt) && self.holds.iter().any(is_handed_beside_it)
    }

    /// Whether an unlock may count for another hold: that of an earlier unlock that is late or
    /// missing.
    fn is_in_doubt(&self, attempt: &Attempt) -> bool {
        let is_late = |other: &&Hold| {
            let has_succeeded = other.attempt.released_ok_at().is_some();
            let overtime = other.limit_ends..self.leaves_at(other.attempt);
            let is_late_unnoticed =
                overtime.contains(&attempt.answer.at) && self.may_be_taken_for_handed_read(other);
            share_an_object(attempt, other.attempt)
                && !other.attempt.step.has_handle
                && other.begins() < attempt.answer.at
                && (!has_succeeded || is_late_unnoticed)
        };
        self.limit_of(attempt).is_some()
            && !attempt.step.has_handle
            && self.holds.iter().any(|other| is_late(&other))
    }

    fn check_losses(&mut self) {
        for hold in &self.holds {
            let attempt = hold.attempt;
            let is_denied =
                attempt.held.iter().any(|(at, is_held)| !is_held && *at < hold.limit_ends);
            let has_failed = attempt
                .released
                .as_ref()
                .is_some_and(|released| !released.is_ok() && released.at < hold.limit_ends);
            if is_denied || has_failed && !self.is_in_doubt(attempt) {
                self.faults
                    .push(format!("step {} loses the lock within its limit", attempt.number));
            }
        }
    }

    /// Whether a grant may have reached its limit before the thread could take it up. In Ruby, an
    /// interrupt still ends such an acquire, so the history shows the loss but not the grant.
    fn may_have_lost_unseen_grant(&self, attempt: &Attempt) -> bool {
        let is_outlasted = |limit| attempt.asked + limit <= attempt.answer.at;
        self.language == Language::Ruby
            && attempt.answer.status == "cancelled"
            && self.limit_of(attempt).is_some_and(is_outlasted)
    }

    /// Each loss has to be reported once, and the release of a lost hold has to fail.
    fn check_loss_reports(&mut self) {
        let may_be_lost = |hold: &&Hold| {
            let is_in_time = hold.attempt.released_ok_at().is_some_and(|at| at < hold.limit_ends);
            hold.attempt.cut.is_some() || self.limit_of(hold.attempt).is_some() && !is_in_time
        };
        let known = self.holds.iter().filter(may_be_lost).count();
        let unseen = self.attempts.iter().filter(|it| self.may_have_lost_unseen_grant(it)).count();
        if loss_reports(self.attempts) > known + unseen {
            self.faults.push("there are more reports than losses".to_owned());
        }
        if missing_loss_reports(self.attempts) > 0 {
            self.faults.push("a loss is not reported".to_owned());
        }
        for Attempt { number, step, released, .. } in self.attempts {
            let hides_it = released.as_ref().is_some_and(|released| released.status != "lost");
            if step.is_cut && step.end != End::Close && hides_it {
                self.faults.push(format!("the release of step {number} hides its loss"));
            }
        }
    }

    fn check_handles(&mut self) {
        let mut highest = 0;
        for hold in &self.holds {
            let Attempt { number, tokens, again, .. } = hold.attempt;
            if again.as_ref().is_some_and(|again| again.is_ok()) {
                self.faults.push(format!("the handle of step {number} releases twice"));
            }
            let Some(&own) = tokens.first() else { continue };
            if tokens.iter().any(|token| ![0, own].contains(token)) {
                self.faults.push(format!("the handle of step {number} gives another token"));
            }
            if hold.attempt.step.writes && hold.attempt.was_seen() {
                if own <= highest {
                    self.faults.push(format!("the token of step {number} has not risen"));
                }
                highest = own;
            }
        }
    }

    /// Whether a reader may be refused for the sake of another reader of the same object.
    fn gives_way(&self, refused: &Attempt, other: &Attempt) -> bool {
        let is_try = refused.step.wait == Wait::Try;
        match self.language {
            // A try joins neither an old hold with a limit, nor a lost hold, nor an acquire or a
            // release that is under way.
            Language::Cpp => {
                let is_at_work = other.answer.is_ok()
                    && other.answer.at < refused.asked
                    && other.releases.is_none_or(|at| at > refused.answer.at);
                let is_lost = self.cut_at(other).is_some_and(|at| at < refused.answer.at);
                is_try && (self.limit_of(refused).is_some() || is_lost || !is_at_work)
            }
            // Goroutines and threads hold an object one at a time.
            Language::Go => is_try,
            Language::Ruby => true,
        }
    }

    fn has_obstacle(&self, refused: &Attempt) -> bool {
        self.attempts.iter().any(|other| {
            let is_there = other.asked < refused.answer.at
                && refused.asked < self.leaves_at(other) + UNDER_WAY;
            let is_first = share_an_object(refused, other) && self.gives_way(refused, other);
            is_there && (conflict(refused, other) || is_first)
        })
    }

    /// Whether an earlier acquire of the same object may have had no answer from the server for
    /// so long that it counts as an outage. One that gives up does not end that span.
    fn is_behind_silence(&self, refused: &Attempt) -> bool {
        self.attempts.iter().any(|other| {
            let silent_until = match other.answer.status.as_str() {
                "cancelled" | "timeout" | "unresponsive" => other.answer.at + UNDER_WAY,
                _ => other.answer.at,
            };
            share_an_object(refused, other)
                && other.asked + OUTAGE <= refused.answer.at
                && refused.asked < silent_until
        })
    }

    fn is_inside_lost_read(&self, refused: &Attempt) -> bool {
        self.attempts.iter().any(|outer| {
            outer.step.end == End::Nest && outer.cut.is_some() && self.is_nested_in(refused, outer)
        })
    }

    fn check_refusals(&mut self) {
        for attempt in self.attempts {
            let step = attempt.step;
            let is_impatient = self.script.fails_when_locked && !step.is_rival;
            let is_closed = self.closed_at(attempt).is_some_and(|at| at <= attempt.answer.at);
            let is_right = match attempt.answer.status.as_str() {
                "ok" => true,
                "lost" => step.wait == Wait::Forever && self.is_inside_lost_read(attempt),
                "cancelled" | "invalid" | "closed" if is_closed => true,
                "locked" => (is_impatient || step.wait == Wait::Try) && self.has_obstacle(attempt),
                "unresponsive" if is_impatient && self.is_behind_silence(attempt) => true,
                // On a slow machine, a short acquire can run out of time at a free lock.
                "timeout" | "unresponsive" => {
                    !matches!(step.wait, Wait::Timeout(PATIENT) | Wait::Forever)
                }
                "cancelled" => matches!(step.wait, Wait::CancelAfter(_)),
                "active" => self.attempts.iter().any(|other| self.is_nested_in(attempt, other)),
                _ => false,
            };
            if !is_right {
                let (number, status) = (attempt.number, &attempt.answer.status);
                self.faults.push(format!("step {number} is refused without a reason: {status}"));
            }
        }
    }

    /// A timeout or a cancel has to end an acquire while the holder still holds.
    fn check_ends_of_waits(&mut self) {
        for waiter in self.attempts {
            let (Wait::Timeout(time) | Wait::CancelAfter(time)) = waiter.step.wait else {
                continue;
            };
            let overtime = waiter.asked + time * MS + LATE..=waiter.answer.at;
            if self.attempts.iter().filter_map(|one| one.releases).any(|at| overtime.contains(&at))
            {
                self.faults.push(format!("step {} waits until a release", waiter.number));
            }
        }
    }

    fn check_turns(&mut self) {
        for waiter in self.attempts {
            let overtakes = |hold: &&Hold| {
                let is_blind =
                    self.joins(hold.attempt) && hold.attempt.asked < hold.joined_from + JOINABLE;
                conflict(waiter, hold.attempt)
                    && hold.attempt.asked > waiter.asked + UNDER_WAY
                    && hold.begins() < waiter.answer.at
                    && !is_blind
            };
            let count = self.holds.iter().filter(overtakes).count();
            if count > MOST_OVERTAKERS {
                self.faults.push(format!("step {} is overtaken {count} times", waiter.number));
            }
        }
    }
}
