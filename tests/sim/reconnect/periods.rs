//! The promises of a period:
//!
//! * While the server keeps it, its job starts at most once.
//! * It stays only if its job may have started, or if its process was killed or cut off.

use std::collections::BTreeMap;

use portalock::protocol::{HolderId, Mode};

use crate::agenda::{MS, Moment, SECOND};

/// How long a process that is well may take to remove a period.
const REMOVAL: Moment = SECOND;

/// The period of one hold.
struct Period {
    mode: Mode,
    /// The members by which it has held.
    members: Vec<HolderId>,
    granted: Moment,
    span: Moment,
    job: Job,
    /// The data of which its program knows that they have the period.
    stored_in: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Job {
    Undecided,
    Started,
    /// It is known since this time that it does not start.
    Unused(Moment),
}

/// What the present master keeps.
pub struct Kept {
    /// The number of its data, which a restart with persistence leaves as it is.
    pub data: usize,
    /// The entries of its periods, as text.
    pub entries: String,
}

#[derive(Default)]
pub struct Periods {
    /// By the number of the hold.
    all: BTreeMap<u64, Period>,
    /// When the entries were last removed from outside.
    flushed: Option<Moment>,
    /// Until when a failure delays a removal, and until when one may prevent it.
    delayed_until: Moment,
    excused_until: Option<Moment>,
    pub started: u64,
    pub unused: u64,
}

impl Period {
    /// The clocks can be 1 % fast or slow.
    fn certain_until(&self) -> Moment {
        self.granted + self.span * 98 / 100
    }

    fn is_in(&self, kept: &Kept) -> bool {
        self.members.iter().any(|id| kept.entries.contains(&id.to_string()))
    }
}

impl Periods {
    /// Notes a grant, also one that its program will never see.
    pub fn granted(&mut self, hold: u64, mode: Mode, member: HolderId, span: Moment, now: Moment) {
        // The next hold on a shared connection can have the same id.
        for old in self.all.values_mut() {
            old.members.retain(|id| *id != member);
        }
        let (members, job) = (vec![member], Job::Undecided);
        self.all.insert(hold, Period { mode, members, granted: now, span, job, stored_in: None });
    }

    pub fn returned(&mut self, hold: u64, member: HolderId) {
        self.all.entry(hold).and_modify(|period| period.members.push(member));
    }

    /// The program has reason to believe that the server has the period.
    pub fn stored(&mut self, hold: u64, data: usize) {
        self.all.entry(hold).and_modify(|period| period.stored_in = Some(data));
    }

    pub fn starts(&mut self, hold: u64, kept: &Kept, now: Moment) -> Option<String> {
        let own = self.all.get_mut(&hold)?;
        own.job = Job::Started;
        self.started += 1;
        let mode = own.mode;
        let runs = |old: &Period| {
            let is_promised = old.stored_in == Some(kept.data) && self.flushed < Some(old.granted);
            old.job == Job::Started && now < old.certain_until() && (is_promised || old.is_in(kept))
        };
        let (old, _) = self
            .all
            .iter()
            .find(|(its, old)| **its != hold && !old.mode.admits(mode) && runs(old))?;
        Some(format!("the job of {hold} starts at {now}, in the period of {old}"))
    }

    pub fn is_unused(&mut self, hold: u64, now: Moment) {
        if let Some(period) = self.all.get_mut(&hold).filter(|its| its.job == Job::Undecided) {
            period.job = Job::Unused(now);
            self.unused += 1;
        }
    }

    pub fn flush(&mut self, now: Moment) {
        self.flushed = Some(now);
    }

    /// Notes a failure that lasts until this time. With `is_excuse`, it kills a process or cuts it
    /// off.
    pub fn failure(&mut self, until: Moment, is_excuse: bool) {
        self.delayed_until = self.delayed_until.max(until);
        self.excused_until = self.excused_until.max(is_excuse.then_some(until));
    }

    /// Whether a period is a good reason for the lock to lie free.
    pub fn may_run(&self, now: Moment) -> bool {
        let is_due = |its: &&Period| its.mode == Mode::Shared || !matches!(its.job, Job::Unused(_));
        self.all
            .values()
            .filter(is_due)
            .any(|its| now < its.granted + its.span * 103 / 100 + 50 * MS)
    }

    /// Looks for a period that has to be gone.
    pub fn look(&mut self, kept: &Kept, now: Moment) -> Option<String> {
        self.all.retain(|_, period| now < period.granted + period.span + 20 * SECOND);
        let is_overdue = |period: &Period| {
            matches!(period.job, Job::Unused(since) if since.max(self.delayed_until) + REMOVAL < now)
                && period.mode == Mode::Exclusive
                && self.excused_until < Some(period.granted)
        };
        let (hold, _) = self.all.iter().find(|(_, its)| is_overdue(its) && its.is_in(kept))?;
        Some(format!("the job of {hold} has not started, but its period is there at {now}"))
    }
}
