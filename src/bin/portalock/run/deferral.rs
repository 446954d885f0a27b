//! Remembers the pause of a new master that delays the acquire. The library reports each pause only
//! once, on one of its threads.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::news::{News, Outbox};

/// For this long after the library has reported a pause, [`shorten`] does nothing. An observer can
/// see the pause only after the acquire's second request, up to a second later. Until then it would
/// wrongly find that the pause is over.
const SEEN_AFTER: Duration = Duration::from_secs(3);

static KNOWN_PAUSE: Mutex<KnownPause> = Mutex::new(KnownPause {
    at: None,
    ends: None,
    is_new: false,
    before: Before::Nothing,
    outbox: None,
});

/// What the acquire had found before it heard of a pause.
#[derive(Clone, Copy, PartialEq)]
enum Before {
    Nothing,
    /// Others came first. They may have been waiting for the same pause.
    Queue,
    /// Others came first, and then the connection failed. So the pause has begun only after that.
    TakenLock,
}

struct KnownPause {
    at: Option<Instant>,
    ends: Option<Instant>,
    /// Whether the user has yet to be told.
    is_new: bool,
    before: Before,
    outbox: Option<Outbox>,
}

fn heard() -> MutexGuard<'static, KnownPause> {
    KNOWN_PAUSE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// From now on, sends [`News::Paused`] to `outbox` for each pause.
pub fn report_to(outbox: Outbox) {
    heard().outbox = Some(outbox);
}

/// Records a pause that the library has reported, and wakes the main thread to tell the user.
pub fn hear(left: Duration) {
    let mut heard = heard();
    let now = Instant::now();
    heard.at = Some(now);
    heard.ends = now.checked_add(left);
    heard.is_new = true;
    if let Some(outbox) = &heard.outbox {
        outbox.send(News::Paused);
    }
}

/// Records that the acquire waits for others.
pub fn hear_of_queue() {
    let mut heard = heard();
    if heard.before == Before::Nothing {
        heard.before = Before::Queue;
    }
}

/// Records that an attempt of the acquire has failed.
pub fn hear_of_trouble() {
    let mut heard = heard();
    if heard.before == Before::Queue && heard.at.is_none() {
        heard.before = Before::TakenLock;
    }
}

/// Whether the lock was taken before the outage that has led to the pause. The server may have
/// forgotten that holder or period.
pub fn was_taken_before() -> bool {
    heard().before == Before::TakenLock
}

/// Shortens the remembered pause of a new master to `left`, the remaining time that an observer has
/// read from the server. This is needed because the library does not report that a pause has ended
/// early.
pub fn shorten(left: Duration) {
    let mut heard = heard();
    if heard.at.is_some_and(|at| at.elapsed() < SEEN_AFTER) {
        return;
    }
    heard.ends =
        heard.ends.map(|ends| Instant::now().checked_add(left).map_or(ends, |it| it.min(ends)));
}

/// What is left of the pause, if there is one.
pub fn left() -> Option<Duration> {
    left_with(Duration::ZERO)
}

/// Like [`left`], as if the pause were longer by `extra`.
pub fn left_with(extra: Duration) -> Option<Duration> {
    heard().ends?.checked_add(extra)?.checked_duration_since(Instant::now())
}

/// What is left of the pause, but only at the first call after its report, so that the user is told
/// once.
pub fn take_new() -> Option<Duration> {
    let is_new = std::mem::take(&mut heard().is_new);
    if is_new { left() } else { None }
}
