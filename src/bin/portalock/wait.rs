//! `portalock wait`: waits until a lock is free.

use std::time::{Duration, Instant};

use portalock::{Backoff, Client, Error, Member, Permits, Shape, Status};

use crate::arguments::Wait;
use crate::failure::Outcome;
use crate::faults::Faults;
use crate::output::{quote, say};
use crate::{exit, pause};

/// The first and the longest pause between two checks. The first ones are short, so that a short
/// wait ends soon.
const PAUSE: Backoff = Backoff::from_millis(50, 1_000);
/// How long members have to answer, if the time limit allows it.
const PONG_WAIT: Duration = Duration::from_secs(2);
/// How long members have to answer when the time limit is reached.
const LAST: Duration = Duration::from_millis(100);
/// For this long after the server's last answer, a refused login is tried again, because a new
/// password may not have reached its file yet.
const NEW_PASSWORD: Duration = Duration::from_secs(6);

/// Checks again and again until the lock or the semaphore has no member, or the time is over.
pub fn wait(client: &Client, arguments: &Wait) -> Outcome {
    let begun = Instant::now();
    let limit = arguments.limit();
    let left = || limit.map(|limit| limit.saturating_sub(begun.elapsed()));
    let mut pauses = PAUSE;
    let mut reached_at = None;
    // Remember what the previous check found, so that unknown subscribers and a pause are reported
    // once, and not with each check.
    let mut is_silent = false;
    let mut is_paused = false;
    let mut shape = None;
    let mut faults = Faults::new();
    let mut failing_since = None;
    loop {
        let (asked, patience) = (Instant::now(), answer_limit(limit, left()));
        let seen = check(client, &arguments.name, &mut shape, patience).map(|found| {
            // Begin to report a pause only if the lock has members. Without them the lock counts as
            // free, and this wait ends anyway.
            let delay = if is_paused || !found.members.is_empty() { found.pause } else { None };
            if let (false, Some(delay)) =
                (std::mem::replace(&mut is_paused, delay.is_some()), delay)
            {
                say(&format!("{}: {}", quote(&arguments.name), pause::reason(delay.left)));
            }
            found.members
        });
        let was_silent = std::mem::replace(&mut is_silent, is_unclear(&seen));
        if is_silent && !was_silent {
            report_unknown(client, &arguments.name, shape, answer_limit(limit, left()));
        }
        let was_reached = reached_at.is_some();
        let is_over = left() == Some(Duration::ZERO);
        match seen {
            Ok(members) if members.is_empty() => return Ok(exit::OK),
            Ok(_) if is_over => return Ok(arguments.conflict_exit_code),
            // The last check gave the members little time, so their silence means nothing. An
            // earlier check has found members, so report the lock as taken.
            Err(error) if is_over && was_reached && patience < PONG_WAIT && is_silence(&error) => {
                return Ok(arguments.conflict_exit_code);
            }
            // Give up if the time is over or the error will not pass. If the server has answered
            // before, it may come back.
            Err(error) if is_over || !may_pass(&error, reached_at) => return Err(error.into()),
            Ok(_) => {
                reached_at = Some(Instant::now());
                failing_since = None;
            }
            // The server has answered, and only members have not.
            Err(_) if is_silent => failing_since = None,
            Err(error) => {
                let since = *failing_since.get_or_insert(asked);
                if let Some(message) = faults.check(Some((error, since))) {
                    say(&message);
                }
            }
        }
        let pause = pauses.advance();
        std::thread::sleep(left().map_or(pause, |left| left.min(pause)));
    }
}

/// Asks for the members. To save work, asks only the locks of the `shape` that the previous check
/// has found. If those are free, searches for the shape again: the name may have changed from a
/// lock to a semaphore, for example.
fn check(
    client: &Client,
    name: &str,
    shape: &mut Option<Shape>,
    patience: Duration,
) -> Result<Permits, Error> {
    let mut view = client.view(name, *shape, patience)?;
    if shape.is_some() && view.unclear.is_none() && view.known.members.is_empty() {
        view = client.view(name, None, patience)?;
    }
    *shape = Some(view.shape);
    view.complete()
}

/// How long members have to answer. With `-n` there is only one check, so they get the full time
/// although the limit is zero.
fn answer_limit(limit: Option<Duration>, left: Option<Duration>) -> Duration {
    match (limit, left) {
        (None | Some(Duration::ZERO), _) | (_, None) => PONG_WAIT,
        (_, Some(left)) => left.clamp(LAST, PONG_WAIT),
    }
}

fn is_unclear(seen: &Result<Vec<Member>, Error>) -> bool {
    seen.as_ref().is_err_and(|error| error.status() == Status::Unclear)
}

/// Reports subscribers of the lock channel that are no members. The lock is not free while they
/// stay, and waiters do not end their connections.
fn report_unknown(client: &Client, name: &str, shape: Option<Shape>, patience: Duration) {
    if let Ok(silence) = client.silence(name, shape, patience)
        && silence.unknown.count > 0
    {
        say(&format!("{}: {}", quote(name), silence.unknown));
    }
}

fn is_silence(error: &Error) -> bool {
    matches!(error.status(), Status::Unclear | Status::Unresponsive)
}

fn may_pass(error: &Error, reached_at: Option<Instant>) -> bool {
    error.status() == Status::Unclear
        || error.is_of_busy_server()
        || (reached_at.is_some() && error.is_retryable())
        || awaits_password(error, reached_at)
}

/// Whether the server has accepted the login a moment ago, and refuses it now. The new password may
/// still come, and an error of TLS may pass.
pub fn awaits_password(error: &Error, reached_at: Option<Instant>) -> bool {
    matches!(error.status(), Status::Auth | Status::Tls)
        && reached_at.is_some_and(|at| at.elapsed() < NEW_PASSWORD)
}
