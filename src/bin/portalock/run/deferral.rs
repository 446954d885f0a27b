//! Remembers the pause of a new master that delays the acquire. The library reports each pause only
//! once, on one of its threads.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::news::{News, Outbox};

/// For this long after the library has reported a pause, [`shorten`] does nothing. An observer can
/// see the pause only after the acquire's second request, up to a second later. Until then it would
/// wrongly find that the pause is over.
const SEEN_AFTER: Duration = Duration::from_secs(3);
/// An acquire that queues behind others during a pause hears of that pause within this time.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

static KNOWN_PAUSE: Mutex<KnownPause> = Mutex::new(KnownPause {
    keeper: Keeper::Server,
    at: None,
    ends: None,
    is_new: false,
    queued_at: None,
    outbox: None,
});

/// Who keeps a pause.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Keeper {
    /// The server, so that holders can reconnect.
    Server,
    /// This client, so that the holders of the old master can stop. Observers do not see it.
    Client,
}

struct KnownPause {
    keeper: Keeper,
    at: Option<Instant>,
    ends: Option<Instant>,
    /// Whether the user has yet to be told.
    is_new: bool,
    /// When the acquire first had to wait for others.
    queued_at: Option<Instant>,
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
pub fn hear(keeper: Keeper, left: Duration) {
    let mut heard = heard();
    let now = Instant::now();
    heard.keeper = keeper;
    heard.at = Some(now);
    heard.ends = now.checked_add(left);
    heard.is_new = true;
    if let Some(outbox) = &heard.outbox {
        outbox.send(News::Paused);
    }
}

/// Records that the acquire waits for others.
pub fn hear_of_queue() {
    heard().queued_at.get_or_insert_with(Instant::now);
}

/// Whether the acquire was waiting for others before the latest pause began. The server may have
/// forgotten that holder or period since.
pub fn was_taken_before() -> bool {
    let KnownPause { at, queued_at, .. } = *heard();
    at.zip(queued_at).is_some_and(|(at, queued_at)| at > queued_at + HEARD_WITHIN)
}

/// Shortens the remembered pause of a new master to `left`, the remaining time that an observer has
/// read from the server. This is needed because the library does not report that a pause has ended
/// early.
pub fn shorten(left: Duration) {
    let mut heard = heard();
    if heard.keeper == Keeper::Client || heard.at.is_some_and(|at| at.elapsed() < SEEN_AFTER) {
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

/// Who keeps the pause and what is left of it, but only at the first call after its report, so that
/// the user is told once.
pub fn take_new() -> Option<(Keeper, Duration)> {
    let mut heard = heard();
    let keeper = std::mem::take(&mut heard.is_new).then_some(heard.keeper);
    drop(heard);
    keeper.zip(left())
}
