//! The part of a membership that belongs to one acquire: where its events go, and which of them it already has.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::reserved::Reserved;
use crate::base::error::Error;
use crate::base::loss::{Loss, LossReason};
use crate::protocol::wire::HolderInfo;
use crate::protocol::{Entry, HolderId, Mode, Mutant, Mutation, Names, Time, Tokens};
use crate::resp::Commands;

/// One attempt to acquire a lock. It is unique in the process, because attempts of different lock objects can share a
/// connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AttemptId {
    /// The number of its acquire.
    pub hold: u64,
    /// Its number within that.
    pub number: u32,
}

/// An event in the life of a request.
#[derive(Debug)]
pub enum RequestEvent {
    /// The lock is held.
    Granted {
        /// The id of the member that holds it.
        id: HolderId,
        /// The fencing token, if the acquire wanted one.
        token: Option<u64>,
    },
    /// This number of waiters comes first.
    Queued(usize),
    /// The waiter has left the line, or is the next of its client. It does not know yet whether others still come first.
    Unqueued,
    /// Whether the acquire has found a line of waiters off the lock channel.
    MetLine(bool),
    /// Other members do not answer. The request waits for them.
    Unanswered,
    /// The server refuses a command that would help against silent members. The text has the missing ACL rule and the
    /// server's error.
    Hindered(Arc<str>),
    /// A holder, or a waiter that came first, has left.
    Freed,
    /// The attempt has failed.
    Failed(Error),
    /// The lock was held, and is lost.
    Lost(Loss),
    /// The server has confirmed the leave. For a request that had given up, the end of the connection counts as well.
    Departed,
    /// The lock was released, but the connection ended before the server could confirm that it was held until then.
    Unconfirmed(Loss),
    /// A verification that was sent at this time has come back.
    Verified(Instant),
    /// A foreign member comes next. The next acquire of this lock object has to wait until this time.
    BackOff(Instant),
    /// The server has ended the connection of a silent member.
    Reaped(Option<HolderId>),
    /// The server makes no reservation before this time, because holders of an earlier master may come back.
    Deferred(Instant),
    /// The reservation was confirmed at this time, by the clock of the deadline.
    Renewed(Time),
    /// The server has refused to renew the reservation. The request goes on trying.
    Refused(Error),
    /// The connection does not carry the hold any more. Its reservation stays.
    Away(Loss, Entry),
    /// The holder has returned, as the member with this id.
    Back(HolderId),
    /// The request has ended without a hold, or after its release, and the server may still have its reservation.
    Orphaned(Entry),
}

/// Receives the events of requests. It is called while the connection's mutex is locked, and must not call back into
/// the connection.
pub(crate) trait RequestObserver: Send + Sync {
    /// Reports an event of the request with this attempt.
    fn notify(&self, attempt: AttemptId, event: RequestEvent);
    /// Reports the confirmed time of the connection, before an event that relies on it.
    fn confirm(&self, at: Time);
    /// What other clients can learn about the acquire, except the time. `None` if they learn nothing.
    fn holder_info(&self) -> Option<HolderInfo>;
    /// The time of day, in milliseconds since 1970.
    fn unix_ms(&self) -> u64;
    /// Reports the time that another member announces, to a request with this entry.
    fn meet(&self, entry: &Entry, announced: Duration);
    /// For how long a new master must not make this entry.
    fn pause(&self, entry: &Entry) -> Duration;
    /// Reports that somebody asks for an eviction. That alone proves no right to it.
    fn asked_to_evict(&self, _eviction: Eviction) {}
    /// Ends the hold of this attempt by an eviction. Returns `false` if it was over. Unlike the others, it is called
    /// without the mutex.
    fn evict(&self, _attempt: AttemptId) -> bool {
        false
    }
}

/// The holds of one lock on one connection that somebody wants to end.
pub(crate) struct Eviction {
    /// The id in the name of the connection.
    pub(crate) connection: u128,
    pub(crate) holds: Vec<(Arc<dyn RequestObserver>, AttemptId)>,
}

/// The part of a membership that belongs to one acquire.
pub(crate) struct Request {
    pub(super) observer: Arc<dyn RequestObserver>,
    attempt: AttemptId,
    since: Since,
    state: State,
    /// `None` without fencing.
    tokens: Option<Box<Tokens>>,
    /// `None` without the option `reconnect`.
    pub(super) reserved: Option<Box<Reserved>>,
    pub(super) period: Period,
}

/// What has become of the period of a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Period {
    /// The hold has none.
    Off,
    /// One of this length begins with the hold.
    Due(Duration),
    Sent,
    Stored,
    Refused,
}

/// The start of the present state.
struct Since {
    at: Instant,
    /// The same in milliseconds since 1970. It is set when another client asks for the first time, because most acquires
    /// are never asked.
    unix_ms: OnceCell<u64>,
}

impl Since {
    fn new(at: Instant) -> Self {
        Self { at, unix_ms: OnceCell::new() }
    }

    fn unix_ms(&self, now: Instant, unix_ms: impl FnOnce() -> u64) -> u64 {
        let ago =
            || now.saturating_duration_since(self.at).as_millis().try_into().unwrap_or(u64::MAX);
        *self.unix_ms.get_or_init(|| unix_ms().saturating_sub(ago()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It waits for the lock, or for its fencing token.
    Waiting(Fencing),
    /// The contender has granted the lock, but a reservation stands in the way.
    Withheld,
    /// It has held the lock on another connection, and waits for the server to confirm that it still does.
    Returning,
    /// It has the lock, with this token. The acquire does not know it yet.
    Granted(Option<u64>, Proof),
    /// The acquire knows that the lock is held.
    Held,
    /// It gave up before it held the lock, and is leaving.
    GivingUp,
    /// It held the lock, and is leaving.
    Releasing,
    /// The acquire knows that the request has ended.
    Ended,
}

/// The progress of drawing a fencing token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fencing {
    /// The request needs no token.
    Off,
    /// The token will be drawn after the grant.
    WithGrant,
    /// The token was drawn together with the join. It is valid only if the join finds no other member.
    WithJoin,
    /// The lock is granted. The acquire learns it when the token has arrived.
    Awaited,
}

/// Whether the server has confirmed after the grant that the member is still there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    None,
    Asked,
    Given,
}

impl Request {
    pub(super) fn new(
        observer: Arc<dyn RequestObserver>,
        attempt: AttemptId,
        now: Instant,
    ) -> Self {
        Self {
            observer,
            attempt,
            since: Since::new(now),
            state: State::Waiting(Fencing::Off),
            tokens: None,
            reserved: None,
            period: Period::Off,
        }
    }

    /// What other clients can learn about the acquire.
    pub(super) fn holder_info(&self, now: Instant) -> HolderInfo {
        let holder_info = self.observer.holder_info();
        holder_info.map_or_else(HolderInfo::default, |holder_info| HolderInfo {
            since_ms: Some(self.since.unix_ms(now, || self.observer.unix_ms())),
            ..holder_info
        })
    }

    /// Makes an exclusive grant draw a fencing token.
    pub(super) fn fence(&mut self, wants: Mode, tokens: Tokens) {
        if wants == Mode::Exclusive {
            self.tokens = Some(Box::new(tokens));
            self.state = State::Waiting(Fencing::WithGrant);
        }
    }

    pub(super) fn attempt(&self) -> AttemptId {
        self.attempt
    }

    pub(super) fn observed_by(&self) -> (Arc<dyn RequestObserver>, AttemptId) {
        (self.observer.clone(), self.attempt)
    }

    pub(super) fn notify(&self, event: RequestEvent) {
        self.observer.notify(self.attempt, event);
    }

    fn notify_with_entry(&self, event: impl FnOnce(Entry) -> RequestEvent) {
        if let Some(reserved) = &self.reserved {
            self.notify(event(reserved.entry.clone()));
        }
    }

    /// Notes that the member joins. A token that is drawn together with the join costs no round trip.
    pub(super) fn joins(&mut self, commands: &mut Commands, names: &Names) {
        if self.state == State::Waiting(Fencing::WithGrant) {
            self.state = State::Waiting(Fencing::WithJoin);
            self.draw_token(commands, names);
        }
    }

    /// Grants the lock. The acquire learns it when the token has arrived.
    pub(super) fn grant(&mut self, commands: &mut Commands, names: &Names, now: Instant) {
        self.begin_hold(now);
        self.state = match self.state {
            State::Waiting(Fencing::WithGrant) | State::Withheld if self.tokens.is_some() => {
                self.draw_token(commands, names);
                State::Waiting(Fencing::Awaited)
            }
            State::Waiting(Fencing::WithJoin | Fencing::Awaited) => {
                State::Waiting(Fencing::Awaited)
            }
            _ => State::Granted(None, Proof::None),
        };
    }

    /// Grants the lock by the membership of another reader. Readers have no token.
    pub(super) fn grant_beside(&mut self, now: Instant) {
        self.begin_hold(now);
        self.state = State::Granted(None, Proof::None);
    }

    fn begin_hold(&mut self, now: Instant) {
        self.since = Since::new(now);
        self.reserved.iter_mut().for_each(|reserved| reserved.reservation.granted());
    }

    fn draw_token(&self, commands: &mut Commands, names: &Names) {
        self.tokens.iter().for_each(|tokens| commands.draw_token(names, **tokens));
    }

    /// Whether the contender has not granted the lock to it yet, or its token is on its way.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting(_))
    }

    /// Takes back a grant until [`grant`](Self::grant) is called again. Its token is dropped: the holder that it waits for
    /// may have a higher one.
    pub(super) fn withhold(&mut self, mutation: Mutation) {
        match self.state {
            State::Granted(Some(_), _) | State::Waiting(Fencing::Awaited)
                if mutation.is(Mutant::KeepEarlyToken) => {}
            State::Granted(..) | State::Waiting(Fencing::Awaited) => {
                self.state = State::Withheld;
                self.notify(RequestEvent::Queued(0));
            }
            _ => {}
        }
    }

    /// Drops the token of a grant that is not reported yet, until [`grant`](Self::grant) draws another one.
    pub(super) fn drop_token(&mut self) {
        if let State::Granted(Some(_), _) | State::Waiting(Fencing::Awaited) = self.state {
            self.state = State::Withheld;
        }
    }

    pub(super) fn is_withheld(&self) -> bool {
        self.state == State::Withheld
    }

    /// Makes it the request of a holder that has got the lock at this time.
    pub(super) fn returns(&mut self, since: Instant) {
        (self.since, self.state) = (Since::new(since), State::Returning);
    }

    pub(super) fn is_returning(&self) -> bool {
        self.state == State::Returning
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state == State::Ended
    }

    /// Whether it has the reservation that it needs, if any.
    pub(super) fn is_covered(&self) -> bool {
        self.reserved.as_ref().is_none_or(|reserved| reserved.reservation.is_kept())
    }

    /// Whether the server may have a reservation of it.
    pub(super) fn has_entry(&self) -> bool {
        self.reserved.as_ref().is_some_and(|reserved| reserved.reservation.may_exist())
    }

    pub(super) fn reservation_timer(&self) -> Option<Instant> {
        self.reserved.as_ref()?.timer
    }

    /// Reports that the server has confirmed a claim from the time `at`, which is also `sent`. `id` is that of the member.
    pub(super) fn renewed(&mut self, id: HolderId, at: Time, sent: Instant) {
        if !matches!(self.state, State::Returning | State::Held) {
            return;
        }
        self.notify(RequestEvent::Renewed(at));
        if std::mem::replace(&mut self.state, State::Held) == State::Returning {
            self.notify(RequestEvent::Back(id));
        }
        self.notify(RequestEvent::Verified(sent));
        let Some(reserved) = &mut self.reserved else { return };
        if reserved.verifying.take().is_some_and(|asked| asked > at) {
            reserved.reservation.hurry();
        }
    }

    /// Verifies a hold by a renewal of its reservation.
    pub(super) fn verify(&mut self, now: Time) {
        if let Some(reserved) = &mut self.reserved {
            reserved.verifying = Some(now);
            reserved.reservation.hurry();
        }
    }

    /// Has another connection repeat a removal that the server has refused, for example because it is moving the key. A
    /// request that still waits may need the id again.
    pub(super) fn stays_reserved(&self, id: HolderId) {
        let is_own = self.reserved.as_ref().is_some_and(|reserved| reserved.entry.id == id);
        if is_own && matches!(self.state, State::Releasing | State::GivingUp) {
            self.notify_with_entry(RequestEvent::Orphaned);
        }
    }

    /// Removes its reservation.
    pub(super) fn unreserve(&mut self, commands: &mut Commands, names: &Names) {
        if let Some(reserved) = &mut self.reserved
            && reserved.reservation.remove().is_some()
        {
            commands.unreserve(names, &reserved.entry);
        }
    }

    /// Takes a token. If it was drawn with a join that found other members, it is dropped: one of them may hold with a
    /// higher token before this request does.
    pub(super) fn take_token(&mut self, token: u64) {
        match self.state {
            State::Waiting(Fencing::Awaited) => {
                self.state = State::Granted(Some(token), Proof::None);
            }
            State::Waiting(Fencing::WithJoin) => self.state = State::Waiting(Fencing::WithGrant),
            _ => {}
        }
    }

    /// Whether it needs the token that is being drawn.
    pub(super) fn awaits_token(&self) -> bool {
        matches!(self.state, State::Waiting(Fencing::WithJoin | Fencing::Awaited))
    }

    /// Whether the acquire has to learn of the grant.
    pub(super) fn is_granted(&self) -> bool {
        matches!(self.state, State::Granted(_, Proof::None | Proof::Given))
    }

    /// Reports the grant to the acquire, unless it is based on old answers. Then it returns `true`: the server has to be
    /// asked for a sign of life. Called when all received data is read and the connection seems to be open.
    ///
    /// Without a recent confirmation, a process that stood still could take the lock on data from before it was reaped.
    #[must_use]
    pub(super) fn report_grant(&mut self, id: HolderId, is_fresh: bool) -> bool {
        let State::Granted(token, proof) = self.state else {
            return false;
        };
        let has_to_ask = proof == Proof::None && !is_fresh;
        match proof {
            _ if has_to_ask => self.state = State::Granted(token, Proof::Asked),
            Proof::Asked => {}
            // If this answer was slow too, the connection is slow, and a fresher answer is not possible.
            Proof::None | Proof::Given => {
                self.state = State::Held;
                self.notify(RequestEvent::Granted { id, token });
            }
        }
        has_to_ask
    }

    /// Whether it has a grant for which the server was asked and has answered.
    pub(super) fn is_proven(&self) -> bool {
        matches!(self.state, State::Granted(_, Proof::Given))
    }

    /// Notes that the server has confirmed the member.
    pub(super) fn prove(&mut self) {
        if let State::Granted(token, Proof::Asked) = self.state {
            self.state = State::Granted(token, Proof::Given);
        }
    }

    /// Reports the confirmed time. `at` is that of the connection.
    pub(super) fn confirm(&self, at: Time) {
        match (&self.reserved, self.state) {
            (None, State::Granted(..) | State::Held) => self.observer.confirm(at),
            // Only the reservation confirms such a hold.
            (Some(reserved), State::Granted(..)) => {
                let confirmed = reserved.reservation.confirmed();
                confirmed.into_iter().for_each(|at| self.notify(RequestEvent::Renewed(at)));
            }
            _ => {}
        }
    }

    /// Whether the acquire knows that the lock is held.
    pub(super) fn is_held(&self) -> bool {
        self.state == State::Held
    }

    /// Notes that the member is leaving.
    pub(super) fn leave(&mut self) {
        self.state = match self.state {
            State::Held => State::Releasing,
            State::Ended => State::Ended,
            _ => State::GivingUp,
        };
    }

    /// Notes that the member has left.
    pub(super) fn depart(&mut self) {
        self.state = State::Ended;
        self.notify(RequestEvent::Departed);
    }

    /// Ends the request before the member has left. `error` is the reason. A hold with a reservation goes on.
    pub(super) fn abort(&mut self, reason: LossReason, error: &Error) {
        match self.state {
            State::Held | State::Returning if self.reserved.is_some() => {
                self.state = State::Ended;
                self.notify_with_entry(|entry| RequestEvent::Away(Loss::of(reason, error), entry));
            }
            State::Releasing if self.has_entry() => {
                self.state = State::Ended;
                self.notify_with_entry(RequestEvent::Orphaned);
            }
            _ if self.has_entry() && !self.has_ended() => {
                self.notify_with_entry(RequestEvent::Orphaned)
            }
            _ => {}
        }
        self.lose(reason, error);
    }

    /// Ends the request for good. Its reservation stays until it expires.
    pub(super) fn lose(&mut self, reason: LossReason, error: &Error) {
        self.reserved.iter_mut().for_each(|reserved| reserved.reservation.abandon());
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Waiting(_) | State::Withheld | State::Granted(..) => {
                self.notify(RequestEvent::Failed(error.clone()));
            }
            State::Held | State::Returning => {
                self.notify(RequestEvent::Lost(Loss::of(reason, error)))
            }
            State::Releasing => self.notify(RequestEvent::Unconfirmed(Loss::of(reason, error))),
            State::GivingUp => self.notify(RequestEvent::Departed),
            State::Ended => {}
        }
    }
}

#[test]
fn a_state_begins_at_one_time_for_all_who_ask() {
    let start = Instant::now();
    let (since, later) = (Since::new(start), start + Duration::from_millis(5));
    assert_eq!(since.unix_ms(later, || 1_005), 1_000);
    assert_eq!(since.unix_ms(later, || 2_000), 1_000);
}
