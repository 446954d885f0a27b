//! Shows the progress of the wait for the lock: a status line on a terminal, and with `--verbose`
//! one message for each period of `--hold-at-least` that keeps the lock taken.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Thread;
use std::time::{Duration, Instant};

use portalock::{Client, Error, Holder, Lock, Member, State, Status};
use rustix::process::getpgrp;
use rustix::termios::{tcgetpgrp, tcgetwinsize};
use unicode_width::UnicodeWidthChar;

use super::deferral;
use crate::arguments::Run;
use crate::news::{Inbox, News, Outbox};
use crate::obstacles::{Obstacles, Wanted};
use crate::output::{is_interactive, plain, quote, say, span};
use crate::threads;
use crate::{member, pause, voice};

/// The line appears after this time, so that a short wait shows nothing.
const FIRST: Duration = Duration::from_millis(200);
/// The time between two updates of the line, and the shortest time between two probes of the
/// members.
const EVERY: Duration = Duration::from_secs(1);
/// The shortest time between two probes, per member. Every member answers every probe, so many
/// members are asked less often. All of them together send at most about twenty answers a second to
/// one terminal.
const PER_MEMBER: Duration = Duration::from_millis(50);
/// Without a status line, the time between two probes doubles up to this limit. So a run that waits
/// for days with `-v` costs the server little.
const RARELY: Duration = Duration::from_secs(600);
/// How long members have to answer.
const PONG_WAIT: Duration = Duration::from_secs(1);
/// The width of a terminal that does not report one.
const WIDTH: usize = 80;
/// A label is never shortened to fewer columns than this.
const MIN_LABEL: usize = 4;

/// Shows the progress of one wait. The status line exists only if standard error is a terminal.
pub struct Live<'a> {
    status_line: Option<StatusLine<'a>>,
    is_verbose: bool,
    /// The end of the latest period that `--verbose` has reported, so that each is reported once.
    told: Option<u64>,
    /// Probes the members until it is dropped. `None` if nothing needs the members, or if no thread
    /// could be started.
    prober: Option<Prober>,
}

struct StatusLine<'a> {
    lock: &'a Lock,
    arguments: &'a Run,
    begun: Instant,
    members: Option<Result<Box<Obstacles>, Error>>,
    next: Instant,
    is_shown: bool,
}

impl<'a> Live<'a> {
    /// Starts to probe the members, if standard error is a terminal, or with `-v`.
    pub fn begin(client: &Client, lock: &'a Lock, inbox: &Inbox, arguments: &'a Run) -> Self {
        let (begun, has_line, is_verbose) = (Instant::now(), is_interactive(), arguments.verbose);
        let status_line = has_line.then(|| StatusLine {
            lock,
            arguments,
            begun,
            members: None,
            next: begun + FIRST,
            is_shown: false,
        });
        // With `--verbose`, the run asks about the lock while it waits, to report a period that
        // keeps it out. A run that does not wait need not ask: if the lock is taken,
        // `waiting::given_up` reports the period.
        let tells = is_verbose && arguments.limit() != Some(Duration::ZERO);
        let ask = || Prober::start(client.clone(), Wanted::of(arguments), has_line, inbox.outbox());
        let prober = (has_line || tells).then(ask).flatten();
        Self { status_line, is_verbose: tells, told: None, prober }
    }

    /// The time of the next update.
    pub fn next_drawing(&self) -> Option<Instant> {
        self.status_line.as_ref().map(|status_line| status_line.next)
    }

    /// Stores the result of a probe for the next update of the line. With `--verbose`, reports each
    /// period once.
    pub fn take(&mut self, members: Result<Box<Obstacles>, Error>) {
        if let Some(found) = members.as_ref().ok().and_then(|found| found.period.as_ref())
            && self.is_verbose
            && self.told.replace(found.period.ends_ms) != Some(found.period.ends_ms)
        {
            self.erase();
            say(&found.describe());
        }
        if let Some(status_line) = &mut self.status_line {
            status_line.members = Some(members);
        }
    }

    /// Draws the line again.
    pub fn draw(&mut self) {
        if let Some(status_line) = &mut self.status_line {
            status_line.next = Instant::now() + EVERY;
            status_line.draw();
        }
    }

    /// Erases the line until the next update.
    pub fn erase(&mut self) {
        if let Some(status_line) = &mut self.status_line {
            status_line.erase();
        }
    }

    /// Erases the line for good, and ends the probes.
    pub fn end(&mut self) {
        self.erase();
        self.status_line = None;
        self.prober = None;
    }
}

impl StatusLine<'_> {
    fn draw(&mut self) {
        // A job in the background must not write over the output of the one in the foreground.
        if tcgetpgrp(io::stderr()).is_ok_and(|group| group != getpgrp()) {
            return;
        }
        let width = tcgetwinsize(io::stderr()).map_or(0, |size| usize::from(size.ws_col));
        let width = if width == 0 { WIDTH } else { width };
        // Leave the last column empty, because a terminal wraps a line that fills it.
        let columns = width - 1;
        let excess = columns_of(&self.text(0)).saturating_sub(columns);
        let text = cut(&self.text(excess), columns);
        voice::status_line(format!("\r{text}\x1b[K"));
        self.is_shown = true;
    }

    fn erase(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            voice::status_line("\r\x1b[K".to_owned());
        }
    }

    /// The whole line. The label is shortened by `less` columns.
    fn text(&self, less: usize) -> String {
        let waited = self.begun.elapsed();
        let names: Vec<_> = self.arguments.names().map(|name| quote(name)).collect();
        let mut parts = vec![format!("waiting for {}", names.join(" and "))];
        // The pause comes first, because a narrow terminal cuts the end.
        let paused = deferral::left().map(pause::rounded);
        parts.extend(paused.iter().map(|left| format!("the recovery pause ends in {left}")));
        match &self.members {
            Some(Ok(found)) => {
                // Show the place and the holder only for one ordinary lock. With a semaphore or a
                // set, the list mixes the members of several locks.
                let members =
                    if self.arguments.is_plain() { present(&found.members) } else { Vec::new() };
                let own = self.lock.holder_id().unwrap_or_default();
                parts.extend(place(&members, &own));
                let left = found.period.as_ref().map(|found| whole(found.period.left()));
                let is_held = members.iter().any(|member| member.state == State::Held);
                // The period comes first, because a narrow terminal cuts the end.
                parts.extend(left.iter().map(|left| format!("a hold period ends in {left}")));
                if self.arguments.is_plain() && (is_held || left.is_none() && paused.is_none()) {
                    parts.push(holder_text(&members, &own, member::now_ms(), less));
                }
            }
            Some(Err(error)) if self.arguments.is_plain() => parts.push(trouble(error)),
            _ => {}
        }
        parts.push(match self.arguments.limit() {
            // A recovery pause can extend the wait beyond its limit.
            Some(limit) if waited <= limit || paused.is_none() => {
                format!("{} left", whole(limit.saturating_sub(waited)))
            }
            _ => format!("waited {}", whole(waited)),
        });
        parts.join(", ")
    }
}

/// Returns the members, but not the former holders that have left and are listed only for their
/// period.
fn present(members: &[Member]) -> Vec<Holder> {
    let present = members.iter().filter(|one| one.period.is_none_or(|period| !period.is_alone));
    present.map(|one| one.holder.clone()).collect()
}

fn whole(time: Duration) -> String {
    span(Duration::from_secs(time.as_secs()))
}

fn trouble(error: &Error) -> String {
    match error.status() {
        Status::Unclear => "some clients do not answer".to_owned(),
        Status::Server | Status::Denied | Status::Auth => plain(error.message()),
        _ => "the server does not answer".to_owned(),
    }
}

/// The place of the member with the id `own` in the queue, as text. `None` if it does not wait.
fn place(members: &[Holder], own: &str) -> Option<String> {
    let mut waiting = members.iter().filter(|member| member.state == State::Waiting);
    let count = waiting.clone().count();
    let at = waiting.position(|member| member.id == own)?;
    Some(format!("{} of {count} in the queue", at + 1))
}

/// Says which member holds the lock, and for how long. The label is shortened by `less` columns,
/// because the times matter more than the end of a label.
fn holder_text(members: &[Holder], own: &str, now_ms: u64, less: usize) -> String {
    let mut holders =
        members.iter().filter(|member| member.state == State::Held && member.id != own);
    let Some(first) = holders.next() else {
        return "not held".to_owned();
    };
    let mut text = format!("held by {}", shortened(first, less));
    match holders.count() {
        0 => {}
        1 => text += " and another",
        others => text += &format!(" and {others} others"),
    }
    if let Some(age) = member::age(first, now_ms) {
        text += &format!(" for {}", whole(age));
    }
    text
}

fn shortened(member: &Holder, less: usize) -> String {
    let mut shown = member.clone();
    shown.label = member.label.as_deref().map(|label| shorten(label, less));
    member::who(&shown)
}

/// Shortens a text by `less` columns, and ends it with an ellipsis. Keeps at least [`MIN_LABEL`]
/// columns.
fn shorten(text: &str, less: usize) -> String {
    let columns = columns_of(text);
    if less == 0 || columns <= MIN_LABEL {
        return text.to_owned();
    }
    let kept = columns.saturating_sub(less).max(MIN_LABEL);
    cut(text, kept - 1) + "\u{2026}"
}

fn columns_of(text: &str) -> usize {
    text.chars().map(|c| c.width().unwrap_or(0)).sum()
}

/// The beginning of a text that fits into this many columns.
fn cut(text: &str, columns: usize) -> String {
    let mut used = 0;
    let fits = |c: &char| {
        used += c.width().unwrap_or(0);
        used <= columns
    };
    text.chars().take_while(fits).collect()
}

/// A thread that probes the members as an observer. It takes no place in the queue.
struct Prober {
    thread: Thread,
    is_over: Arc<AtomicBool>,
}

impl Prober {
    fn start(client: Client, wanted: Wanted, has_line: bool, outbox: Outbox) -> Option<Self> {
        let is_over = Arc::new(AtomicBool::new(false));
        let over = is_over.clone();
        let asking = threads::start("prober", move || {
            let mut pause = FIRST / 2;
            loop {
                std::thread::park_timeout(pause);
                if over.load(Ordering::Acquire) {
                    return;
                }
                if deferral::left().is_some()
                    && let Ok(found) = wanted.pause(&client, PONG_WAIT)
                {
                    deferral::shorten(found.map_or(Duration::ZERO, |(_, pause)| pause.left));
                }
                let members = wanted.ask_for_obstacles(&client, PONG_WAIT).map(Box::new);
                let count =
                    members.as_ref().map_or(0, |found| found.members.len()).max(wanted.count());
                let least = if has_line { EVERY } else { (pause * 2).clamp(EVERY, RARELY) };
                pause = least.max(PER_MEMBER * u32::try_from(count).unwrap_or(u32::MAX));
                if !outbox.send(News::Members(members)) {
                    return;
                }
            }
        });
        Some(Self { thread: asking.ok()?.thread().clone(), is_over })
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::tests::member;

    #[test]
    fn the_line_shows_the_place_and_the_holder() {
        let members =
            [member("a", State::Held), member("b", State::Waiting), member("c", State::Waiting)];
        assert_eq!(place(&members, "c").as_deref(), Some("2 of 2 in the queue"));
        assert_eq!(place(&members, "d"), None);
        assert_eq!(holder_text(&members, "c", 66_000, 0), "held by reporter (host:7) for 1m 5s");
        assert_eq!(holder_text(&members[1..], "c", 66_000, 0), "not held");
        let two = [members[0].clone(), members[0].clone()];
        assert_eq!(holder_text(&two, "c", 500, 0), "held by reporter (host:7) and another for 0s");
    }

    #[test]
    fn a_label_is_shortened_first() {
        let members = [member("a", State::Held)];
        assert_eq!(holder_text(&members, "c", 66_000, 2), "held by repor… (host:7) for 1m 5s");
        assert_eq!(holder_text(&members, "c", 66_000, 99), "held by rep… (host:7) for 1m 5s");
        assert_eq!(shorten("日本語だ", 1), "日本語…");
        assert_eq!(shorten("abcd", 3), "abcd");
    }

    #[test]
    fn a_text_is_cut_by_columns_not_by_characters() {
        assert_eq!(cut("waiting", 4), "wait");
        assert_eq!(cut("日本語", 5), "日本");
        assert_eq!(cut("e\u{301}a", 1), "e\u{301}");
    }
}
