//! Takes a lock that nobody else uses, contends for it, and hands it over.

use std::time::{Duration, Instant};

use super::finding::{Finding, Severity};
use super::scripts::unused_name;
use super::time_limit::TimeLimit;
use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::base::oneshot::Oneshot;
use crate::base::options::{LockOptions, Wait};
use crate::base::threads;
use crate::redis::server::GARBLING_SETTING;

const NAME: &str = "trial";

impl Client {
    /// For the command: acquires a lock with an unused name that begins with `name`, contends for
    /// it, and hands it over. The finding is unclear if the trial could not be finished. If a
    /// replica has refused it, the subject is `role`.
    ///
    /// This is no part of [`examine`](Self::examine), because it starts threads, and counts in the
    /// client's statistics.
    #[doc(hidden)]
    pub fn try_a_lock(&self, name: Option<&str>, limit: &TimeLimit) -> Finding {
        let (client, unused) = (self.without_events(), unused_name(name.unwrap_or("portalock")));
        let (done, outcome) = Oneshot::with_sender();
        // Run the trial on another thread. At a silent server an acquire can outlast its timeout,
        // and the doctor has to end on time.
        let own = limit.clone();
        let started =
            threads::spawn("portalock-trial", move || done.send(run(&client, &unused, &own)));
        let outcome = match started {
            Ok(()) => await_within(&outcome, limit).unwrap_or_else(|| Ok(out_of_time())),
            Err(error) => {
                Err(Error::new(Status::Internal, format!("cannot start a thread: {error}")))
            }
        };
        let finding = outcome.unwrap_or_else(|error| of_failure(&error, name.is_some()));
        let garbling = self.target().access().version.garbles_resp3().then(of_garbling);
        garbling.filter(|garbling| garbling.severity > finding.severity).unwrap_or(finding)
    }
}

impl Finding {
    /// For the command: whether this is a trial that has found out nothing about the server, as
    /// without rights or time.
    #[doc(hidden)]
    pub fn is_skipped_trial(&self) -> bool {
        self.severity == Severity::Unclear && self.subject == NAME
    }
}

/// Waits for the trial's outcome. The trial can move the limit meanwhile.
fn await_within<T>(outcome: &Oneshot<T>, limit: &TimeLimit) -> Option<T> {
    while outcome.has_sender() && !limit.left().is_zero() {
        if let Some(outcome) = outcome.wait_for(limit.left()) {
            return Some(outcome);
        }
    }
    outcome.wait_for(Duration::ZERO)
}

/// Lets two lock objects compete for the lock. Both are without fencing, so the user needs no
/// permission for any key.
fn run(client: &Client, name: &str, limit: &TimeLimit) -> Result<Finding> {
    let mut options = LockOptions::new();
    options.label("portalock doctor")?;
    let (holder, waiter) = (client.lock(name, options.clone())?, client.lock(name, options)?);
    match holder.try_acquire() {
        Ok(()) => {}
        // An acquire that waits would retry until the time is up, and so hide this cause.
        Err(error) if error.is_of_replica() => return Err(error),
        Err(_) => holder.acquire(Wait::For(limit.left()))?,
    }
    // Each further step follows one that the server has answered.
    let left = || {
        limit.note_answer(Instant::now());
        limit.left()
    };
    match waiter.try_acquire() {
        Err(error) if error.status() == Status::Locked => {}
        Err(error) => return Err(error),
        Ok(()) => return holder.verify(left()).map(|()| of_two_holders()),
    }
    match waiter.try_acquire_shared() {
        // The checks of the rights report what a reader lacks.
        Err(error) if matches!(error.status(), Status::Locked | Status::Denied) => _ = left(),
        Err(error) => return Err(error),
        Ok(()) => return holder.verify(left()).map(|()| of_reader_beside_writer()),
    }
    let (done, granted) = Oneshot::with_sender();
    let mut done = Some(done);
    let tell = Box::new(move |outcome: &Result<()>| {
        if let Some(done) = done.take() {
            done.send(outcome.clone());
        }
    });
    waiter.start_acquire(None, Wait::For(left()), Some(tell))?;
    // These two round trips give the waiter time to join and ping, so that the release is a real
    // hand-over.
    holder.verify(left())?;
    holder.verify(left())?;
    holder.release()?;
    let Some(outcome) = granted.wait_for(left()) else { return Ok(out_of_time()) };
    outcome?;
    waiter.release_wait(left())?;
    Ok(Finding::fine(NAME, "a lock was acquired, refused to a second client, and handed over"))
}

fn out_of_time() -> Finding {
    Finding::unclear(NAME, "it did not finish in time", "", "allow more time with --timeout")
}

fn of_failure(error: &Error, is_named: bool) -> Finding {
    if error.is_of_replica() {
        let why = "the URL leads to a replica at times, and no lock can be acquired there";
        return Finding::unclear("role", error.message(), why, "use the URL of the master");
    }
    let fix = match error.status() {
        Status::NotRedis => {
            return Finding::danger(
                NAME,
                error.message(),
                "acquires fail, and holders can lose their locks",
                "add protocol=resp2 to the URL, or connect without a proxy",
            );
        }
        Status::Denied if !is_named => "name one of your locks with --lock",
        Status::Timeout | Status::Unresponsive => return out_of_time(),
        _ => "",
    };
    Finding::unclear(NAME, error.message(), "", fix)
}

fn of_two_holders() -> Finding {
    Finding::danger(
        NAME,
        "two connections held the same lock",
        "the address leads to several servers, so locks do not exclude each other",
        "use the address of one master, or a Sentinel or cluster URL",
    )
}

fn of_reader_beside_writer() -> Finding {
    Finding::danger(
        NAME,
        "a reader held the lock at the same time as a writer",
        "the address leads to several shards or servers, so locks do not exclude each other",
        "if the service has shards, add sharding_proxy=yes and prefix={locks} to the URL",
    )
}

fn of_garbling() -> Finding {
    Finding::warning(
        GARBLING_SETTING,
        "the server garbles RESP3 messages that a connection publishes to itself",
        "clients fall back to RESP2, which is slower and needs twice the connections; locks of portalock 0.4 and older fail",
        &format!("set {GARBLING_SETTING} to 0, or use fewer than 7 io-threads"),
    )
}
