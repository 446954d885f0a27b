//! The release at the end of `portalock run`. It waits for the server, so that the lock is free when portalock has ended.

use std::sync::Arc;
use std::time::{Duration, Instant};

use portalock::{Client, Error, Lock, Status, StoredEntry};

use super::deadline::SESSION_TIMEOUT;
use crate::arguments::Run;
use crate::news::{self, Inbox, News};
use crate::output::{quote, say};

/// How long the server has to confirm a release after a signal, and the removal of a reservation.
pub const RELEASE: Duration = Duration::from_secs(2);

/// Releases the lock. Returns a message if nobody knows whether the lock was held until then.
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
    // The reservation proves the hold. If it is not removed, the next command only has to wait longer.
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

/// How much longer the hold would outlast a silent server, and at least [`RELEASE`].
fn rest_of_session(lock: &Lock, arguments: &Run) -> Duration {
    // `certain_for` knows a session that a failover has made longer. But it ends at `--hold-at-most`, which the job has met.
    let session = arguments.session_timeout.unwrap_or(SESSION_TIMEOUT);
    let rest = lock.verified_age().map(|age| session.saturating_sub(age));
    rest.max(lock.certain_for()).unwrap_or_default().max(RELEASE)
}

/// Releases a lock whose job has not started, and leaves its period to another run. Returns the same as [`release_lock`].
pub fn release_unused(lock: &Arc<Lock>, inbox: &mut Inbox, arguments: &Run) -> Option<String> {
    if lock.give_period_back()
        && let Err(why) = lock.await_removals()
    {
        let name = quote(lock.name());
        say(&format!(
            "the command did not start, but its period may keep {name} taken: {why}; portalock evict ends it"
        ));
    }
    release_lock(lock, inbox, arguments)
}

/// Waits a short time until an acquire that has failed has no reservation. The next host would skip its job for that.
pub fn await_removals(lock: &Lock) {
    if let Err(why) = lock.await_removals() {
        say(&format!("{} may stay taken until a reservation expires: {why}", quote(lock.name())));
    }
}

/// Frees a lost lock whose job has ended. Nobody needs to wait for its grace, or for its reservations to expire.
pub fn release_after_loss(client: &Client, lock: &Lock, reservations: &[StoredEntry]) {
    lock.end_grace();
    // The server may be away. Then the next command only has to wait longer.
    let _ = client.remove_entries(reservations, RELEASE);
}

/// Waits for the release up to `limit`. After [`RELEASE`], a signal that ends the run also ends this wait.
fn release_unless_signalled(
    lock: &Arc<Lock>,
    inbox: &mut Inbox,
    limit: Duration,
) -> Option<Result<(), Error>> {
    let (own, outbox) = (lock.clone(), inbox.outbox());
    if news::start(move || _ = outbox.send(News::Released(own.release_wait(limit)))).is_err() {
        return Some(lock.release_wait(RELEASE));
    }
    let earliest = Instant::now() + RELEASE;
    loop {
        if let News::Released(outcome) = inbox.next(inbox.was_asked_to_end().then_some(earliest))? {
            return Some(outcome);
        }
    }
}
