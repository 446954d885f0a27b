//! A [`Session`] with its sockets and its mutex, and with a thread that serves it.
//!
//! Either the keep-alive thread serves the connection ([`polling`]), or a thread that waits in an acquire on it does
//! ([`caller`]). The second way saves a thread switch between the grant and the return of the acquire. The calls of the locks are
//! in [`attempts`].

mod attempts;
pub(super) mod caller;
mod polling;
mod reuse;
pub(super) mod suspension;

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::network_path::NetworkPath;
use crate::base::error::{Error, Result};
use crate::base::loss::LossReason;
use crate::base::mutex::lock;
use crate::base::options::ClientOptions;
use crate::base::stats::Counters;
use crate::connection::pooled_blocking::PooledBlockingConnection;
use crate::connection::session::{AttemptId, Ended, Session, SharedListCache};
use crate::protocol::SharedConnectionId;
use crate::redis::server::{Server, dial};
use crate::redis::transport::{Address, Sockets, Stream};
use crate::routing::SharedRouter;
use crate::runtime::{AtomicUptime, KeepAlive, Timer, Wakeups, uptime};

/// A connection to the server, with all locks on it.
pub(crate) struct Connection {
    key: usize,
    keep_alive: Arc<KeepAlive>,
    sockets: Sockets,
    address: Address,
    peer: Arc<dyn Peer>,
    /// The uptime at which connecting began.
    opened: Duration,
    /// The latest uptime at which the connection certainly worked. Holders compute their deadline from it, without the mutex.
    confirmed: Arc<AtomicUptime>,
    counters: Arc<Counters>,
    /// How long the connection stays open without a lock. Zero for no limit.
    idle_timeout: Duration,
    /// How many threads wait for the mutex in order to join or to release.
    writers: AtomicUsize,
    /// `false` once the connection has ended, has refused a lock, or has a socket whose old login cannot be renewed. Every
    /// acquire reads this, so it is kept outside the mutex.
    takes_locks: AtomicBool,
    /// Whether the keep-alive thread has waited in vain for the present owner of the mutex.
    was_blocked: AtomicBool,
    /// Whether the keep-alive thread has stopped watching the sockets and the timer, because it could not get the mutex.
    is_put_off: AtomicBool,
    core: Mutex<Core>,
}

/// Where a new connection leads.
pub(super) struct Destination {
    pub(super) server: Arc<Server>,
    pub(super) address: Address,
    /// The client's list cache for that server.
    pub(super) list_cache: Arc<dyn SharedListCache>,
    pub(super) peer: Arc<dyn Peer>,
}

/// The initial values of a new connection. [`Connection`] and [`Core`] explain the fields.
struct Opening {
    sockets: Sockets,
    uptime: Duration,
    learned: u8,
    login: u32,
    login_time: Option<Duration>,
}

/// The server at one address, as all connections of a client see it.
pub(super) trait Peer: Send + Sync {
    fn path(&self) -> &Mutex<NetworkPath>;
    /// Opens a trial connection, which only logs in. Its success shows that a silent older connection is stale, and not just
    /// slow.
    fn open_trial(self: Arc<Self>);
}

/// A lock has reused an idle connection, and nothing has arrived since. The network may have dropped the connection. Ending it
/// loses no lock, because none can have been granted yet.
struct Doubt {
    /// The uptime at which the lock has sent its join.
    asked: Duration,
    silent_since: Instant,
    next_look: Instant,
}

struct Core {
    session: Session<Stream>,
    timer: Timer,
    served_by: ServedBy,
    /// When the keep-alive thread replaces a caller that serves a shared connection. A signal handler or a debugger can
    /// suspend that caller, and the other locks would be lost.
    take_over_at: Option<Instant>,
    polling_pause: PollingPause,
    /// The revision of the latest login that was sent on the connection.
    login: u32,
    /// How long it took to connect and to log in. `None` until that has succeeded.
    login_time: Option<Duration>,
    doubt: Option<Doubt>,
    /// How much the client had learned about the server when connecting began, for example that it needs RESP2. If it has learned
    /// more since, a failed login does not count as an outage of the server.
    learned: u8,
    /// Whether to close the connection as soon as no lock uses it.
    retired: bool,
    /// How many calls in a row have left their write to the next one.
    put_off: u8,
    /// When the connection became idle after its last lock.
    idle_since: Option<Instant>,
    server: Arc<Server>,
    /// The router that has the sentinels' answers, and the server's address. Set when the first lock with a reservation joins.
    votes: Option<(Arc<SharedRouter>, Address)>,
}

impl Core {
    /// Makes sure that the keep-alive thread takes over if the caller that serves the connection stands still.
    fn watch_caller(&mut self) {
        self.timer.bring_forward(self.take_over_at);
    }

    /// Returns the current time. Also gives the session the uptime, which shows a suspend of the machine, and the sentinels'
    /// latest answers. Call this after each wait.
    fn now(&mut self) -> Instant {
        // Read the uptime first, so that the session's clock is never ahead of the real uptime.
        let (uptime, now) = (uptime(), Instant::now());
        self.session.note_uptime(now, uptime);
        if let Some((router, address)) = &self.votes {
            self.session
                .note_quorum(router.sentinels(|routes| routes.quorum_at(address, now)).flatten());
        }
        now
    }
}

/// Whether polling of the connection is paused. A pause saves system calls and thread switches if a program acquires and releases
/// in a loop. What arrives meanwhile is read by the next acquire, or by the keep-alive thread when the pause ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PollingPause {
    No,
    /// The server owes only the replies to the last leave, for which nobody waits. They may stay unread for this long.
    For(Duration),
}

/// The thread that serves a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ServedBy {
    /// The keep-alive thread. `None` while it does not poll the sockets. Otherwise it polls both for reading, and each for
    /// writing where the array has `true`.
    KeepAlive(Option<[bool; 2]>),
    /// The thread that waits for this attempt.
    Caller(AttemptId),
    /// The connection has ended, and its sockets are no longer polled.
    Nobody,
}

/// A connection's core while its mutex is locked. Dropping a request can drop a lock, its client, and so this
/// connection, which would lock the mutex again. So the requests that have ended are dropped after the mutex is
/// unlocked.
struct Guard<'a> {
    // The order matters: Rust drops fields from first to last.
    core: MutexGuard<'a, Core>,
    _wakeups: Wakeups,
    ended: Ended,
}

impl<'a> Guard<'a> {
    fn new(core: MutexGuard<'a, Core>) -> Self {
        Self { core, _wakeups: Wakeups::put_off(), ended: Ended::default() }
    }
}

impl Deref for Guard<'_> {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl DerefMut for Guard<'_> {
    fn deref_mut(&mut self) -> &mut Core {
        &mut self.core
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.ended = self.core.session.take_ended();
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Connection {
    /// Begins to connect. Does not block. The connection ends if it is not established within `limit`. `shared_as` is
    /// the id of a shared connection.
    pub(super) fn open(
        keep_alive: &Arc<KeepAlive>,
        to: Destination,
        limit: Duration,
        options: &ClientOptions,
        shared_as: Option<SharedConnectionId>,
        counters: Arc<Counters>,
    ) -> Result<Arc<Self>> {
        let (uptime, now) = (uptime(), Instant::now());
        let (learned, login) = (to.server.access.learned(), to.server.access.login.revision());
        let transports = dial(&to.server, &to.address)?;
        let sockets = Sockets::of(&transports.0, transports.1.as_ref());
        let mut session = Session::new(
            transports,
            &to.server,
            to.list_cache.clone(),
            to.server.access.login.get(),
            options.connect_timeout,
            now,
        )
        .connected_in(limit);
        session.note_uptime(now, uptime);
        if let Some(id) = shared_as {
            // Sets and semaphores share connections even without the option `shared_connection`. Their user may have no ACL rule
            // for the connection's own channel, so only the option subscribes to it.
            session = session.shared(id, options.shared_connection, now);
        }
        let opening = Opening { sockets, uptime, learned, login, login_time: None };
        Self::of_session(keep_alive, to, session, opening, options, counters)
    }

    /// Takes over the unused connection of an observer. The duration of its last question serves as the duration of its login.
    pub(super) fn adopt(
        keep_alive: &Arc<KeepAlive>,
        to: Destination,
        PooledBlockingConnection { blocking, login, took, .. }: PooledBlockingConnection,
        options: &ClientOptions,
        counters: Arc<Counters>,
    ) -> Option<Arc<Self>> {
        let (stream, sockets) = blocking.into_parts()?;
        let session =
            Session::of_stream(stream, &to.server, to.list_cache.clone(), options.connect_timeout);
        let learned = to.server.access.learned();
        let opening = Opening { sockets, uptime: uptime(), learned, login, login_time: Some(took) };
        Self::of_session(keep_alive, to, session, opening, options, counters).ok()
    }

    fn of_session(
        keep_alive: &Arc<KeepAlive>,
        Destination { server, address, peer, .. }: Destination,
        session: Session<Stream>,
        Opening { sockets, uptime, learned, login, login_time }: Opening,
        options: &ClientOptions,
        counters: Arc<Counters>,
    ) -> Result<Arc<Self>> {
        let key = keep_alive.new_key();
        let core = Core {
            session: session.checked_at(keep_alive.check_phases.next()),
            timer: Timer::new(keep_alive, key),
            served_by: ServedBy::KeepAlive(None),
            take_over_at: None,
            polling_pause: PollingPause::No,
            login,
            login_time,
            doubt: None,
            learned,
            retired: false,
            put_off: 0,
            idle_since: None,
            server,
            votes: None,
        };
        let connection = Arc::new(Self {
            key,
            keep_alive: keep_alive.clone(),
            sockets,
            address,
            peer,
            opened: uptime,
            confirmed: Arc::default(),
            counters,
            idle_timeout: options.idle_timeout,
            writers: AtomicUsize::new(0),
            takes_locks: AtomicBool::new(true),
            was_blocked: AtomicBool::new(false),
            is_put_off: AtomicBool::new(false),
            core: Mutex::new(core),
        });
        connection.register()?;
        Ok(connection)
    }

    /// Makes claims on this connection count only while the sentinels name its server as the master.
    pub(super) fn require_sentinel_votes(&self, router: &Arc<SharedRouter>) {
        self.lock().votes.get_or_insert_with(|| (router.clone(), self.address.clone()));
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// The latest uptime at which the connection certainly worked.
    pub(crate) fn confirmed(&self) -> &Arc<AtomicUptime> {
        &self.confirmed
    }

    /// Whether the connection is open, as far as the client knows.
    pub(crate) fn is_open(&self) -> bool {
        self.lock().session.is_open()
    }

    /// Whether further locks should use the connection.
    pub(super) fn takes_locks(&self) -> bool {
        self.takes_locks.load(Ordering::Acquire)
    }

    /// Sends the client's current login. With RESP2 only one of the two sockets can log in again, so the connection then takes no
    /// more locks.
    pub(super) fn log_in_again(&self) {
        let mut core = self.lock();
        let now = core.now();
        core.polling_pause = PollingPause::No;
        core.login = core.server.access.login.revision();
        let login = core.server.access.login.get();
        core.session.log_in_again(&login, now);
        if core.session.transports().count() > 1 {
            core.retired = true;
            self.takes_locks.store(false, Ordering::Release);
        }
        self.update(&mut core);
    }

    /// Whether the login has ever succeeded.
    pub(crate) fn has_logged_in(&self) -> bool {
        self.lock().login_time.is_some()
    }

    pub(crate) fn shared_id(&self) -> Option<SharedConnectionId> {
        self.lock().session.shared_id()
    }

    /// Closes the connection as soon as no lock uses it.
    pub(crate) fn retire(&self) {
        let mut core = self.lock();
        (core.retired, core.polling_pause) = (true, PollingPause::No);
        self.update(&mut core);
    }

    /// Ends the connection and all its requests.
    pub(crate) fn abort(&self, reason: LossReason, error: &Error) {
        let mut core = self.lock();
        core.session.abort(reason, error);
        self.update(&mut core);
    }

    /// Whether the connection has locks, and they use reservations.
    pub(super) fn is_reserving(&self) -> bool {
        self.lock().session.is_reserving()
    }

    fn lock(&self) -> Guard<'_> {
        let core = lock(&self.core);
        self.was_blocked.store(false, Ordering::Relaxed);
        Guard::new(core)
    }

    fn count(&self, core: &mut Core) {
        if core.login_time.is_none() && core.session.is_logged_in() {
            let now = uptime();
            core.login_time = Some(now.saturating_sub(self.opened));
            lock(self.peer.path()).note_login(self.opened, now);
            if let Some(router) = &core.server.access.router {
                router.logged_in(&self.address);
            }
            core.session.transports().for_each(|_| self.counters.connected());
            log::debug!(connection = self.key; "connected");
        }
        match core.session.take_checks() {
            0 => {}
            checks => self.counters.checked(checks),
        }
    }
}
