//! A queue of events that the application fetches. It replaces callbacks for programs with an event loop, and for
//! languages that cannot run callbacks on foreign threads.

use std::collections::VecDeque;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::base::descriptors;
use crate::base::error::{Error, Result, Status};
use crate::base::loss::Loss;
use crate::base::mutex::lock;
use crate::transport::await_descriptor;

/// The greatest number of events that the queue keeps.
pub const MAX_EVENTS: usize = 4096;

/// An event of a client or a lock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Event {
    /// What has happened.
    pub kind: EventKind,
    /// The name of the lock. Empty for an overflow.
    pub name: String,
    /// The tag of the lock ([`Lock::set_tag`](crate::Lock::set_tag)).
    pub tag: usize,
}

/// The kind of an event.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EventKind {
    /// A started acquire has ended.
    Acquired(Result<()>),
    /// A held lock is lost. If an event reports the grant, that event comes first.
    Lost(Loss),
    /// An acquire of this lock has ended the connection of a silent member. The text is the member's id, if it is
    /// known.
    Reaped(Option<String>),
    /// An acquire has a problem with the server and continues. Reported once for each kind of problem.
    Trouble(Error),
    /// This number of events was dropped, because the queue was full. Check the state of every lock.
    Overflow(u64),
}

/// The events of a client and its locks. The queue exists only after the application has asked for it.
#[derive(Debug, Default)]
pub(crate) struct EventQueue(OnceLock<Events>);

impl EventQueue {
    /// Returns the queue, and creates it at the first call.
    pub(crate) fn open(&self) -> Result<&Events> {
        if let Some(events) = self.0.get() {
            return Ok(events);
        }
        let new = Events::new()?;
        Ok(self.0.get_or_init(|| new))
    }

    /// The queue, if it exists.
    pub(crate) fn get(&self) -> Option<&Events> {
        self.0.get()
    }
}

/// A bounded queue. Its descriptor can be read while the queue has events.
#[derive(Debug)]
pub(crate) struct Events {
    queue: Mutex<Queue>,
    reader: PipeReader,
    writer: PipeWriter,
}

#[derive(Debug, Default)]
struct Queue {
    /// Each event with its lock, or without one for an overflow. Tags do not tell locks apart, because the application
    /// chooses them.
    events: VecDeque<(Option<LockAddress>, Event)>,
    closed: bool,
}

/// Identifies a lock that is not closed: the address of its field that says so.
type LockAddress = usize;

impl Events {
    pub(crate) fn new() -> Result<Self> {
        let failed = |error: io::Error| {
            descriptors::failure(&error, Status::Internal, "no descriptor for events")
        };
        let (reader, writer) = io::pipe().map_err(failed)?;
        let reader = descriptors::above_standard_streams(reader).map_err(failed)?;
        let writer = descriptors::above_standard_streams(writer).map_err(failed)?;
        for descriptor in [reader.as_raw_fd(), writer.as_raw_fd()] {
            // SAFETY: plain calls on a descriptor of this function.
            let flags = unsafe { libc::fcntl(descriptor, libc::F_GETFL) };
            // SAFETY: as above.
            let set = unsafe { libc::fcntl(descriptor, libc::F_SETFL, flags | libc::O_NONBLOCK) };
            if flags < 0 || set < 0 {
                return Err(failed(io::Error::last_os_error()));
            }
        }
        Ok(Self { queue: Mutex::default(), reader, writer })
    }

    /// The descriptor. The application may only poll it for reading.
    pub(crate) fn descriptor(&self) -> RawFd {
        self.reader.as_raw_fd()
    }

    /// Adds an event, unless its lock is closed. So no event of a lock comes after [`forget`](Self::forget).
    pub(crate) fn push(&self, event: Event, lock_closed: &AtomicBool) {
        let mut queue = lock(&self.queue);
        if queue.closed || lock_closed.load(Ordering::Acquire) {
            return;
        }
        let full = queue.events.len() >= MAX_EVENTS;
        match queue.events.back_mut().map(|(_, last)| &mut last.kind).filter(|_| full) {
            Some(EventKind::Overflow(missed)) => *missed += 1,
            Some(_) => {
                let kind = EventKind::Overflow(1);
                queue.events.push_back((None, Event { kind, name: String::new(), tag: 0 }));
            }
            None => queue.events.push_back((Some(address_of(lock_closed)), event)),
        }
        if queue.events.len() == 1 {
            self.raise();
        }
    }

    /// Waits for the next event. `None` if none comes before the given time. Fails if the client is freed.
    pub(crate) fn next(&self, until: Option<Instant>) -> Result<Option<Event>> {
        loop {
            let mut queue = lock(&self.queue);
            if queue.closed {
                return Err(Error::new(Status::Invalid, "the client was freed before"));
            }
            if let Some((_, event)) = queue.events.pop_front() {
                self.lower_if(queue.events.is_empty());
                return Ok(Some(event));
            }
            drop(queue);
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            if left == Some(Duration::ZERO) {
                return Ok(None);
            }
            await_descriptor(self.descriptor(), left);
        }
    }

    /// Removes the events of a closed lock.
    pub(crate) fn forget(&self, lock_closed: &AtomicBool) {
        let mut queue = lock(&self.queue);
        if queue.events.is_empty() {
            return;
        }
        queue.events.retain(|(lock, _)| *lock != Some(address_of(lock_closed)));
        self.lower_if(queue.events.is_empty());
    }

    /// Closes the queue, and wakes the threads that wait for an event.
    pub(crate) fn close(&self) {
        let mut queue = lock(&self.queue);
        queue.closed = true;
        queue.events.clear();
        self.raise();
    }

    // Both functions ignore errors: the pipe has room for the few bytes that can be in it, and a read finds a byte or
    // nothing.
    fn raise(&self) {
        let _ = (&self.writer).write(&[1]);
    }

    fn lower_if(&self, empty: bool) {
        if empty {
            let _ = (&self.reader).read(&mut [0; 8]);
        }
    }
}

fn address_of(lock_closed: &AtomicBool) -> LockAddress {
    std::ptr::from_ref(lock_closed).addr()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(tag: usize) -> Event {
        Event { kind: EventKind::Acquired(Ok(())), name: "name".into(), tag }
    }

    fn push(events: &Events, tag: usize) {
        events.push(event(tag), &AtomicBool::new(false));
    }

    fn is_raised(events: &Events) -> bool {
        let mut entry = libc::pollfd { fd: events.descriptor(), events: libc::POLLIN, revents: 0 };
        // SAFETY: one valid entry.
        unsafe { libc::poll(&mut entry, 1, 0) == 1 }
    }

    fn next(events: &Events) -> Option<Event> {
        events.next(Some(Instant::now())).unwrap()
    }

    #[test]
    fn the_descriptor_is_readable_while_there_are_events() {
        let events = Events::new().unwrap();
        assert!(!is_raised(&events) && next(&events).is_none());
        push(&events, 1);
        push(&events, 2);
        assert!(is_raised(&events));
        assert_eq!(next(&events).unwrap().tag, 1);
        assert!(is_raised(&events));
        assert_eq!(next(&events).unwrap().tag, 2);
        assert!(!is_raised(&events) && next(&events).is_none());
    }

    #[test]
    fn an_overflow_event_counts_the_dropped_events() {
        let events = Events::new().unwrap();
        (0..MAX_EVENTS + 3).for_each(|tag| push(&events, tag));
        (0..MAX_EVENTS).for_each(|tag| assert_eq!(next(&events).unwrap().tag, tag));
        push(&events, 7);
        assert!(matches!(next(&events).unwrap().kind, EventKind::Overflow(3)));
        assert_eq!(next(&events).unwrap().tag, 7);
        assert!(!is_raised(&events));
    }

    #[test]
    fn events_of_a_closed_lock_are_removed() {
        let events = Events::new().unwrap();
        let locks = [AtomicBool::new(false), AtomicBool::new(false)];
        // Both locks have the same tag.
        [0, 1, 0].into_iter().for_each(|at| events.push(event(7), &locks[at]));
        events.forget(&locks[0]);
        assert_eq!(next(&events).unwrap().tag, 7);
        assert!(!is_raised(&events) && next(&events).is_none());
    }

    #[test]
    fn closing_the_queue_wakes_a_waiting_thread() {
        let events = Events::new().unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| events.next(None));
            std::thread::sleep(Duration::from_millis(20));
            events.close();
            assert_eq!(waiting.join().unwrap().unwrap_err().status(), Status::Invalid);
        });
        push(&events, 1);
        assert!(events.next(None).is_err());
    }
}
