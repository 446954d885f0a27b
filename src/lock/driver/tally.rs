//! What a lock object adds to the counters of its client: one outcome for each call of the program.
//! The parts of a composite only tell its tally that they have waited, or are away. Otherwise one
//! call would count several times.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::outage::Unanswered;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::stats::Counters;

/// What one lock object adds to its client's statistics. A semaphore or a set has one tally, which
/// its inner locks share, so that one acquire of the program counts once.
///
/// A binding can let several threads take turns at one lock object. A thread that waits for its
/// turn has not called the library yet, and may never do so. So the binding reports it here, as a
/// "caller".
pub(crate) struct Tally {
    counters: Arc<Counters>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// How many threads of a binding wait for their turn at this lock object.
    callers: u64,
    is_closed: bool,
    /// How long the thread that makes the next acquire has waited, inside its binding, for its turn
    /// at this lock object.
    turn: Option<Duration>,
    /// The program's own deadline for the next acquire.
    deadline: Option<Instant>,
    acquire: Option<TalliedAcquire>,
    unanswered: Option<Unanswered>,
    is_held: bool,
    /// How many of the object's single locks are away.
    away: usize,
}

struct TalliedAcquire {
    begun: Instant,
    /// How long the caller had waited for its turn at the lock object, before `begun`. `None` if it
    /// had its turn at once.
    turn: Option<Duration>,
    has_waited_at_server: bool,
    is_hand_over: bool,
    deadline: Option<Instant>,
    is_overdue: bool,
    is_stalled: bool,
}

impl Tally {
    pub(super) fn new(counters: Arc<Counters>) -> Self {
        Self { counters, state: Mutex::default() }
    }

    pub(super) fn begins(&self) {
        let mut state = lock(&self.state);
        let turn = state.turn.take();
        let begun = Instant::now();
        state.unanswered = Some(Unanswered::after(state.unanswered.take(), begun));
        state.acquire = Some(TalliedAcquire {
            begun,
            turn,
            has_waited_at_server: false,
            is_hand_over: turn.is_some(),
            deadline: state.deadline.take(),
            is_overdue: false,
            is_stalled: false,
        });
        self.counters.begins();
    }

    /// Notes that a single lock has waited for others. `is_hand_over` is `None` if that lock was
    /// not granted.
    pub(super) fn note_wait(&self, is_hand_over: Option<bool>) {
        if let Some(acquire) = &mut lock(&self.state).acquire {
            acquire.has_waited_at_server = true;
            acquire.is_hand_over = is_hand_over.unwrap_or(acquire.is_hand_over);
        }
    }

    /// How long the present acquire has lasted, if it has had to wait for others at the server. A
    /// thread's wait for its turn inside a binding does not count, because it shows nothing about
    /// the server, not even that the login has ever worked.
    pub(super) fn waited_at_server(&self) -> Option<Duration> {
        let state = lock(&self.state);
        let acquire = state.acquire.as_ref()?;
        acquire.has_waited_at_server.then(|| acquire.begun.elapsed())
    }

    /// Makes a cancel of the present acquire count as a timeout, for a binding that enforces the
    /// timeout by cancelling.
    pub(crate) fn note_overdue(&self) {
        if let Some(acquire) = &mut lock(&self.state).acquire {
            acquire.is_overdue = true;
        }
    }

    /// Makes a passing failure of the next acquire count as a timeout, if it comes after the
    /// program's own deadline.
    pub(crate) fn note_deadline(&self, deadline: Instant) {
        lock(&self.state).deadline = Some(deadline);
    }

    /// Notes that a single lock of the object has to wait for the server.
    pub(super) fn note_stall(&self, error: &Error) {
        let mut state = lock(&self.state);
        let Some(acquire) = &mut state.acquire else { return };
        self.set_stalled(acquire, true);
        let begin = || Unanswered::after(None, Instant::now());
        state.unanswered.get_or_insert_with(begin).error = Some(error.clone());
    }

    /// Notes that the server has answered a single lock of the object, which ends an outage.
    pub(super) fn note_answer(&self) {
        let mut state = lock(&self.state);
        state.unanswered = None;
        if let Some(acquire) = &mut state.acquire {
            self.set_stalled(acquire, false);
        }
    }

    fn set_stalled(&self, acquire: &mut TalliedAcquire, is_stalled: bool) {
        if std::mem::replace(&mut acquire.is_stalled, is_stalled) != is_stalled {
            self.counters.stalls(is_stalled);
        }
    }

    /// The error that keeps the object's acquires from using the server at present, if there is
    /// one, and since when they have had no answer.
    pub(crate) fn outage(&self) -> Option<(Error, Instant)> {
        lock(&self.state).unanswered.as_ref()?.outage(Instant::now())
    }

    pub(super) fn ends(&self, outcome: &Result<()>) {
        let status = outcome.as_ref().map_or_else(Error::status, |()| Status::Ok);
        let mut state = lock(&self.state);
        let Some(mut acquire) = state.acquire.take() else { return };
        self.set_stalled(&mut acquire, false);
        if matches!(status, Status::Ok | Status::Locked | Status::Timeout) {
            state.unanswered = None;
        } else if let Some(unanswered) = &mut state.unanswered {
            unanswered.ended = Some(Instant::now());
            if status != Status::Cancelled {
                unanswered.error = outcome.clone().err();
            }
        }
        let is_late = acquire.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let is_timeout = acquire.is_overdue && status == Status::Cancelled
            || is_late && outcome.as_ref().is_err_and(Error::is_retryable);
        let has_waited = acquire.turn.is_some() || acquire.has_waited_at_server;
        let waited = has_waited.then(|| acquire.turn.unwrap_or_default() + acquire.begun.elapsed());
        self.count(if is_timeout { Status::Timeout } else { status }, waited, acquire.is_hand_over);
        if status == Status::Ok {
            state.is_held = true;
            self.counters.holds();
        }
    }

    pub(super) fn holds_no_more(&self) {
        if std::mem::take(&mut lock(&self.state).is_held) {
            self.counters.holds_no_more();
        }
    }

    pub(super) fn lost(&self) {
        self.counters.lost();
    }

    /// Notes that a single lock of the object has lost its connection, and tries to return.
    pub(super) fn note_away(&self) {
        lock(&self.state).away += 1;
    }

    /// Notes that a lock that was away has returned, or is no longer held. A composite counts one
    /// return, when its last part is back.
    pub(super) fn end_away(&self, has_returned: bool) {
        let mut state = lock(&self.state);
        state.away -= 1;
        if has_returned && state.away == 0 && state.is_held {
            self.counters.returned();
        }
    }

    /// Counts a thread that begins to wait, inside a binding, for its turn at this lock object.
    pub(crate) fn caller_comes(&self) {
        let mut state = lock(&self.state);
        if !state.is_closed {
            state.callers += 1;
            self.counters.begins();
        }
    }

    /// A language binding can let its threads wait for each other to use one lock object. Notes
    /// that such a thread has finished waiting, and starts its acquire next. The statistics count
    /// both as one acquire, and add their times.
    pub(crate) fn caller_has_turn(&self, waited: Option<Duration>) {
        let mut state = lock(&self.state);
        if state.callers > 0 {
            state.callers -= 1;
            state.turn = waited;
            self.counters.begins_later();
        }
    }

    /// Counts a call that gave up before its acquire began. In a language binding, threads queue
    /// for the use of one lock object, and this thread has stopped waiting there.
    pub(crate) fn caller_ends(&self, status: Status, waited: Option<Duration>) {
        let mut state = lock(&self.state);
        if state.callers > 0 {
            state.callers -= 1;
            self.count(status, waited, waited.is_some());
        }
    }

    /// Counts all of a binding's threads that still wait for their turn as cancelled: after the
    /// close, the binding cannot report how their waits end.
    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        state.is_closed = true;
        for _ in 0..std::mem::take(&mut state.callers) {
            self.count(Status::Cancelled, None, false);
        }
    }

    fn count(&self, status: Status, waited: Option<Duration>, is_hand_over: bool) {
        // `Locked` means that the acquire gave up at once, so it does not count as a wait.
        let waited = if status == Status::Locked { None } else { waited };
        self.counters.ends(status, waited);
        if status == Status::Ok && is_hand_over {
            self.counters.handed_over();
        }
    }
}
