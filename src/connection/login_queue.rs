//! Decides who may open a connection to one server. It has no I/O, and reads no clock.
//!
//! A login costs the server and the client many times as much as a lock. Once they fall behind, no
//! request finds an idle connection, and each new login puts them further behind. So while many
//! logins are late, requests wait for a connection that another one gives back, or for their turn to
//! log in. If logins take long for another reason than their number, the queue soon dissolves.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::grant_timer::GrantTimer;
use super::login_times::{AnsweredLogin, LoginTimes, TOLERABLE_DELAY};
use super::queue_flow::QueueFlow;
use super::queue_order::{LockKey, QueueOrder, Rank, Wanted};
use super::session::{LoginOutcome, Stopped};
use crate::protocol::Mutant;

/// So many logins are a pattern, and not an accident.
const MANY_LOGINS: usize = 8;
/// A login uses up at most so many ids, because with RESP2 it opens two connections.
const IDS_PER_LOGIN: u64 = 2;
/// While requests queue, one of them logs in at least this often, which is called a *probe*. The
/// network may have lost the late logins, or another server may have become the master.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// For how long a late login counts, from its beginning. This outlasts the default time limit of a
/// login, or the queue would dissolve in front of a server that is many seconds behind.
const COUNTS_FOR: Duration = Duration::from_secs(10);
/// A client that has needed no connection for this long has no part in an overload.
const QUIET: Duration = Duration::from_secs(1);
/// Requests that contend for a few locks may wait this long for a release, before the client tests
/// whether more logins would help.
const CONTENDED_WAIT: Duration = Duration::from_secs(3);
/// Fewer requests a second than this cannot keep a client or a server busy.
const BUSY_RATE: f64 = 250.0;
/// The longest login that this rate can explain. A longer one needs a higher rate, in proportion.
const BUSY_LOGIN: Duration = Duration::from_millis(100);

/// The permission to open one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Admission {
    at: Instant,
    rank: Rank,
    flow: QueueFlow,
    /// The id of the connection that had logged in last.
    after_id: Option<u64>,
    /// How many of the client's logins had been answered.
    after_answers: u64,
}

/// What a request that needs a connection has to do.
#[derive(Debug, PartialEq, Eq)]
pub enum QueueAnswer<C> {
    /// Use this connection, which another request has given back.
    Reuse(C),
    /// Open a connection, and report the outcome to [`LoginQueue::end_login`].
    LogIn(Admission),
    /// Ask again after being woken, or at this time.
    Wait(Option<Instant>),
}

/// Why a connection is free for another request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastUse {
    /// The server has answered its request.
    Served,
    /// Its request has given up before that.
    InVain,
}

impl LastUse {
    /// Describes the connection of an attempt that was stopped in this state. `None` if that has
    /// not freed the connection.
    pub fn after(stopped: Stopped) -> Option<Self> {
        let last_use = if stopped == Stopped::Waiting { Self::Served } else { Self::InVain };
        stopped.was_pending().then_some(last_use)
    }
}

/// The logins at one server, and the requests that wait for a connection to it. `W` wakes a request,
/// and `C` is a connection. After each call, the caller has to wake the requests from
/// [`take_woken`](Self::take_woken).
pub struct LoginQueue<W, C> {
    times: LoginTimes,
    grant_timer: GrantTimer,
    /// The logins that are unfinished or were late, since the latest one that succeeded in time.
    /// The value is the length of a pause in the client's demand after which a login stops counting.
    /// The server has then finished it, and it must not hold up the next burst.
    logins: BTreeMap<Admission, Duration>,
    /// When a request last asked for a connection, or a login last ended.
    active_at: Instant,
    latest: Admission,
    /// Whether the server has no more work with that login.
    is_latest_over: bool,
    /// The id of the connection that has logged in last.
    latest_id: Option<u64>,
    answered_logins: u64,
    /// How many logins have been refused or broken off since the latest answer.
    failures_in_a_row: usize,
    /// How long the latest login has taken to be answered or to time out.
    latest_time: Duration,
    /// Set if the latest answer has shown that the server can take more logins. That is outdated once
    /// the next answer is overdue.
    has_room_until: Option<Instant>,
    waiting: QueueOrder<W>,
    /// When the queue last ceased to be empty.
    formed_at: Instant,
    flow_when_formed: QueueFlow,
    flow: QueueFlow,
    /// The answers for requests that were woken, and have not asked again yet.
    answers: BTreeMap<Rank, QueueAnswer<C>>,
    woken: Vec<W>,
}

impl<W: Clone, C> LoginQueue<W, C> {
    /// Makes the queue for a server of which nothing is known yet.
    pub fn new(now: Instant) -> Self {
        Self {
            times: LoginTimes::default(),
            grant_timer: GrantTimer::default(),
            logins: BTreeMap::new(),
            active_at: now,
            latest: Admission {
                at: now,
                rank: Rank::default(),
                flow: QueueFlow::default(),
                after_id: None,
                after_answers: 0,
            },
            is_latest_over: false,
            latest_id: None,
            answered_logins: 0,
            failures_in_a_row: 0,
            latest_time: Duration::ZERO,
            has_room_until: None,
            waiting: QueueOrder::new(),
            formed_at: now,
            flow_when_formed: QueueFlow::default(),
            flow: QueueFlow::default(),
            answers: BTreeMap::new(),
            woken: Vec::new(),
        }
    }

    /// Makes the queue for the client's next server, which is first expected to be as fast as this
    /// one. After a failover, all requests come to it at once.
    #[must_use]
    pub fn for_other_server(&self, now: Instant) -> Self {
        Self { times: self.times.for_other_server(), ..Self::new(now) }
    }

    /// Tells a request how it gets its connection. After `Wait`, the request is in the queue until
    /// it gets another answer or [leaves](Self::leave).
    pub fn ask(&mut self, rank: Rank, wanted: Wanted, waiter: &W, now: Instant) -> QueueAnswer<C> {
        self.forget_logins(|login| login.at + COUNTS_FOR <= now);
        let pause = now - std::mem::replace(&mut self.active_at, now);
        if let Some(answer) = self.answers.remove(&rank) {
            if matches!(answer, QueueAnswer::Reuse(_)) {
                self.grant_timer.start(rank.1, self.latest_time, now);
            }
            return answer;
        }
        if self.waiting.is_empty() {
            if pause >= self.times.limit().min(QUIET) {
                self.logins.retain(|_, enough| pause < *enough);
            }
            self.times.note_empty_queue(self.flow);
            // A program that needs one connection at a time cannot overload a server.
            let is_harmless = self.is_latest_over || !self.has_many_late(now);
            if is_harmless || Mutant::NeverQueueLogins.is_on() {
                return QueueAnswer::LogIn(self.admit(rank, now));
            }
            (self.formed_at, self.flow_when_formed) = (now, self.flow);
        }
        if self.waiting.insert(rank, wanted, waiter.clone(), now) {
            self.flow.entered += 1;
        }
        if self.latest.at + self.probe_interval() <= now {
            self.admit_waiters(1, now);
        }
        // The youngest request keeps the time of the probes for all, so that the queue needs no
        // timer of its own.
        let next_look = self.is_youngest(rank).then_some(now + TOLERABLE_DELAY);
        self.answers.remove(&rank).unwrap_or(QueueAnswer::Wait(next_look))
    }

    /// Admits a request that would otherwise have to give up, if the server keeps up with the
    /// logins. The queue is then long only because of a burst, and the request can still succeed.
    pub fn admit_urgent(&mut self, rank: Rank, now: Instant) {
        if self.has_room_until.is_some_and(|until| now < until) && self.remove(rank).is_some() {
            let admission = self.admit(rank, now);
            self.answers.insert(rank, QueueAnswer::LogIn(admission));
        }
    }

    /// Removes a request. Returns a connection that it was given and has not fetched.
    pub fn leave(&mut self, rank: Rank, now: Instant) -> Option<C> {
        self.flow.gave_up += u64::from(self.remove(rank).is_some());
        match self.answers.remove(&rank)? {
            QueueAnswer::Reuse(connection) => return Some(connection),
            QueueAnswer::LogIn(admission) => self.end_login(admission, LoginOutcome::Unused, now),
            QueueAnswer::Wait(_) => {}
        }
        None
    }

    /// Notes that the client has been granted a lock, so that a nested acquire may follow. `hold`
    /// is the second part of the request's rank.
    pub fn note_grant(&mut self, lock: LockKey, hold: u64, now: Instant) {
        self.grant_timer.note_grant(hold, now);
        self.waiting.note_grant(lock, self.flow.since(self.flow_when_formed), now);
    }

    /// Gives an unused connection to the next request in the queue. Returns it if nobody waits.
    pub fn offer(&mut self, connection: C, last_use: LastUse) -> Option<C> {
        let Some((rank, waiter)) = self.remove_next() else { return Some(connection) };
        match last_use {
            LastUse::Served => self.flow.served += 1,
            LastUse::InVain => self.flow.after_vain_use += 1,
        }
        self.answers.insert(rank, QueueAnswer::Reuse(connection));
        self.woken.push(waiter);
        None
    }

    /// Notes the round trip of a TCP handshake that has just ended.
    pub fn note_handshake(&mut self, round_trip: Duration, now: Instant) {
        self.times.round_trip = round_trip;
        // If the server has moved away, the queue has formed during this handshake, and only
        // because the distance was not known yet.
        if now < self.formed_at + round_trip * 2 && !self.has_many_late(now) {
            self.admit_waiters(usize::MAX, now);
        }
    }

    /// Ends a login, and admits as many further ones as its outcome allows. Two for one doubles the
    /// logins with each round, until they are late again.
    pub fn end_login(&mut self, login: Admission, outcome: LoginOutcome, now: Instant) {
        self.active_at = now;
        let is_quick = !self.times.is_late(now - login.at);
        self.logins.entry(login).and_modify(|pause| match outcome {
            LoginOutcome::Answered { .. } => *pause = QUIET,
            LoginOutcome::Abandoned if is_quick => *pause = self.times.limit(),
            _ => {}
        });
        self.is_latest_over |= login == self.latest
            && !matches!(outcome, LoginOutcome::TimedOut | LoginOutcome::Abandoned);
        let is_overdue = self.times.is_overdue(now - login.at);
        let more = match outcome {
            LoginOutcome::Answered { took, client_id } => {
                self.note_answer(login, took, client_id, now)
            }
            LoginOutcome::TimedOut if is_overdue => {
                self.note_overdue(login);
                self.latest_time = now - login.at;
                0
            }
            // A stalled server may have been restarted, which a probe shows at once. The other logins
            // are not replaced, or they could keep a server too busy to answer any before its proxy
            // gives up.
            LoginOutcome::Failed if is_overdue && self.may_have_met_overload(login, now) => {
                if self.count_failure() {
                    self.note_overdue(login);
                }
                usize::from(login == self.latest)
            }
            LoginOutcome::Refused | LoginOutcome::Failed | LoginOutcome::TimedOut => {
                // A spell from before an outage would let the first late login after it raise the
                // expected time, and admit as many logins as there have been retries.
                if self.count_failure() {
                    self.times.end_slow_spell();
                }
                // All requests should soon learn of a server that is down. But admissions that a
                // busy client has not fetched would all meet the restarted server.
                let keeps_up = is_quick && self.answers.len() < MANY_LOGINS;
                self.replace(login, if keeps_up { 2 } else { 1 })
            }
            LoginOutcome::Unused => self.replace(login, 1),
            // Each replacement could end in the same way, and add to the server's backlog for ever.
            LoginOutcome::Abandoned => 0,
        };
        self.admit_waiters(more, now);
    }

    /// Returns the requests that have to ask again.
    pub fn take_woken(&mut self) -> Vec<W> {
        std::mem::take(&mut self.woken)
    }

    /// How many requests wait, or have not fetched their answer.
    pub fn waiters(&self) -> usize {
        self.waiting.len() + self.answers.len()
    }

    /// When a login was last admitted.
    pub fn admitted_at(&self) -> Instant {
        self.latest.at
    }

    /// Stops counting a login, and returns `count`, the number of those that replace it.
    fn replace(&mut self, login: Admission, count: usize) -> usize {
        self.logins.remove(&login);
        count
    }

    /// Counts a login that was refused or broken off, and returns whether there is an outage.
    /// Occasional failures are none, and must not keep every slow spell from lasting.
    fn count_failure(&mut self) -> bool {
        self.failures_in_a_row += 1;
        self.failures_in_a_row >= MANY_LOGINS
    }

    /// Whether a proxy may have broken off this overdue login because its server is overloaded. That
    /// takes some time, in which no other login is answered quickly. Being in time is not enough for
    /// such an answer, because a raised time can hide an overload.
    fn may_have_met_overload(&self, login: Admission, now: Instant) -> bool {
        let has_quick_answer = login.after_answers < self.answered_logins
            && self.latest_time < self.times.limit().min(TOLERABLE_DELAY);
        now - login.at >= TOLERABLE_DELAY && !has_quick_answer
    }

    /// If no login has been answered since this one began, the server may be so far behind that no
    /// answer will correct the expected time.
    fn note_overdue(&mut self, login: Admission) {
        if login.after_id == self.latest_id {
            self.times.forget_slowness();
        }
    }

    fn probe_interval(&self) -> Duration {
        if self.flow.since(self.latest.flow).catches_up() {
            return PROBE_INTERVAL;
        }
        // The probes of a large fleet could overload a server, unless they slow down with it.
        (self.latest_time * 4).clamp(TOLERABLE_DELAY, PROBE_INTERVAL)
    }

    /// Returns how many further logins to admit.
    fn note_answer(
        &mut self,
        login: Admission,
        took: Duration,
        id: Option<u64>,
        now: Instant,
    ) -> usize {
        let logins_since = |earlier| {
            if Mutant::IgnoreOtherLogins.is_on() { Some(0) } else { logins_between(earlier, id) }
        };
        let (ahead, of_others) = (logins_since(login.after_id), logins_since(self.latest_id));
        (self.latest_id, self.latest_time) = (id, took);
        let own_ahead = self.answered_logins - login.after_answers;
        self.answered_logins += 1;
        self.failures_in_a_row = 0;
        let is_outlier = self.times.note_order(login.at, took);
        let flow = self.flow.since(login.flow);
        let has_quick_grant = self.grant_timer.was_quick_during(login.at, took);
        let answered = AnsweredLogin { took, ahead, is_outlier, has_quick_grant, flow };
        self.times.note_login(answered, now);
        let is_overloaded = self.is_overloaded_by_fleet(answered, own_ahead);
        let has_enough = is_overloaded || self.has_enough_connections(answered);
        let begins_spell = !self.times.has_slow_spell() && !has_enough;
        let more = if !self.times.is_late(took) {
            // A server works through its backlog in order. So an earlier login that is still
            // unfinished has met another problem, such as a lost packet.
            self.forget_logins(|other| *other <= login);
            2
        } else if has_enough {
            self.times.end_slow_spell();
            0
        } else if self.times.extend_slow_spell(answered, self.flow, now) {
            // The client needs as many logins at a time as requests arrive during one.
            let share = self.times.expected().div_duration_f64(took).min(1.0);
            MANY_LOGINS.max((flow.entered.saturating_sub(flow.served) as f64 * share) as usize)
        } else if self.times.is_needed(answered) {
            2
        } else {
            0
        };
        // With nested locks, no release may come until a waiter has logged in. So the next probe
        // follows at once, unless other clients keep the server busy with their logins.
        let is_probe_due = login == self.latest
            && self.times.is_undisturbed(AnsweredLogin { ahead: of_others, ..answered });
        // The client's own logins are no reason to fail a request that would log in within a step.
        let harmless = if took < TOLERABLE_DELAY { own_ahead } else { 0 };
        let ahead = ahead.map(|ahead| ahead.saturating_sub(harmless));
        let is_undisturbed = self.times.is_undisturbed(AnsweredLogin { ahead, ..answered });
        // If releases serve most of the arriving requests, the server may be at its limit. All of
        // them would become urgent in turn, and their logins would take its time from the locks.
        let is_no_overload = flow.is_starved() || flow.entered == 0 || has_quick_grant;
        let may_have_room = is_no_overload && !is_overloaded && (more > 0 || is_undisturbed);
        let has_room = may_have_room || !self.times.is_late(took);
        self.has_room_until = has_room.then(|| now + took + TOLERABLE_DELAY);
        // Only a further login can confirm a spell, and a burst may be over before the next probe.
        let tests_spell = begins_spell && flow.is_starved();
        more.max(usize::from(is_probe_due || tests_spell))
    }

    /// Whether the server is too slow for the connections that are already open, while other clients
    /// open more. Each of them is starved then, and together they would keep the overload going.
    fn is_overloaded_by_fleet(&self, login: AnsweredLogin, own_ahead: u64) -> bool {
        let flow = self.flow.since(self.flow_when_formed);
        login.ahead.is_some_and(|ahead| ahead > own_ahead + IDS_PER_LOGIN)
            && login.took >= TOLERABLE_DELAY
            && !login.has_quick_grant
            && flow.has_turnover()
            && flow.wastes_connections()
            && !Mutant::AdmitDuringOverload.is_on()
    }

    /// Whether further connections would only add waiters to a few locks. Each waiter makes the
    /// hand-overs of its lock cost more. That delays the logins too, and looks like a slow server.
    fn has_enough_connections(&self, AnsweredLogin { took, flow, .. }: AnsweredLogin) -> bool {
        let served_in_time = flow.served as f64 * CONTENDED_WAIT.div_duration_f64(took);
        let busy_rate = BUSY_RATE * took.div_duration_f64(BUSY_LOGIN).max(1.0);
        self.waiting.is_contended()
            && flow.entered as f64 >= busy_rate * took.as_secs_f64()
            && served_in_time >= self.waiting.len() as f64
            && flow.gave_up == 0
            && !Mutant::AdmitContenders.is_on()
    }

    fn has_many_late(&self, now: Instant) -> bool {
        let login = self.logins.keys().nth(MANY_LOGINS - 1);
        login.is_some_and(|login| self.times.is_late(now - login.at))
    }

    /// Stops counting the oldest logins, for as long as `is_outdated` is true.
    fn forget_logins(&mut self, is_outdated: impl Fn(&Admission) -> bool) {
        while self.logins.keys().next().is_some_and(&is_outdated) {
            self.logins.pop_first();
        }
    }

    fn admit(&mut self, rank: Rank, now: Instant) -> Admission {
        let (after_id, after_answers) = (self.latest_id, self.answered_logins);
        self.latest = Admission { at: now, rank, flow: self.flow, after_id, after_answers };
        self.is_latest_over = false;
        self.logins.insert(self.latest, COUNTS_FOR);
        self.latest
    }

    fn admit_waiters(&mut self, count: usize, now: Instant) {
        for _ in 0..count {
            let Some((rank, waiter)) = self.remove_next() else { return };
            let admission = self.admit(rank, now);
            self.answers.insert(rank, QueueAnswer::LogIn(admission));
            self.woken.push(waiter);
        }
    }

    fn is_youngest(&self, rank: Rank) -> bool {
        self.waiting.youngest().is_some_and(|(youngest, _)| youngest == rank)
    }

    fn remove_next(&mut self) -> Option<(Rank, W)> {
        let rank = self.waiting.choose_next(self.flow.since(self.flow_when_formed))?;
        Some((rank, self.remove(rank)?))
    }

    /// Removes a waiting request. If it kept the time of the probes, another one takes over.
    fn remove(&mut self, rank: Rank) -> Option<W> {
        let was_youngest = self.is_youngest(rank);
        let waiter = self.waiting.remove(rank);
        if was_youngest {
            self.woken.extend(self.waiting.youngest().map(|(_, next)| next.clone()));
        }
        waiter
    }
}

/// Redis numbers its connections in order, so two ids show how many logins of all its clients came
/// between them. After a restart, it numbers them from the beginning.
fn logins_between(earlier: Option<u64>, later: Option<u64>) -> Option<u64> {
    later?.checked_sub(earlier?).or(later)
}

#[cfg(test)]
mod tests;
