//! Ends connections to servers that are no longer the master, with all locks on them. Only for clients with sentinels.
//!
//! Each client has a thread that listens to a sentinel. The system's resolver can block that thread. So the keep-alive
//! thread watches for sentinels that are silent for too long.

use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use super::connection::Connection;
use super::thread::{KeepAlive, Task, Timer};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::base::mutex::lock;
use crate::base::threads::spawn_finder;
use crate::routing::{LookupFailure, SentinelListener, Sentinels};
use crate::session::RequestObserver;
use crate::transport::{Address, OwnSocket};

/// How often connections with reservations are looked for, while the sentinels do not vouch for the master.
const RECHECK: Duration = Duration::from_millis(100);

/// The monitor of one client.
pub(super) struct MasterMonitor {
    sentinels: Arc<Sentinels>,
    connections: Mutex<Vec<(Weak<Connection>, Address)>>,
    followers: Mutex<Followers>,
    listening: Mutex<Listening>,
    ended: Condvar,
    /// The time at which the keep-alive thread checks the sentinels. `None` before the first connection and after the
    /// end.
    alarm: Mutex<Option<Timer>>,
}

/// The locks whose sessions follow `down-after-milliseconds`.
#[derive(Default)]
struct Followers {
    locks: Vec<Weak<dyn RequestObserver>>,
    /// The value that they have been told of.
    down_after: Option<Duration>,
}

/// The state of the thread that listens.
#[derive(Default)]
enum Listening {
    /// The thread has not been started.
    #[default]
    NotYet,
    /// The thread listens to this socket, or searches for a sentinel that answers.
    To(Option<Arc<OwnSocket>>),
    /// The thread has to end.
    Over,
}

impl MasterMonitor {
    pub(super) fn new(sentinels: Arc<Sentinels>) -> Arc<Self> {
        Arc::new(Self {
            sentinels,
            connections: Mutex::default(),
            followers: Mutex::default(),
            listening: Mutex::default(),
            ended: Condvar::new(),
            alarm: Mutex::new(None),
        })
    }

    /// Watches a connection to this address.
    pub(super) fn add(
        self: &Arc<Self>,
        connection: &Arc<Connection>,
        address: &Address,
    ) -> Result<()> {
        lock(&self.connections).push((Arc::downgrade(connection), address.clone()));
        self.begin()?;
        self.set_alarm();
        Ok(())
    }

    /// Tells this lock whenever the sentinels have a lower `down-after-milliseconds`.
    pub(super) fn add_follower(&self, follower: Weak<dyn RequestObserver>) {
        let locks = &mut lock(&self.followers).locks;
        if locks.len() == locks.capacity() {
            locks.retain(|lock| lock.strong_count() > 0);
            locks.reserve(locks.len());
        }
        locks.push(follower);
    }

    fn tell_followers(&self) {
        let lowest = self.sentinels.ballot.get().lowest_down_after(Instant::now());
        let mut followers = lock(&self.followers);
        if lowest.is_some_and(|now| followers.down_after.replace(now).is_some_and(|was| now < was))
        {
            let locks: Vec<_> = followers.locks.iter().filter_map(Weak::upgrade).collect();
            drop(followers);
            locks.iter().for_each(|lock| lock.follow_setting());
        }
    }

    pub(super) fn begin(self: &Arc<Self>) -> Result<()> {
        let mut listening = lock(&self.listening);
        if !matches!(*listening, Listening::NotYet) {
            return Ok(());
        }
        // An earlier call may have failed to start the thread.
        if lock(&self.alarm).is_none() {
            let keep_alive = KeepAlive::get()?;
            let key = keep_alive.new_key();
            keep_alive.register(key, self.clone())?;
            *lock(&self.alarm) = Some(Timer::new(&keep_alive, key));
        }
        let own = self.clone();
        spawn_finder("portalock-watch", "watch the sentinels", move || own.sentinels.watch(&*own))?;
        *listening = Listening::To(None);
        Ok(())
    }

    /// Ends the monitor. Does not wait for its thread.
    pub(super) fn end(&self) {
        let before = std::mem::replace(&mut *lock(&self.listening), Listening::Over);
        self.ended.notify_all();
        if let Listening::To(Some(socket)) = before {
            shut_down(&socket);
        }
        let alarm = lock(&self.alarm).take();
        alarm.into_iter().for_each(|mut alarm| alarm.end());
    }

    /// Sets the alarm to the time at which the sentinels have been silent for too long.
    fn set_alarm(&self) {
        let vouched = self.sentinels.vouched_until().map(|end| end.max(Instant::now() + RECHECK));
        let at = self.sentinels.lapse().into_iter().chain(vouched).min();
        lock(&self.alarm).iter_mut().for_each(|alarm| alarm.set(at));
    }

    /// Ends the connections that are wrong.
    fn abort(&self, is_wrong: impl Fn(&Connection, &Address) -> bool, why: &str) {
        let (mut wrong, mut rest) = (Vec::new(), Vec::new());
        let connections = std::mem::take(&mut *lock(&self.connections));
        for (connection, address) in connections {
            match connection.upgrade().filter(|connection| connection.is_open()) {
                Some(connection) if is_wrong(&connection, &address) => wrong.push(connection),
                Some(_) => rest.push((connection, address)),
                None => {}
            }
        }
        lock(&self.connections).append(&mut rest);
        if !wrong.is_empty() {
            log::warn!(connections = wrong.len(); "{why}");
        }
        for connection in wrong {
            connection.abort(LossReason::Demoted, &Error::new(Status::Disconnected, why));
        }
    }
}

impl SentinelListener for MasterMonitor {
    fn heard(&self) {
        self.set_alarm();
        self.tell_followers();
        let why =
            format!("the sentinels name another master now, {}", self.sentinels.whereabouts());
        self.abort(|_, address| !self.sentinels.leads_to_master(address), &why);
    }

    fn doubts(&self, doubt: LookupFailure) {
        log::debug!("{}", doubt.error);
        if doubt.is_cut_off {
            self.abort(|_, _| true, doubt.error.message());
        }
    }

    fn listens(&self, socket: Option<Arc<OwnSocket>>) {
        let mut listening = lock(&self.listening);
        if let Listening::Over = *listening {
            drop(listening);
            socket.iter().for_each(|socket| shut_down(socket));
            return;
        }
        let before = std::mem::replace(&mut *listening, Listening::To(socket));
        drop(listening);
        drop(before);
    }

    fn rest(&self, span: Duration) -> bool {
        let is_on = |listening: &mut Listening| !matches!(listening, Listening::Over);
        let woken = self.ended.wait_timeout_while(lock(&self.listening), span, is_on);
        let mut listening = woken.unwrap_or_else(PoisonError::into_inner).0;
        is_on(&mut listening)
    }
}

impl Task for MasterMonitor {
    fn attend(&self) {
        lock(&self.alarm).iter_mut().for_each(|alarm| alarm.set(None));
        let why = "no sentinel has confirmed the master for too long: there may be a new one";
        // A sentinel may have answered since the alarm was set.
        if self.sentinels.lapse().is_some_and(|at| at > Instant::now()) {
            if self.sentinels.vouched_until().is_some_and(|end| end <= Instant::now()) {
                self.abort(|connection, _| connection.is_reserving(), why);
            }
            return self.set_alarm();
        }
        self.abort(|_, _| true, why);
    }

    fn abandon(&self, _why: &str) {}
}

fn shut_down(socket: &OwnSocket) {
    let _ = socket.shutdown(std::net::Shutdown::Both);
}
