//! Writes to standard error on a thread of its own.
//!
//! A write there blocks if the pipe is full or the terminal is paused. The threads that watch a
//! held lock must not block, so they only queue their texts.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::threads;

/// The most texts that can be queued. That is enough for the log of a busy second.
const MAX_TEXTS: usize = 1024;
const SETTLE_LIMIT: Duration = Duration::from_millis(200);
const FINISH_LIMIT: Duration = Duration::from_secs(1);

static WRITER: Writer = Writer {
    queue: Mutex::new(Queue {
        texts: VecDeque::new(),
        is_started: false,
        is_writing: false,
        left_out: 0,
    }),
    changed: Condvar::new(),
};

struct Writer {
    queue: Mutex<Queue>,
    /// Signalled when a text is queued, and when one is written.
    changed: Condvar,
}

struct Queue {
    texts: VecDeque<Text>,
    is_started: bool,
    is_writing: bool,
    /// The number of texts that were dropped because the queue was full.
    left_out: usize,
}

enum Text {
    /// A line of a message or of the log. It is dropped if the queue is full.
    Line(String),
    /// The status line of a terminal. A newer one replaces an older one that is the last text in
    /// the queue.
    StatusLine(String),
}

/// Queues a whole line, with its newline.
pub fn line(text: String) {
    WRITER.put(Text::Line(text));
}

/// Queues a text that redraws or erases the status line.
pub fn status_line(text: String) {
    WRITER.put(Text::StatusLine(text));
}

/// Waits until the queue is written, but at most 200 ms. Call this before an output that has to
/// come later.
pub fn settle() {
    WRITER.drain(SETTLE_LIMIT);
}

/// Waits until the queue is written, but at most 1 s. Call this at the end of the process.
pub fn finish() {
    WRITER.drain(FINISH_LIMIT);
}

impl Writer {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn put(&'static self, text: Text) {
        let mut queue = self.lock();
        if !queue.is_started {
            queue.is_started = threads::start("stderr", || self.write()).is_ok();
        }
        if !queue.is_started {
            // No thread could be started, so write directly. That may block, but is better than no
            // message.
            write_out(&text.into_string());
            return;
        }
        queue.put(text);
        self.changed.notify_all();
    }

    fn drain(&self, limit: Duration) {
        let is_busy = |queue: &mut Queue| queue.is_writing || !queue.texts.is_empty();
        let _ = self.changed.wait_timeout_while(self.lock(), limit, is_busy);
    }

    fn write(&self) {
        let mut queue = self.lock();
        loop {
            let Some(text) = queue.take() else {
                queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            queue.is_writing = true;
            drop(queue);
            write_out(&text);
            queue = self.lock();
            queue.is_writing = false;
            self.changed.notify_all();
        }
    }
}

/// Makes one write for each text: other processes may write to standard error too, and lines must
/// not mix.
fn write_out(text: &str) {
    let _ = portalock::retry_at_once(|| io::stderr().write_all(text.as_bytes()));
}

impl Text {
    fn into_string(self) -> String {
        match self {
            Self::Line(text) | Self::StatusLine(text) => text,
        }
    }
}

impl Queue {
    fn put(&mut self, text: Text) {
        if let (Text::StatusLine(_), Some(Text::StatusLine(last))) = (&text, self.texts.back_mut())
        {
            let Text::StatusLine(text) = text else { return };
            *last = text;
        } else if self.texts.len() < MAX_TEXTS {
            self.texts.push_back(text);
        } else {
            self.left_out += 1;
        }
    }

    fn take(&mut self) -> Option<String> {
        let text = self.texts.pop_front().map(Text::into_string);
        if text.is_some() || self.left_out == 0 {
            return text;
        }
        let left_out = std::mem::take(&mut self.left_out);
        Some(format!(
            "portalock: {left_out} messages were dropped, because standard error was not read in time\n"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue() -> Queue {
        Queue { texts: VecDeque::new(), is_started: true, is_writing: false, left_out: 0 }
    }

    #[test]
    fn a_newer_status_line_replaces_an_older_one() {
        let mut queue = queue();
        queue.put(Text::StatusLine("1".to_owned()));
        queue.put(Text::StatusLine("2".to_owned()));
        queue.put(Text::Line("said".to_owned()));
        queue.put(Text::StatusLine("3".to_owned()));
        let taken: Vec<_> = std::iter::from_fn(|| queue.take()).collect();
        assert_eq!(taken, ["2", "said", "3"]);
    }

    #[test]
    fn dropped_messages_are_counted() {
        let mut queue = queue();
        for _ in 0..MAX_TEXTS + 2 {
            queue.put(Text::Line("said".to_owned()));
        }
        let taken: Vec<_> = std::iter::from_fn(|| queue.take()).collect();
        assert_eq!(taken.len(), MAX_TEXTS + 1);
        assert!(taken[MAX_TEXTS].contains(" 2 messages"), "{taken:?}");
    }
}
