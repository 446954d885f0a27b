//! Decides who may open a connection to one server. It has no I/O, and reads no clock.
//!
//! A login costs the server and the client many times as much as a lock. Once they fall behind, no
//! request finds an idle connection, and each new login puts them further behind. So while many
//! logins are late, requests wait for a connection that another one gives back, or for their turn to
//! log in. Logins that take long only because the server is far away hold nobody up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::login_times::{LoginTimes, MANY_LOGINS, TOLERABLE_DELAY};
use super::session::Stopped;
use crate::base::error::{Error, Status};
use crate::protocol::Mutant;

/// While requests queue, one of them logs in at least this often, which is called a *probe*. The
/// network may have lost the late logins, or another server may have become the master. If a quarter
/// of the requests get no connection from a release, or if one has given up, the interval is
/// [`TOLERABLE_DELAY`].
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// For how long a late login counts, from its beginning. This outlasts the default time limit of a
/// login, or the queue would dissolve in front of a server that is many seconds behind.
const COUNTS_FOR: Duration = Duration::from_secs(10);
/// The time in which the client wants to serve the requests that wait already.
const HORIZON: Duration = Duration::from_secs(2);

/// A late login that is still tolerable admits one more for so many requests that the client's
/// connections have failed to serve. A login with TLS costs about as much as this many locks.
const REQUESTS_PER_LOGIN: usize = 8;

/// Identifies a request. The lowest rank is served first.
pub type Rank = (u64, u64);

/// The permission to open one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Admission {
    at: Instant,
    rank: Rank,
    flow: Flow,
    /// Whether the login begins alone, at a server that is known to answer. Its time then shows how
    /// slow the server is without this client's other logins.
    is_sample: bool,
}

/// How many requests have entered the queue so far, and how many of them were given a connection
/// that had just served another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    entered: usize,
    served: usize,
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

/// What has become of an [`Admission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginOutcome {
    /// The server has accepted the login after this time, or has rejected it for good.
    Answered(Duration),
    /// No connection was established, so the server has had no work.
    Refused,
    /// The connection has broken, has timed out, or was turned away for the moment.
    Failed,
    /// The request has given up and closed the connection. The server may still work on the login.
    Abandoned,
    /// The request has opened no connection.
    Unused,
}

impl LoginOutcome {
    /// The outcome of a login whose connection has ended with this error, after this time.
    pub fn of_end(error: &Error, was_abandoned: bool, took: Duration) -> Self {
        match error.status() {
            _ if was_abandoned => Self::Abandoned,
            Status::Refused | Status::Unreachable => Self::Refused,
            _ if error.is_retryable() => Self::Failed,
            _ => Self::Answered(took),
        }
    }
}

/// Why a connection is free for another request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastUse {
    /// The server has answered its request.
    Served,
    /// Its request has given up before that. Such connections can circulate at any rate without
    /// serving anybody, so they do not show that the client has enough.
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
    /// The logins that are unfinished or were late, since the latest one that succeeded in time.
    logins: BTreeSet<Admission>,
    latest: Admission,
    /// Whether the server has answered a login since the `latest` admission.
    has_answered: bool,
    /// When a login last admitted two more, unless a later one has not.
    grew_at: Option<Instant>,
    /// When a request last gave up while it waited.
    gave_up_at: Option<Instant>,
    waiting: BTreeMap<Rank, W>,
    /// When the queue last ceased to be empty.
    formed_at: Instant,
    flow: Flow,
    /// The answers for requests that were woken, and have not asked again yet.
    answers: BTreeMap<Rank, QueueAnswer<C>>,
    woken: Vec<W>,
}

impl<W: Clone, C> LoginQueue<W, C> {
    /// Makes the queue for a server of which nothing is known yet.
    pub fn new(now: Instant) -> Self {
        Self {
            times: LoginTimes::default(),
            logins: BTreeSet::new(),
            latest: Admission {
                at: now,
                rank: Rank::default(),
                flow: Flow::default(),
                is_sample: false,
            },
            has_answered: false,
            grew_at: None,
            gave_up_at: None,
            waiting: BTreeMap::new(),
            formed_at: now,
            flow: Flow::default(),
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
    pub fn ask(&mut self, rank: Rank, waiter: &W, now: Instant) -> QueueAnswer<C> {
        self.forget_logins(|login| login.at + COUNTS_FOR <= now);
        if let Some(answer) = self.answers.remove(&rank) {
            return answer;
        }
        if self.waiting.is_empty() {
            if !self.has_many_late(now) || Mutant::NeverQueueLogins.is_on() {
                self.times.rises = 0;
                return QueueAnswer::LogIn(self.admit(rank, now));
            }
            self.formed_at = now;
        }
        if self.waiting.insert(rank, waiter.clone()).is_none() {
            self.flow.entered += 1;
        }
        let Flow { entered, served } = self.flow_since(self.latest, now);
        let copes = served * 4 > entered * 3 && !self.has_lost_request_since(self.latest);
        let interval = if copes { PROBE_INTERVAL } else { TOLERABLE_DELAY };
        if self.latest.at + interval <= now {
            self.admit_waiters(1, now);
        }
        // The request that is served last keeps the time of the probes for all, so that the queue
        // needs no timer of its own.
        let next_look = self.is_last(rank).then_some(now + TOLERABLE_DELAY);
        self.answers.remove(&rank).unwrap_or(QueueAnswer::Wait(next_look))
    }

    /// Admits a request that would otherwise have to give up, if the server keeps up with the
    /// logins. The queue is then long only because of a burst, and the request can still succeed.
    pub fn admit_urgent(&mut self, rank: Rank, now: Instant) {
        if self.grew_at.is_some_and(|at| now < at + TOLERABLE_DELAY) && self.remove(rank) {
            let admission = self.admit(rank, now);
            self.answers.insert(rank, QueueAnswer::LogIn(admission));
        }
    }

    /// Removes a request. Returns a connection that it was given and has not fetched.
    pub fn leave(&mut self, rank: Rank, now: Instant) -> Option<C> {
        if self.remove(rank) {
            self.gave_up_at = Some(now);
        }
        match self.answers.remove(&rank)? {
            QueueAnswer::Reuse(connection) => return Some(connection),
            QueueAnswer::LogIn(admission) => self.end_login(admission, LoginOutcome::Unused, now),
            QueueAnswer::Wait(_) => {}
        }
        None
    }

    /// Gives an unused connection to the first request in the queue. Returns it if nobody waits.
    pub fn offer(&mut self, connection: C, last_use: LastUse) -> Option<C> {
        let Some((rank, waiter)) = self.waiting.pop_first() else { return Some(connection) };
        self.flow.served += usize::from(last_use == LastUse::Served);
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
        let is_quick = !self.times.is_late(now - login.at);
        let more = match outcome {
            LoginOutcome::Answered(took) => self.note_answer(login, took, now),
            // All requests should soon learn of a server that is down.
            LoginOutcome::Refused | LoginOutcome::Failed if is_quick => self.replace(login, 2),
            LoginOutcome::Refused | LoginOutcome::Unused => self.replace(login, 1),
            // Each replacement could end in the same way, and add to the server's backlog for ever.
            LoginOutcome::Failed | LoginOutcome::Abandoned => 0,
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

    /// Returns how many further logins to admit.
    fn note_answer(&mut self, login: Admission, took: Duration, now: Instant) -> usize {
        self.has_answered = true;
        self.times.note_login(took);
        let Flow { entered, served } = self.flow_since(login, now);
        let is_too_careful = self.has_lost_request_since(login) && self.times.is_tolerable(took);
        if served * 2 > entered && !is_too_careful {
            // The client copes with the connections that it has, so it does not risk a higher time.
            self.times.forget_samples();
        } else if login.is_sample && self.times.is_late(took) {
            self.times.note_late_sample(took);
        }
        self.grew_at = None;
        if !self.times.is_late(took) {
            // A server works through its backlog in order. So an earlier login that is still
            // unfinished has met another problem, such as a lost packet.
            self.forget_logins(|other| *other <= login);
        } else if !self.times.is_tolerable(took) {
            return 0;
        } else if served > 0 {
            // Releases serve the queue too, and each login takes the server's time from them.
            let Flow { entered, served } = self.flow_since(self.latest, now);
            return entered.saturating_sub(served) / REQUESTS_PER_LOGIN;
        }
        self.grew_at = Some(now);
        2
    }

    /// What has happened since this admission. The waiting requests count as if they entered
    /// over the [`HORIZON`], because they have to be served even if no further one comes.
    fn flow_since(&self, since: Admission, now: Instant) -> Flow {
        let backlog = self.waiting.len() as f64 * (now - since.at).div_duration_f64(HORIZON);
        let entered = (self.flow.entered - since.flow.entered).max(backlog as usize);
        Flow { entered, served: self.flow.served - since.flow.served }
    }

    fn has_lost_request_since(&self, since: Admission) -> bool {
        self.gave_up_at.is_some_and(|at| at > since.at)
    }

    fn has_many_late(&self, now: Instant) -> bool {
        let login = self.logins.iter().nth(MANY_LOGINS - 1);
        login.is_some_and(|login| self.times.is_late(now - login.at))
    }

    /// Stops counting the oldest logins, for as long as `is_outdated` is true.
    fn forget_logins(&mut self, is_outdated: impl Fn(&Admission) -> bool) {
        while self.logins.first().is_some_and(&is_outdated) {
            self.logins.pop_first();
        }
    }

    fn admit(&mut self, rank: Rank, now: Instant) -> Admission {
        let is_sample = self.latest.at + TOLERABLE_DELAY <= now && self.has_answered;
        self.latest = Admission { at: now, rank, flow: self.flow, is_sample };
        self.has_answered = false;
        self.logins.insert(self.latest);
        self.latest
    }

    fn admit_waiters(&mut self, count: usize, now: Instant) {
        for _ in 0..count {
            let Some((rank, waiter)) = self.waiting.pop_first() else { return };
            let admission = self.admit(rank, now);
            self.answers.insert(rank, QueueAnswer::LogIn(admission));
            self.woken.push(waiter);
        }
    }

    fn is_last(&self, rank: Rank) -> bool {
        self.waiting.last_key_value().is_some_and(|(last, _)| *last == rank)
    }

    /// Returns whether the request was waiting. If it kept the time of the probes, another one takes
    /// over.
    fn remove(&mut self, rank: Rank) -> bool {
        let was_last = self.is_last(rank);
        let was_waiting = self.waiting.remove(&rank).is_some();
        if was_last {
            self.woken.extend(self.waiting.values().next_back().cloned());
        }
        was_waiting
    }
}

#[cfg(test)]
mod tests;
