//! Access to the inside of the library for the simulator (`tests/sim`). The simulator runs the production
//! code, from the retries of an acquire down to the bytes, with its own transports and clocks. This is not a
//! part of the public API.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

pub use crate::acquire::{ExpectedLine, Next, RetryPolicy, worth_another};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::base::mutex::lock;
use crate::base::options::ClientOptions;
pub use crate::memory::call::{ScriptHost, run_call};
pub use crate::memory::{Master, MemoryConnection, Reservations};
use crate::protocol::wire::HolderInfo;
use crate::protocol::{Contender, Entry, Names, Phase, SharedConnectionId, Stop, Terms, Tokens};
use crate::session::{self, Ask, AttemptId, Membership, RequestObserver};
pub use crate::session::{Comeback, RequestEvent, Stopped, Usage};
use crate::topology::Target;
pub use crate::transport::Transport;

/// Keeps the events of all attempts until the simulator takes them.
#[derive(Default)]
struct Recorder(Mutex<Vec<(u64, RequestEvent)>>);

impl RequestObserver for Recorder {
    fn notify(&self, AttemptId(attempt): AttemptId, event: RequestEvent) {
        lock(&self.0).push((attempt, event));
    }

    fn confirm(&self, _at: Duration) {}

    fn holder_info(&self) -> Option<HolderInfo> {
        None
    }
}

/// The session of one connection, and the attempts on it by number.
pub struct Session<P> {
    inner: session::Session<P>,
    recorder: Arc<Recorder>,
    /// The names of the lock of each attempt.
    names: HashMap<u64, Arc<Names>>,
    next_entry: Option<(Entry, Option<Comeback>)>,
}

impl<P: Transport> Session<P> {
    /// Makes the session of a new connection, which has two transports with RESP2. `answer_timeout` is the limit for
    /// each answer of the server.
    ///
    /// # Errors
    /// Fails if the URL is not valid, or leads to more than one server.
    pub fn new(
        pipes: (P, Option<P>),
        url: &str,
        answer_timeout: Duration,
        now: Instant,
    ) -> Result<Self> {
        let server = Target::parse(url, &ClientOptions::new())?.single();
        let server = server.ok_or_else(|| Error::new(Status::Invalid, "more than one server"))?;
        let inner = session::Session::new(pipes, &Arc::new(server), answer_timeout, now);
        Ok(Self { inner, recorder: Arc::default(), names: HashMap::new(), next_entry: None })
    }

    /// Turns this into a shared connection.
    #[must_use]
    pub fn shared(self, id: SharedConnectionId, now: Instant) -> Self {
        Self { inner: self.inner.shared(id, now), ..self }
    }

    /// Sets the phase of the health checks, in 1/65,536 of their interval.
    #[must_use]
    pub fn checked_at(self, phase: u16) -> Self {
        Self { inner: self.inner.checked_at(phase), ..self }
    }

    /// Gives the next attempt a reservation. With `comeback` it is that of a holder that returns.
    pub fn reserve_next(&mut self, entry: Entry, comeback: Option<Comeback>) {
        self.next_entry = Some((entry, comeback));
    }

    /// Sets the clock of the deadlines, which all sessions of a machine share.
    pub fn note_uptime(&mut self, now: Instant, uptime: Duration) {
        self.inner.note_uptime(now, uptime);
    }

    /// Ends a hold that is lost, or a return that is not wanted any more.
    pub fn desert(&mut self, attempt: u64, now: Instant) {
        if let Some(names) = self.names.get(&attempt) {
            self.inner.desert(names, AttemptId(attempt), now);
        }
    }

    /// Closes the sockets of a connection that has ended.
    pub fn stop_lingering(&mut self) {
        self.inner.stop_lingering();
    }

    /// Ends the connection, as the client does when the sentinels do not vouch for its server.
    pub fn distrust(&mut self) {
        self.inner.abort(LossReason::Demoted, &Error::new(Status::Disconnected, "another master"));
    }

    /// Adds an attempt, which joins the lock channel. Returns after how much silence the system may close the
    /// connection.
    ///
    /// # Errors
    /// Fails if the connection has ended.
    pub fn add(
        &mut self,
        contender: Contender,
        terms: Terms,
        names: Arc<Names>,
        fencing: bool,
        attempt: u64,
        now: Instant,
    ) -> Result<Duration> {
        self.names.insert(attempt, names.clone());
        let (attempt, observer) = (AttemptId(attempt), self.recorder.clone());
        let membership = Membership::new(contender, terms, names, observer, attempt, now);
        let limit = membership.silence_limit();
        let membership = if fencing { membership.fenced(Tokens::Counted) } else { membership };
        let membership = Box::new(match self.next_entry.take() {
            Some((entry, comeback)) => membership.reserving(entry, comeback),
            None => membership,
        });
        self.inner.add(membership, now, || now).map(|()| limit)
    }

    /// Does what the keep-alive thread does when the socket or a timer wakes it.
    pub fn process(&mut self, now: Instant) {
        self.inner.process(now, || now);
        drop(self.inner.take_ended());
    }

    /// Makes an attempt leave the lock channel.
    pub fn stop(&mut self, attempt: u64, stop: Stop, now: Instant) -> Stopped {
        let Some(names) = self.names.get(&attempt) else {
            return Stopped::Ended;
        };
        match stop {
            Stop::Release => self.inner.release(names, AttemptId(attempt), Ask::Never, || now),
            _ => self.inner.stop(names, AttemptId(attempt), stop, || now),
        }
    }

    /// Closes a connection that no lock uses.
    pub fn close(&mut self) {
        self.inner.close();
    }

    /// Returns the events since the last call, each with the number of its attempt.
    pub fn take_events(&mut self) -> Vec<(u64, RequestEvent)> {
        std::mem::take(&mut lock(&self.recorder.0))
    }

    /// Returns the confirmed time, counted from the start of the session. `is_held` is true until the session timeout
    /// after it.
    pub fn confirmed_at(&self) -> Option<Duration> {
        self.inner.confirmed_at()
    }

    /// Returns when the next timer is due.
    pub fn next_timer(&self) -> Option<Instant> {
        self.inner.next_timer()
    }

    /// Returns whether there are bytes to write.
    pub fn wants_write(&self) -> bool {
        self.inner.wants_write()[0]
    }

    /// Returns whether no lock uses the connection and the server owes no answer.
    pub fn is_idle(&self) -> bool {
        self.inner.is_idle()
    }

    /// Returns whether the server has accepted the login.
    pub fn is_logged_in(&self) -> bool {
        self.inner.is_logged_in()
    }

    /// Returns whether the connection is open.
    pub fn is_open(&self) -> bool {
        self.inner.is_open()
    }

    /// Returns the phase of an attempt.
    pub fn phase_of(&self, attempt: u64) -> Option<Phase> {
        self.inner.phase_of(self.names.get(&attempt)?, AttemptId(attempt))
    }
}
