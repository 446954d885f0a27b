//! Ends connections to servers that are no longer the master, with all locks on them. Only for
//! clients with sentinels.
//!
//! The router's threads ask the sentinels, and report changes. The system's resolver can block
//! those threads, so it is the keep-alive thread that notices when the sentinels have been silent
//! for too long.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use super::driver::Connection;
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::base::mutex::lock;
use crate::base::pruning::push_weak;
use crate::connection::session::RequestListener;
use crate::routing::router::SentinelRoutes;
use crate::routing::{SentinelListener, Target};
use crate::runtime::{KeepAlive, Task, Timer};

/// While the sentinels do not confirm the master, connections with reservations are ended. This is
/// how often the monitor looks for further connections to end.
const RECHECK: Duration = Duration::from_millis(100);

pub(super) struct MasterMonitor {
    target: Arc<Target>,
    connections: Mutex<Vec<Weak<Connection>>>,
    followers: Mutex<Followers>,
    /// The time at which the keep-alive thread checks the sentinels. `None` before the first
    /// connection, and once the monitor has ended.
    alarm: Mutex<Option<Timer>>,
}

/// The locks whose session timeout depends on the sentinels' setting `down-after-milliseconds`.
#[derive(Default)]
struct Followers {
    locks: Vec<Weak<dyn RequestListener>>,
    /// The lowest `down-after-milliseconds` among the sentinels, as last seen. The locks are told
    /// when it falls.
    down_after: Option<Duration>,
}

impl MasterMonitor {
    pub(super) fn new(target: Arc<Target>) -> Arc<Self> {
        Arc::new(Self {
            target,
            connections: Mutex::default(),
            followers: Mutex::default(),
            alarm: Mutex::new(None),
        })
    }

    /// Registers a connection, so that it is ended when its server is no longer the master.
    pub(super) fn add(self: &Arc<Self>, connection: &Arc<Connection>) -> Result<()> {
        push_weak(&mut lock(&self.connections), Arc::downgrade(connection));
        self.begin()?;
        self.set_alarm();
        Ok(())
    }

    /// Tells this lock whenever the sentinels have a lower `down-after-milliseconds`.
    pub(super) fn add_follower(&self, follower: Weak<dyn RequestListener>) {
        push_weak(&mut lock(&self.followers).locks, follower);
    }

    fn tell_followers(&self) {
        let lowest = self.read(|routes| routes.votes.lowest_down_after(Instant::now()));
        let mut followers = lock(&self.followers);
        if lowest.is_some_and(|now| followers.down_after.replace(now).is_some_and(|was| now < was))
        {
            let locks: Vec<_> = followers.locks.iter().filter_map(Weak::upgrade).collect();
            drop(followers);
            for lock in &locks {
                lock.follow_setting();
            }
        }
    }

    pub(super) fn begin(self: &Arc<Self>) -> Result<()> {
        let (keep_alive, mut alarm) = (KeepAlive::get()?, lock(&self.alarm));
        if alarm.is_none() {
            let key = keep_alive.new_key();
            keep_alive.register(key, self.clone())?;
            *alarm = Some(Timer::new(&keep_alive, key));
        }
        drop(alarm);
        self.target.watch_sentinels(Arc::<Self>::downgrade(self))
    }

    fn read<T>(&self, read: impl FnOnce(&SentinelRoutes) -> Option<T>) -> Option<T> {
        self.target.router.sentinels(read)?
    }

    fn vouched_until(&self) -> Option<Instant> {
        self.read(|routes| routes.vouched_until(Instant::now()))
    }

    pub(super) fn end(&self) {
        self.target.leave_sentinels();
        let alarm = lock(&self.alarm).take();
        if let Some(mut alarm) = alarm {
            alarm.end();
        }
    }

    /// Sets the alarm to the time at which the sentinels have been silent for too long.
    fn set_alarm(&self) {
        let vouched = self.vouched_until().map(|end| end.max(Instant::now() + RECHECK));
        let at = self.read(SentinelRoutes::lapse).into_iter().chain(vouched).min();
        if let Some(alarm) = &mut *lock(&self.alarm) {
            alarm.set(at);
        }
    }

    /// Ends all open connections for which `is_wrong` returns `true`, and logs `why`.
    fn abort(&self, is_wrong: impl Fn(&Connection) -> bool, why: &str) {
        let mut connections = lock(&self.connections);
        connections.retain(|connection| connection.strong_count() > 0);
        let mut wrong: Vec<_> = connections.iter().filter_map(Weak::upgrade).collect();
        drop(connections);
        wrong.retain(|connection| is_wrong(connection) && connection.is_open());
        if !wrong.is_empty() {
            log::warn!(connections = wrong.len(); "{why}");
        }
        for connection in wrong {
            connection.abort(LossReason::Demoted, &Error::new(Status::Disconnected, why));
        }
    }
}

impl SentinelListener for MasterMonitor {
    fn master_named(&self) {
        self.set_alarm();
        self.tell_followers();
        let master = self.target.router.sentinels(SentinelRoutes::whereabouts).unwrap_or_default();
        let is_astray = |connection: &Connection| {
            self.target.leads_to(None, connection.address()) == Some(false)
        };
        self.abort(is_astray, &format!("the sentinels name another master now, {master}"));
    }

    fn cut_off(&self, error: &Error) {
        self.abort(|_| true, error.message());
    }
}

impl Task for MasterMonitor {
    fn poll(&self) {
        if let Some(alarm) = &mut *lock(&self.alarm) {
            alarm.set(None);
        }
        let why = "no sentinel has confirmed the master for too long: there may be a new one, or \
                   this process may have stalled";
        // A sentinel may have confirmed the master since the alarm was set. Then the connections
        // stay, except that those with reservations end if the sentinels' votes have expired.
        if self.read(SentinelRoutes::lapse).is_some_and(|at| at > Instant::now()) {
            if self.vouched_until().is_some_and(|end| end <= Instant::now()) {
                self.abort(Connection::is_reserving, why);
            }
            return self.set_alarm();
        }
        self.abort(|_| true, why);
    }

    fn abandon(&self, _why: &str) {}
}
