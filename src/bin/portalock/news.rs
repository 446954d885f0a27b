//! The events of `portalock run`: signals, events of the lock, and answers of the server. One
//! thread waits for all of them.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use portalock::{Client, Error, EventKind, Loss, Status};
use rustix::process::Signal;

use crate::exit;
use crate::failure::Failure;
use crate::obstacles::Obstacles;
use crate::service::EndRequests;
use crate::signals::{Notice, Signals};

/// An event that `portalock run` handles.
pub enum News {
    /// This process has received a signal.
    Signal(Notice),
    /// The acquire has ended, with the lock or with an error.
    Acquired(Result<(), Error>),
    /// The release has ended.
    Released(Result<(), Error>),
    /// The lock is lost.
    Lost(Loss),
    /// The acquire has a problem with the server, and goes on trying.
    Trouble(Error),
    /// A problem that the acquire has reported, and the result of the `PING` that was then sent to
    /// the server.
    Ping(Error, Result<(), Error>),
    /// The acquire has to wait for the pause of a new master.
    Paused,
    /// The members and the period that keep this run waiting, as an observer has found them.
    Members(Result<Box<Obstacles>, Error>),
}

/// Collects signals, the lock's events and the results of other threads in one queue.
pub struct Inbox {
    client: Client,
    signals: Signals,
    /// The events of other threads.
    receiver: Receiver<News>,
    outbox: Outbox,
    /// The events that have come and were not returned yet.
    arrived: VecDeque<News>,
    end_requests: EndRequests,
    asked_to_end_by: Option<Notice>,
    has_ctrl_c: bool,
}

/// Sends events from another thread.
#[derive(Clone)]
pub struct Outbox {
    sender: Sender<News>,
    /// A byte here wakes the thread that waits for signals.
    waker: Arc<UnixStream>,
}

impl Outbox {
    /// Sends an event. Returns `false` if nobody receives it any more.
    pub fn send(&self, news: News) -> bool {
        let is_received = self.sender.send(news).is_ok();
        // If this fails, the receiver finds the event at the end of its sleep.
        let _ = portalock::retry_at_once(|| (&*self.waker).write(&[1]));
        is_received
    }
}

impl Inbox {
    /// Starts to receive signals and the client's events.
    ///
    /// # Errors
    /// The process can open no more files.
    pub fn open(client: &Client) -> Result<Self, Failure> {
        client.event_descriptor()?;
        let failed = |error| Failure::of_system(&error, exit::SOFTWARE, "cannot receive signals");
        Self::with_signals(client).map_err(failed)
    }

    fn with_signals(client: &Client) -> io::Result<Self> {
        let (read, write) = UnixStream::pair()?;
        let waker = Arc::new(write.try_clone()?);
        let signals = Signals::with_pipe(read, write)?;
        let (sender, receiver) = mpsc::channel();
        Ok(Self {
            client: client.clone(),
            signals,
            receiver,
            outbox: Outbox { sender, waker },
            arrived: VecDeque::new(),
            end_requests: EndRequests::new(),
            asked_to_end_by: None,
            has_ctrl_c: false,
        })
    }

    /// Starts or stops catching SIGTTIN and SIGTTOU, by which a terminal stops a job in the
    /// background.
    pub fn catch_terminal_stops(&mut self, catches: bool) {
        self.signals.catch_terminal_stops(catches);
    }

    /// Returns the sending end for another thread.
    pub fn outbox(&self) -> Outbox {
        self.outbox.clone()
    }

    /// Whether `next` has returned a signal that asks the run to end.
    pub fn was_asked_to_end(&self) -> bool {
        self.asked_to_end_by.is_some()
    }

    /// The first signal that has asked the run to end.
    pub fn asked_to_end_by(&self) -> Option<Notice> {
        self.asked_to_end_by
    }

    /// Takes back the request to end if it was a SIGHUP that the job has outlived by this time.
    pub fn forget_reloads(&mut self, outlived_by: Duration) {
        if self.end_requests.were_reloads(outlived_by) {
            self.asked_to_end_by = None;
        }
    }

    /// Whether the terminal has sent a SIGINT that the command has not handled.
    pub fn has_ctrl_c(&self) -> bool {
        self.has_ctrl_c
    }

    /// Notes that the command has handled each Ctrl-C so far.
    pub fn forget_ctrl_c(&mut self) {
        self.has_ctrl_c = false;
    }

    /// Calls `ask` again for as long as it times out, unless a signal has asked the run to end.
    /// Events that come meanwhile are dropped.
    pub fn until_answered<T>(&mut self, ask: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
        loop {
            match ask() {
                Err(error) if error.status() == Status::Timeout && !self.was_asked_to_end() => {
                    while self.next(Some(Instant::now())).is_some() {}
                }
                outcome => return outcome,
            }
        }
    }

    /// Drops all queued events but signals. Otherwise, with `--campaign`, the next acquire would
    /// take an event of the closed lock, such as its loss, for its own.
    pub fn forget_lock(&mut self) {
        self.collect();
        self.arrived.retain(|news| matches!(news, News::Signal(_)));
    }

    /// Waits for the next event. Returns `None` if there is none by that time.
    pub fn next(&mut self, until: Option<Instant>) -> Option<News> {
        loop {
            self.collect();
            if let Some(news) = self.arrived.pop_front() {
                if let News::Signal(notice) = news
                    && let Some(end) = self.end_requests.hear(notice)
                {
                    self.asked_to_end_by.get_or_insert(end);
                    self.has_ctrl_c |= end.signal == Signal::INT && end.is_from_system;
                }
                return Some(news);
            }
            if until.is_some_and(|until| until <= Instant::now()) {
                return None;
            }
            self.wait(None, until.map(|until| until.saturating_duration_since(Instant::now())));
        }
    }

    fn collect(&mut self) {
        self.arrived.extend(self.signals.pending().map(News::Signal));
        while let Ok(Some(event)) = self.client.next_event(Some(Duration::ZERO)) {
            self.arrived.extend(match event.kind {
                EventKind::Acquired(outcome) => Some(News::Acquired(outcome)),
                EventKind::Lost(loss) => Some(News::Lost(loss)),
                EventKind::Trouble(error) => Some(News::Trouble(error)),
                _ => None,
            });
        }
        self.arrived.extend(self.receiver.try_iter());
    }

    /// Sleeps until an event may have come, until `other` can be read, or for the time `left`.
    pub fn wait(&self, other: Option<BorrowedFd>, left: Option<Duration>) {
        let Ok(events) = self.client.event_descriptor() else { return };
        // SAFETY: the descriptor belongs to the client, which lives longer than this call.
        let events = unsafe { BorrowedFd::borrow_raw(events) };
        self.signals.wait(&Vec::from_iter(other.into_iter().chain([events])), left);
    }
}
