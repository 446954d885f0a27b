//! The release at the end of `portalock run`. It waits for the server, so that the lock is free
//! when portalock has ended.

use std::sync::Arc;
use std::time::{Duration, Instant};

use portalock::{Client, Error, Lock, Status, StoredEntry};

use super::deadline::SESSION_TIMEOUT;
use crate::arguments::Run;
use crate::news::{Inbox, News};
use crate::output::{quote, say};
use crate::threads;

/// How long the server has to confirm a release once a signal has asked the run to end. It is also
/// the time limit for removing reservations.
pub const RELEASE: Duration = Duration::from_secs(2);

/// Releases the lock. Returns a message if the lock was lost, or if the server has not confirmed
/// that it was held until now.
pub fn release_lock(lock: &Arc<Lock>, inbox: &mut Inbox, arguments: &Run) -> Option<String> {
    if !arguments.reconnect {
        let limit = rest_of_session(lock, arguments);
        let Some(outcome) = release_unless_signalled(lock, inbox, limit) else {
            return Some("the server has not confirmed the release in time".to_owned());
        };
        let error = outcome.err()?;
        let is_in_doubt = matches!(error.status(), Status::Lost | Status::Timeout);
        return is_in_doubt.then(|| error.message().to_owned());
    }
    // With `--reconnect`, the reservation has kept others out. So an unconfirmed release is no
    // loss: the next run only has to wait until the reservation expires.
    let limit = arguments.session_timeout.unwrap_or_else(|| rest_of_session(lock, arguments));
    match release_unless_signalled(lock, inbox, limit) {
        Some(Ok(())) => None,
        Some(Err(error)) if error.status() == Status::Lost => Some(error.message().to_owned()),
        Some(Err(_)) | None => {
            say(&format!(
                "the server has not confirmed the release of {}; it may stay taken until its reservation expires",
                quote(&arguments.name)
            ));
            None
        }
    }
}

/// How long to wait for the release: the rest of the session timeout, and at least [`RELEASE`].
fn rest_of_session(lock: &Lock, arguments: &Run) -> Duration {
    // Take the longer of two estimates of the remaining session timeout. `certain_for` includes the
    // time that the library adds for a failover, but `--hold-at-most` cuts it short. `rest` ignores
    // that limit, so that a job that has finished in time does not fail because of a slow release.
    let session = arguments.session_timeout.unwrap_or(SESSION_TIMEOUT);
    let rest = lock.verified_age().map(|age| session.saturating_sub(age));
    rest.max(lock.certain_for()).unwrap_or_default().max(RELEASE)
}

/// Releases a lock whose job has not started, and removes its period, so that another run can do
/// the job. Returns what [`release_lock`] returns.
pub fn release_unused(lock: &Arc<Lock>, inbox: &mut Inbox, arguments: &Run) -> Option<String> {
    if lock.give_period_back()
        && let Err(why) = lock.await_removals()
    {
        let name = quote(lock.name());
        say(&format!(
            "the command did not start, but its hold period may keep {name} taken: {why}; portalock evict ends it"
        ));
    }
    release_lock(lock, inbox, arguments)
}

/// After a failed acquire, waits a short time until its reservations are removed. If one stayed,
/// the next host would find the lock taken, and skip its job.
pub fn await_removals(lock: &Lock) {
    if let Err(why) = lock.await_removals() {
        say(&format!("{} may stay taken until a reservation expires: {why}", quote(lock.name())));
    }
}

/// Frees a lost lock whose job has ended. Nobody needs to wait for its grace, or for its
/// reservations to expire.
pub fn release_after_loss(client: &Client, lock: &Lock, reservations: &[StoredEntry]) {
    lock.end_grace();
    // Ignore an error: the server may be unreachable, and then the next run only has to wait until
    // the reservations expire.
    let _ = client.remove_entries(reservations, RELEASE);
}

/// Releases the lock, and waits up to `limit` for the server's confirmation. If a signal asks the
/// run to end, waits only until [`RELEASE`] has passed since the call, and then returns `None`.
fn release_unless_signalled(
    lock: &Arc<Lock>,
    inbox: &mut Inbox,
    limit: Duration,
) -> Option<Result<(), Error>> {
    let (own, outbox) = (lock.clone(), inbox.outbox());
    if threads::start("release", move || _ = outbox.send(News::Released(own.release_wait(limit))))
        .is_err()
    {
        return Some(lock.release_wait(RELEASE));
    }
    let earliest = Instant::now() + RELEASE;
    loop {
        if let News::Released(outcome) = inbox.next(inbox.was_asked_to_end().then_some(earliest))? {
            return Some(outcome);
        }
    }
}
