//! The threads of the programs: each acquires its lock object, runs a job or leaves it, and
//! releases.

use std::sync::{Arc, Mutex};

use portalock::protocol::{HolderId, Mode, Mutant, Names};
use portalock::simulation::{
    Action, AttemptId, ConnectionKind, HoldId, HoldStatus, Job, Machine, Masters, Notice, Orphan,
    OwnTime, PeriodRemoval, Release, RequestEvent, Settings, Storage,
};
use portalock::{LockOptions, Status, Wait};

use super::plan::{END, Fault, Plan, Setting, TIMEOUT, Weather};
use super::programs::{LOCK, PAUSE, THREADS};
use super::scenes::Scene;
use super::world::World;
use crate::agenda::{MS, Moment, SECOND, span};
use crate::driver::{Driver, NO_SHARING, Progress, choose_connection};

pub struct Thread {
    pub machine: Machine<usize>,
    pub status: HoldStatus,
    pub own_time: Option<OwnTime>,
    pub doing: Doing,
    /// Its latest attempt, and the mode of that.
    pub attempt: AttemptId,
    mode: Mode,
    pub connection: ConnectionKind,
    /// The id of its latest reservation.
    entry: Option<HolderId>,
    /// When it got the lock, or came back to it.
    held_since: Moment,
    /// The server that has granted it.
    granted_by: usize,
    /// The server behind the latest event of its attempt.
    answered_by: usize,
    /// Whether a failure has ended the connection of a hold without a reservation. That looks like
    /// a crash to the server.
    pub is_severed: bool,
}

#[derive(Clone, Copy)]
pub enum Doing {
    Idle {
        until: Moment,
    },
    Acquiring {
        since: Moment,
        closes_at: Moment,
    },
    /// It waits for the answer to its period before the job starts, as the command does.
    Storing,
    /// It has the lock, but will find at this time that its job cannot start.
    Hesitating {
        until: Moment,
    },
    Holding {
        since: Moment,
        until: Moment,
    },
    /// It has lost the lock, and works on until this time.
    Overrunning {
        until: Moment,
    },
    /// It is no thread, but the hidden lock object of a cover.
    Covering,
    Releasing {
        job: Job,
        is_confirmed: bool,
    },
}

impl Thread {
    pub fn new(
        plan: &Plan,
        setting: Setting,
        masters: &Arc<Mutex<Masters>>,
        until: Moment,
    ) -> Self {
        let mut options = LockOptions::new();
        options.fencing(setting.fences).reconnect(setting.reconnects).linger(setting.lingers);
        options.unavailable_timeout(span(TIMEOUT / 2)).unwrap();
        options.hold_at_most(span(plan.hold_limit)).unwrap();
        if setting.is_command {
            options.expect_periods();
        } else {
            options.hold_at_least(span(setting.period)).unwrap();
        }
        let mut settings =
            Settings::new(Arc::new(Names::new(LOCK).unwrap()), &options, span(2 * TIMEOUT));
        settings.timeouts = setting.timeouts();
        settings.timing.channel_waiters = 2;
        settings.pause_at_new_masters(masters.clone());
        Self {
            machine: Machine::new(settings),
            status: HoldStatus::default(),
            own_time: None,
            doing: Doing::Idle { until },
            attempt: AttemptId::default(),
            mode: Mode::Exclusive,
            connection: ConnectionKind::Own,
            entry: None,
            held_since: 0,
            granted_by: 0,
            answered_by: 0,
            is_severed: false,
        }
    }
}

impl World {
    pub fn thread(&mut self, actor: usize) -> &mut Thread {
        &mut self.processes[actor / THREADS].threads[actor % THREADS]
    }

    fn hold_of(&mut self, actor: usize) -> u64 {
        self.thread(actor).attempt.hold
    }

    /// Whether a thread does one of the things that are not in every run.
    fn varies(&mut self, one_in: u64) -> bool {
        self.plan.is_varied && self.dice.one_in(one_in)
    }

    /// The answer of `pl_lock_is_held`.
    pub fn is_held(&mut self, actor: usize) -> bool {
        let now = self.time(actor).uptime;
        self.thread(actor).status.certainty(|| now).is_some_and(|hold| hold.left.is_some())
    }

    pub fn act(&mut self, actor: usize) {
        if self.machine(actor).needs_upkeep() {
            self.drive(actor, Job::Upkeep);
        }
        let (now, doing) = (self.now, self.thread(actor).doing);
        let is_over = !self.machine(actor).is_held();
        self.thread(actor).doing = match doing {
            Doing::Idle { until } if (until..END).contains(&now) => self.begin(actor),
            Doing::Acquiring { closes_at, .. } => {
                if closes_at == now {
                    let _ = self.change(actor, |machine, _| machine.close());
                }
                let hold = self.hold_of(actor);
                match self.drive(actor, Job::Acquire(HoldId(hold))) {
                    Progress::Pending(_) => return,
                    Progress::Ended(Ok(())) => self.acquired(actor),
                    Progress::Ended(Err(error)) => {
                        if error.status() == Status::Locked {
                            self.judge_refusal(actor);
                        }
                        self.judge.periods.is_unused(hold, now);
                        Doing::Idle { until: now + PAUSE }
                    }
                }
            }
            Doing::Storing if is_over => return self.give_up(actor),
            Doing::Storing if self.machine(actor).period_storage().is_some() => {
                if !self.is_held(actor) {
                    return self.give_up(actor);
                }
                self.start_job(actor)
            }
            Doing::Hesitating { until } if until <= now || is_over => return self.give_up(actor),
            Doing::Holding { until, .. } if is_over && self.plan.has_defaults => {
                self.overrun(actor, until)
            }
            Doing::Overrunning { until } if until <= now => return self.end_overrun(actor),
            Doing::Covering => return self.go_on_covering(actor),
            Doing::Holding { until, .. } if until <= now || is_over => {
                if self.plan.has_unanswered_releases && !is_over && self.dice.one_in(2) {
                    self.lose_at_release(actor);
                }
                let how = self.way_to_release();
                return self.release(actor, how);
            }
            Doing::Releasing { job, is_confirmed } => {
                let Progress::Ended(outcome) = self.drive(actor, job) else { return };
                if is_confirmed && outcome.is_ok() {
                    self.must_have_no_entry(actor);
                }
                Doing::Idle { until: now + self.dice.skewed(0, 300 * MS) }
            }
            _ => return,
        };
    }

    fn begin(&mut self, actor: usize) -> Doing {
        let setting = self.plan.hosts[actor / THREADS];
        let mode = if self.dice.below(8) < setting.reads { Mode::Shared } else { Mode::Exclusive };
        let wait = match self.dice.below(8) {
            _ if self.plan.faults == [Fault::Scene(Scene::StraightToLine)] => Wait::Forever,
            0 => Wait::Once,
            _ if actor > 0 && self.plan.faults == [Fault::Scene(Scene::TriesInPause)] => Wait::Once,
            1 | 2 => Wait::For(span(self.dice.skewed(MS, SECOND))),
            _ => Wait::Forever,
        };
        self.acquire(actor, mode, wait)
    }

    pub fn acquire(&mut self, actor: usize, mode: Mode, wait: Wait) -> Doing {
        self.holds += 1;
        let (hold, arrival, random) = (self.holds, self.arrival(), self.dice.word());
        self.change(actor, |machine, now| {
            machine.acquire(HoldId(hold), mode, wait, arrival, random, now.instant)
        })
        .expect("the lock object is not in use");
        let host = actor / THREADS;
        let sharing = if self.plan.hosts[host].shares { self.plan.sharing } else { NO_SHARING };
        let machines = self.processes[host].threads.iter().map(|thread| &thread.machine);
        let connection = choose_connection(sharing, machines);
        let thread = self.thread(actor);
        thread.connection = connection;
        thread.attempt = AttemptId { hold, ..AttemptId::default() };
        thread.mode = mode;
        let closes_in =
            if self.varies(8) { self.dice.skewed(1, 1_000) * MS } else { Moment::MAX / 2 };
        Doing::Acquiring { since: self.now, closes_at: self.now + closes_in }
    }

    fn acquired(&mut self, actor: usize) -> Doing {
        let Setting { period, is_command, .. } = self.plan.hosts[actor / THREADS];
        if is_command {
            let call =
                self.change(actor, |machine, now| machine.begin_period(span(period), false, now));
            self.perform(actor, call);
        }
        if self.varies(4) {
            Doing::Hesitating { until: self.now + self.dice.skewed(0, 500 * MS) }
        } else if is_command {
            Doing::Storing
        } else {
            self.start_job(actor)
        }
    }

    fn perform(&mut self, actor: usize, call: Option<Action<usize>>) {
        if let Some(Action::Call(line, attempt, call)) = call {
            self.call(actor, line, attempt, call);
        }
    }

    fn start_job(&mut self, actor: usize) -> Doing {
        let (now, hold) = (self.now, self.hold_of(actor));
        if let Some(master) = self.master_of(actor) {
            let kept = self.masters.all[master].kept();
            self.trace(|| format!("actor {actor} starts the job of hold {hold}"));
            if let Some(what) = self.judge.periods.starts(hold, &kept, now) {
                self.judge.violates(what);
            }
        }
        Doing::Holding { since: now, until: now + self.dice.skewed(MS, self.plan.longest_section) }
    }

    /// Ends a hold whose job has not started.
    fn give_up(&mut self, actor: usize) {
        let hold = self.hold_of(actor);
        self.trace(|| format!("actor {actor} gives the period of hold {hold} back"));
        self.judge.periods.is_unused(hold, self.now);
        let removal = self.change(actor, |machine, now| machine.give_period_back(None, now));
        let action =
            if let PeriodRemoval::ByAction(action) = removal { Some(*action) } else { None };
        self.perform(actor, action);
        self.release(actor, Way::Abandon);
    }

    /// The job is over, so the judge expects no grace. Its period has to stay.
    fn lose_at_release(&mut self, actor: usize) {
        if self.plan.hosts[actor / THREADS].period == 0 {
            return;
        }
        let hold = self.hold_of(actor);
        self.judge.ended(hold);
        let may_lose = std::mem::replace(&mut self.judge.may_lose, true);
        self.change(actor, Machine::lose_at_release);
        self.judge.may_lose = may_lose;
    }

    fn way_to_release(&mut self) -> Way {
        if !self.varies(2) {
            return Way::Plain;
        }
        let timed = Way::After(self.dice.skewed(MS, SECOND));
        self.dice.pick(&[Way::Nowait, Way::Confirmed, Way::Confirmed, timed, Way::FreedClient])
    }

    pub fn release(&mut self, actor: usize, way: Way) {
        let (now, hold, clock) = (self.now, self.hold_of(actor), self.time(actor).instant);
        self.trace(|| format!("actor {actor} releases hold {hold}: {way:?}"));
        let how = match way {
            Way::Plain => Release::Plain,
            Way::Abandon | Way::FreedClient => Release::Abandon,
            Way::Nowait => Release::Unconfirmed,
            Way::Confirmed => Release::Confirmed(clock + span(TIMEOUT)),
            Way::After(time) => Release::At(clock + span(time)),
        };
        if way == Way::Plain {
            self.release_after_return(actor);
        }
        let outcome = self.change(actor, |machine, now| machine.release(None, how, now));
        if way == Way::FreedClient {
            self.change(actor, |machine, now| machine.stop_lingering(now.instant));
        }
        if self.is_held(actor) {
            self.judge.violates(format!("{hold} is held after its release"));
        }
        if outcome.is_ok() {
            self.judge.ended(hold);
        }
        if let (Ok(_), Way::After(time)) = (&outcome, way) {
            let mode = self.thread(actor).mode;
            self.judge.keeps(mode, now, time);
        }
        self.thread(actor).doing = match outcome {
            Ok(Some(job)) => Doing::Releasing { job, is_confirmed: way == Way::Confirmed },
            _ => Doing::Idle { until: now + PAUSE },
        };
        self.act(actor);
    }

    /// What follows if a writer releases at another master than that of its grant.
    fn release_after_return(&mut self, actor: usize) {
        let Thread { granted_by, mode, held_since, .. } = *self.thread(actor);
        let (Some(entry), Some(master)) = (self.entry_of(actor), self.master_of(actor)) else {
            return;
        };
        let is_back =
            master == self.masters.latest() && self.masters.all[master].up_at <= held_since;
        if master == granted_by || mode == Mode::Shared || !is_back {
            return;
        }
        // A later failure may have left a silent member, and a waiter may not know yet that its
        // server is gone.
        let is_quiet = self.failed_at <= self.masters.all[master].up_at
            && self.processes.iter().all(|process| process.is_only_at(master));
        if is_quiet && self.plan.weather == Weather::Mild && !self.plan.is_varied {
            self.judge.expects_grant(self.now);
        }
        if self.plan.faults.contains(&Fault::StaleRemoval) {
            self.remove(&Orphan::Reservation(entry), granted_by);
        }
    }

    /// Nobody holds in the pause of a master to which no holder has returned. "Locked" would make a
    /// program skip its job.
    fn judge_refusal(&mut self, actor: usize) {
        // Other faults have to show by the promise that they break. `InheritWithoutOverload` breaks
        // none, so its runs are judged in full.
        let is_judged = matches!(
            self.plan.mutant(),
            Some(
                Mutant::RefuseUndecided
                    | Mutant::RefuseUnanswered
                    | Mutant::AnnounceEndedReturn
                    | Mutant::HeirForgetsPause
                    | Mutant::InheritBeforeVerdict
                    | Mutant::InheritWithoutOverload
            )
        );
        if self.plan.slip.is_some() && !is_judged {
            return;
        }
        let Thread { answered_by, attempt, .. } = *self.thread(actor);
        let pauses = self.now < self.masters.all[answered_by].unheld_until;
        if pauses && self.plan.hosts.iter().all(|host| host.reconnects) {
            self.judge.violates(format!("{} is refused at {} in a pause", attempt.hold, self.now));
        }
    }

    /// After a confirmed release the next holder need not wait.
    fn must_have_no_entry(&mut self, actor: usize) {
        let (hold, entry) = (self.hold_of(actor), self.thread(actor).entry);
        let mut hashes = self.masters.all[0].node.reservations.hashes.values();
        let is_there =
            entry.is_some_and(|id| hashes.any(|hash| hash.fields.contains_key(&id.hex()[..])));
        // Another reader on a shared connection can have the same id.
        if is_there && self.masters.all.len() == 1 && !self.plan.hosts[actor / THREADS].shares {
            self.judge
                .violates(format!("the release of {hold} is confirmed, but its entry is there"));
        }
    }

    /// Takes an event of a connection for a thread's latest acquire.
    pub fn heard(&mut self, actor: usize, master: usize, event: &RequestEvent) {
        let (hold, mode) = (self.hold_of(actor), self.thread(actor).mode);
        let period = self.plan.hosts[actor / THREADS].period;
        self.thread(actor).answered_by = master;
        match *event {
            RequestEvent::Granted { id, .. } => {
                let thread = self.thread(actor);
                thread.entry = Some(id);
                thread.granted_by = master;
                if period > 0 {
                    self.judge.periods.granted(hold, mode, id, period, self.now);
                }
                // Another thread closes the lock object at the worst moment.
                if self.varies(10) {
                    let _ = self.change(actor, |machine, _| machine.close());
                }
            }
            RequestEvent::Back(id) => self.judge.periods.returned(hold, id),
            RequestEvent::Period(Storage::Stored) => {
                self.judge.periods.stored(hold, self.masters.all[master].data);
            }
            _ => {}
        }
    }

    pub fn noticed(&mut self, actor: usize, notice: Notice) {
        let (now, host) = (self.now, actor / THREADS);
        let thread = self.thread(actor);
        thread.status.note(&notice);
        let (hold, mode, held_since, is_severed) =
            (thread.attempt.hold, thread.mode, thread.held_since, thread.is_severed);
        match notice {
            _ if matches!(thread.doing, Doing::Covering) => self.noticed_by_cover(&notice),
            Notice::Granted { .. } if !is_severed => {
                thread.held_since = now;
                self.judge.granted(hold, mode, now);
                self.judge_token(actor, true);
            }
            Notice::Resumed(_) => {
                thread.held_since = now;
                self.judge.returns += 1;
                self.judge_token(actor, false);
            }
            // The server has answered a command that was sent behind that for the period.
            Notice::Renewed(at) if self.is_held(actor) => {
                let is_later =
                    self.processes[host].clock.true_span(at.since_boot()) > held_since + 2 * MS;
                if is_later && let Some(master) = self.master_of(actor) {
                    self.judge.periods.stored(hold, self.masters.all[master].data);
                }
            }
            Notice::Lost(loss) if !is_severed => self.judge.lost(hold, loss.reason, now),
            Notice::Orphaned(attempt, orphan) => self.orphan(host, attempt, orphan),
            _ => {}
        }
    }

    /// Checks the fencing token of a hold against those of the master that has just confirmed it.
    fn judge_token(&mut self, actor: usize, is_new: bool) {
        let (hold, master) =
            (self.hold_of(actor), self.master_of(actor).expect("a holder has a connection"));
        let fences = self.plan.hosts[actor / THREADS].fences;
        match (self.machine(actor).token(), self.thread(actor).mode) {
            // A client that pauses draws its token after all holders of the old master.
            (Some(token), _) if self.plan.has_defaults => self.judge.token(0, token, is_new),
            (Some(token), _) => self.judge.token(master, token, is_new),
            (None, Mode::Exclusive) if fences => {
                self.judge.violates(format!("{hold} has no token"))
            }
            (None, _) => {}
        }
    }
}

/// How a program ends its hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Plain,
    Abandon,
    Nowait,
    Confirmed,
    /// The lock is free after this time.
    After(Moment),
    /// It drops the lock and its client.
    FreedClient,
}
