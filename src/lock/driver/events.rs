//! A queue of events that the application fetches. It replaces callbacks for programs with an event
//! loop, and for languages that cannot run callbacks on foreign threads. Beyond 4096 events it
//! keeps only the latest result of each kind and the latest loss of each lock, and counts the other
//! events.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::panic::RefUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::base::descriptors;
use crate::base::error::{Error, Result, Status};
use crate::base::log_entry::LogEntry;
use crate::base::loss::Loss;
use crate::base::mutex::{MutexGuard, lock};
use crate::base::once::OnceBox;
use crate::base::passing::{is_passing, retry_at_once};
use crate::lock::state::HoldId;
use crate::redis::transport::await_descriptor;
use crate::runtime::retry_later;

/// The number of events at which the queue is full. Beyond it, the queue still keeps the latest
/// result of an acquire and the latest loss of each lock.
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
    /// The latest acquire of the lock at the time of the event.
    pub(super) hold: HoldId,
    pub(crate) tag_owner: Option<Arc<TagOwner>>,
    /// The queue numbers its events in their order, from 1.
    pub(super) serial: u64,
}

/// Keeps a lock's tag from being given to another lock. Each event shares it, so that a program
/// which handles an event late cannot take it for that of a newer lock.
pub(crate) type TagOwner = dyn Debug + Send + Sync + RefUnwindSafe;

impl Event {
    fn without_lock(kind: EventKind) -> Self {
        Self { kind, name: String::new(), tag: 0, hold: HoldId(0), tag_owner: None, serial: 0 }
    }

    fn is_grant_of(&self, hold: HoldId) -> bool {
        self.hold == hold && matches!(self.kind, EventKind::Acquired(Ok(())))
    }
}

/// The kind of an event.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EventKind {
    /// A started acquire has ended. A grant turns into `Cancelled` if the program releases it and
    /// begins a newer acquire before it fetches this event.
    Acquired(Result<()>),
    /// A held lock is lost. If an event reports the grant, that event comes first.
    Lost(Loss),
    /// An acquire of this lock has reaped (disconnected) an unresponsive holder or waiter. The
    /// string is that client's holder ID, if it is known.
    Reaped(Option<String>),
    /// An acquire has a problem with the server and continues. Reported once for each kind of
    /// problem.
    Trouble(Error),
    /// This number of `Reaped` and `Trouble` events was dropped, because the queue was full. A
    /// result or a loss is dropped only if the program acquires the lock again without fetching it,
    /// and a later one of that lock replaces it.
    Overflow(u64),
    /// A line of the log. Only the queue that the C interface has for the log gets these.
    #[doc(hidden)]
    Log(Box<LogEntry>),
    /// A verification that the C interface has started for this hold has ended.
    #[doc(hidden)]
    Verified(u64, Result<()>),
    /// A release that the C interface has started for this hold has ended.
    #[doc(hidden)]
    Released(u64, Result<()>),
}

/// A lock object as the source of events. It knows which of them the program still wants.
#[derive(Default)]
pub(super) struct EventSource {
    /// The events of acquires with a lower number are unwanted.
    first_wanted: AtomicU64,
    /// The serial number of its latest event. The queue's mutex guards it.
    latest: AtomicU64,
}

impl EventSource {
    /// No acquire has such a high number, so no event is wanted.
    const CLOSED: u64 = u64::MAX;

    pub(super) fn close(&self) {
        self.first_wanted.store(Self::CLOSED, Ordering::Release);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.first_wanted.load(Ordering::Acquire) == Self::CLOSED
    }

    /// Makes the events of this acquire unwanted, and those of all earlier ones.
    pub(super) fn mute(&self, hold: HoldId) {
        self.first_wanted.fetch_max(hold.0 + 1, Ordering::AcqRel);
    }

    fn wants(&self, event: &Event) -> bool {
        event.hold.0 >= self.first_wanted.load(Ordering::Acquire)
    }

    fn address(&self) -> LockAddress {
        std::ptr::from_ref(self).addr()
    }
}

/// The events of a client and its locks. The queue exists only after the application has asked for
/// it.
#[derive(Debug, Default)]
pub(crate) struct EventQueue(OnceBox<Arc<Events>>);

impl EventQueue {
    /// Returns the queue, and creates it at the first call.
    pub(crate) fn open(&self) -> Result<&Arc<Events>> {
        if let Some(events) = self.0.get() {
            return Ok(events);
        }
        let new = Events::new()?;
        Ok(self.0.get_or_init(|| new.clone()))
    }

    /// The queue, if the program has asked for it.
    pub(crate) fn get(&self) -> Option<&Arc<Events>> {
        self.0.get()
    }
}

/// A bounded queue of events, with a pipe that is readable while the queue is not empty.
#[derive(Debug)]
pub(crate) struct Events {
    queue: Mutex<QueuedEvents>,
    reader: PipeReader,
    writer: PipeWriter,
}

#[derive(Debug, Default)]
struct QueuedEvents {
    /// The oldest events, up to [`MAX_EVENTS`].
    events: VecDeque<(Topic, Event)>,
    /// The events that wait for room in `events`.
    backlog: EventBacklog,
    /// The serial number of the latest event.
    latest: u64,
    closed: bool,
}

impl QueuedEvents {
    fn push(&mut self, topic: Topic, event: Event) {
        if self.events.len() < MAX_EVENTS {
            self.events.push_back((topic, event));
        } else {
            self.backlog.push(topic, event);
        }
    }

    fn pop(&mut self) -> Option<Event> {
        let (_, event) = self.events.pop_front()?;
        self.refill();
        Some(event)
    }

    fn forget(&mut self, source: &EventSource) {
        let topics =
            [Topic::Result, Topic::Verification, Topic::Release, Topic::Loss, Topic::Notice]
                .map(|topic| topic(source.address()));
        self.events.retain(|(topic, event)| !topics.contains(topic) || source.wants(event));
        for topic in topics {
            if self.backlog.get(topic).is_some_and(|event| !source.wants(event)) {
                self.backlog.remove(topic);
            }
        }
        self.refill();
    }

    fn grant_of(&mut self, source: &EventSource, hold: HoldId) -> Option<&mut Event> {
        let in_backlog = self.backlog.get(Topic::Result(source.address()));
        let others = self.events.iter_mut().rev().map(|(_, event)| event);
        in_backlog.into_iter().chain(others).find(|event| event.is_grant_of(hold))
    }

    fn refill(&mut self) {
        let room = MAX_EVENTS - self.events.len();
        self.events.extend(std::iter::from_fn(|| self.backlog.pop()).take(room));
    }
}

/// The kind of an event, and its lock. The lock's tag would not do here, because the program may
/// give several locks the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Result(LockAddress),
    Verification(LockAddress),
    Release(LockAddress),
    Loss(LockAddress),
    /// Something that does not change the state of the lock.
    Notice(LockAddress),
    Overflow,
}

impl Topic {
    fn of(event: &Event, lock: LockAddress) -> Self {
        match event.kind {
            EventKind::Acquired(_) => Self::Result(lock),
            EventKind::Verified(..) => Self::Verification(lock),
            EventKind::Released(..) => Self::Release(lock),
            EventKind::Lost(_) => Self::Loss(lock),
            EventKind::Reaped(_) | EventKind::Trouble(_) | EventKind::Log(_) => Self::Notice(lock),
            EventKind::Overflow(_) => Self::Overflow,
        }
    }
}

/// The events that did not fit into the queue, in order. For each lock, only the latest event of
/// each kind (`Topic`) is kept. Events that change no lock's state, such as log lines, are dropped
/// and counted. So the number of locks bounds the size.
#[derive(Debug, Default)]
struct EventBacklog {
    by_position: BTreeMap<u64, (Topic, Event)>,
    positions: BTreeMap<Topic, u64>,
}

impl EventBacklog {
    fn push(&mut self, topic: Topic, event: Event) {
        if let Topic::Notice(_) = topic {
            return self.count_dropped();
        }
        if self.remove(topic).is_some() {
            self.count_dropped();
        }
        self.append(topic, event);
    }

    fn count_dropped(&mut self) {
        let before = match self.remove(Topic::Overflow) {
            Some(Event { kind: EventKind::Overflow(dropped), .. }) => dropped,
            _ => 0,
        };
        let kind = EventKind::Overflow(before + 1);
        self.append(Topic::Overflow, Event::without_lock(kind));
    }

    fn append(&mut self, topic: Topic, event: Event) {
        let position = self.by_position.last_key_value().map_or(0, |(last, _)| last + 1);
        self.positions.insert(topic, position);
        self.by_position.insert(position, (topic, event));
    }

    fn get(&mut self, topic: Topic) -> Option<&mut Event> {
        self.by_position.get_mut(self.positions.get(&topic)?).map(|(_, event)| event)
    }

    fn remove(&mut self, topic: Topic) -> Option<Event> {
        let position = self.positions.remove(&topic)?;
        self.by_position.remove(&position).map(|(_, event)| event)
    }

    fn pop(&mut self) -> Option<(Topic, Event)> {
        let (_, (topic, event)) = self.by_position.pop_first()?;
        self.positions.remove(&topic);
        Some((topic, event))
    }
}

/// Identifies a lock object by the address of its [`EventSource`]. Closing removes its events,
/// before the address can be reused.
type LockAddress = usize;

impl Events {
    pub(crate) fn new() -> Result<Arc<Self>> {
        let failed = |error: io::Error| {
            descriptors::failure(&error, Status::Internal, "no descriptor for events")
        };
        let (reader, writer) = io::pipe().map_err(failed)?;
        let reader = descriptors::above_standard_streams(reader).map_err(failed)?;
        let writer = descriptors::above_standard_streams(writer).map_err(failed)?;
        for end in [reader.as_fd(), writer.as_fd()] {
            rustix::io::ioctl_fionbio(end, true).map_err(|error| failed(error.into()))?;
        }
        Ok(Arc::new(Self { queue: Mutex::default(), reader, writer }))
    }

    /// The descriptor. The application may only poll it for reading.
    pub(crate) fn descriptor(&self) -> RawFd {
        self.reader.as_raw_fd()
    }

    /// Adds an event, unless it is unwanted. So none that [`forget`](Self::forget) would have
    /// removed comes after that call.
    pub(super) fn push(self: &Arc<Self>, event: Event, source: &EventSource) {
        let mut queue = lock(&self.queue);
        if queue.closed || !source.wants(&event) {
            return;
        }
        queue.latest += 1;
        let serial = queue.latest;
        source.latest.store(serial, Ordering::Relaxed);
        queue.push(Topic::of(&event, source.address()), Event { serial, ..event });
        if queue.events.len() == 1 {
            self.raise(queue);
        }
    }

    /// Adds an event that belongs to no lock object.
    pub(crate) fn push_without_lock(self: &Arc<Self>, kind: EventKind) {
        static NO_LOCK: EventSource =
            EventSource { first_wanted: AtomicU64::new(0), latest: AtomicU64::new(0) };
        self.push(Event::without_lock(kind), &NO_LOCK);
    }

    /// Waits for the next event. `None` if none comes before the given time. Fails if the client is
    /// freed.
    pub(crate) fn next(&self, until: Option<Instant>) -> Result<Option<Event>> {
        loop {
            let mut queue = lock(&self.queue);
            if queue.closed {
                return Err(Error::new(Status::Invalid, "the client was freed before"));
            }
            if let Some(event) = queue.pop() {
                self.lower_if(queue.events.is_empty());
                return Ok(Some(event));
            }
            drop(queue);
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            if left == Some(Duration::ZERO) {
                return Ok(None);
            }
            await_descriptor(&self.reader, left);
        }
    }

    /// Removes the unwanted events of a lock.
    pub(super) fn forget(&self, source: &EventSource) {
        let mut queue = lock(&self.queue);
        // Usually the program has fetched all events of the lock, and the queue has only later ones.
        let latest = source.latest.load(Ordering::Relaxed);
        if queue.events.front().is_none_or(|(_, oldest)| latest < oldest.serial) {
            return;
        }
        queue.forget(source);
        self.lower_if(queue.events.is_empty());
    }

    /// Turns the event of this grant into a failure. Returns `false` if the queue does not have
    /// that event, for example because the program has fetched it.
    pub(super) fn revoke_grant(&self, source: &EventSource, hold: HoldId) -> bool {
        let mut queue = lock(&self.queue);
        let Some(event) = queue.grant_of(source, hold) else { return false };
        let text = "the lock was granted, but released before this event was fetched";
        event.kind = EventKind::Acquired(Err(Error::new(Status::Cancelled, text)));
        true
    }

    /// Closes the queue, and wakes the threads that wait for an event.
    pub(crate) fn close(self: &Arc<Self>) {
        let mut queue = lock(&self.queue);
        *queue = QueuedEvents { closed: true, ..QueuedEvents::default() };
        self.raise(queue);
    }

    /// Makes the pipe readable. If the system has no memory for that, the keep-alive thread tries
    /// again, or the program would never fetch the events.
    fn raise(self: &Arc<Self>, queue: MutexGuard<'_, QueuedEvents>) {
        if self.try_raise(&queue) {
            return;
        }
        drop(queue);
        let own = Arc::downgrade(self);
        let _ =
            retry_later(move || own.upgrade().is_none_or(|own| own.try_raise(&lock(&own.queue))));
    }

    /// Returns `false` if the pipe still has to be made readable.
    fn try_raise(&self, queue: &QueuedEvents) -> bool {
        if queue.events.is_empty() && !queue.closed {
            return true;
        }
        !retry_at_once(|| (&self.writer).write(&[1])).is_err_and(|error| is_passing(&error))
    }

    /// Empties the pipe. A read of a pipe fails only if it finds nothing.
    fn lower_if(&self, empty: bool) {
        let mut bytes = [0; 8];
        // Each late write of `raise` can add a byte.
        while empty && (&self.reader).read(&mut bytes).is_ok_and(|count| count == bytes.len()) {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::loss::LossReason;

    fn event(tag: usize) -> Event {
        Event { tag, hold: HoldId(1), ..Event::without_lock(EventKind::Acquired(Ok(()))) }
    }

    fn notice(tag: usize) -> Event {
        Event { kind: EventKind::Reaped(None), ..event(tag) }
    }

    fn loss(tag: usize) -> Event {
        let loss = Loss::of(LossReason::Disconnected, &Error::new(Status::Disconnected, "closed"));
        Event { kind: EventKind::Lost(loss), ..event(tag) }
    }

    fn tags(events: &Events) -> Vec<usize> {
        std::iter::from_fn(|| next(events)).map(|event| event.tag).collect()
    }

    fn push(events: &Arc<Events>, tag: usize) {
        events.push(event(tag), &EventSource::default());
    }

    fn close(events: &Events, lock: &EventSource) {
        lock.close();
        events.forget(lock);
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
        for tag in 0..MAX_EVENTS + 3 {
            events.push(notice(tag), &EventSource::default());
        }
        for tag in 0..MAX_EVENTS {
            assert_eq!(next(&events).unwrap().tag, tag);
        }
        push(&events, 7);
        assert!(matches!(next(&events).unwrap().kind, EventKind::Overflow(3)));
        assert_eq!(next(&events).unwrap().tag, 7);
        assert!(!is_raised(&events));
    }

    #[test]
    fn a_full_queue_keeps_the_result_and_the_loss_of_every_lock_in_order() {
        let events = Events::new().unwrap();
        let locks: Vec<_> = (0..2 * MAX_EVENTS).map(|_| EventSource::default()).collect();
        for (at, lock) in locks.iter().enumerate() {
            events.push(event(2 * at), lock);
            events.push(loss(2 * at + 1), lock);
        }
        close(&events, &locks[0]);
        close(&events, locks.last().unwrap());
        assert!(tags(&events).into_iter().eq(2..2 * locks.len() - 2));
        assert!(!is_raised(&events));
    }

    #[test]
    fn the_queue_of_a_program_that_never_fetches_stays_bounded() {
        let (events, lock) = (Events::new().unwrap(), EventSource::default());
        for round in 0..=MAX_EVENTS {
            events.push(event(round), &lock);
            events.push(loss(round + 1), &lock);
            events.push(notice(round), &lock);
        }
        assert_eq!(tags(&events)[MAX_EVENTS..], [MAX_EVENTS, MAX_EVENTS + 1, 0]);
    }

    #[test]
    fn events_of_a_closed_lock_are_removed() {
        let events = Events::new().unwrap();
        let locks = [EventSource::default(), EventSource::default()];
        // Both locks have the same tag.
        for at in [0, 1, 0] {
            events.push(event(7), &locks[at]);
        }
        close(&events, &locks[0]);
        assert_eq!(next(&events).unwrap().tag, 7);
        assert!(!is_raised(&events) && next(&events).is_none());
    }

    #[test]
    fn muting_an_acquire_spares_the_events_of_a_later_one_also_in_a_full_queue() {
        for others in [0, MAX_EVENTS] {
            let events = Events::new().unwrap();
            let lock = EventSource::default();
            (0..others).for_each(|_| push(&events, 0));
            events.push(loss(1), &lock);
            events.push(Event { hold: HoldId(2), ..event(2) }, &lock);
            lock.mute(HoldId(1));
            events.forget(&lock);
            events.push(loss(3), &lock);
            assert_eq!(tags(&events)[others..], [2]);
        }
    }

    #[test]
    fn only_the_named_grant_is_revoked_also_in_a_full_queue() {
        for others in [0, MAX_EVENTS] {
            let events = Events::new().unwrap();
            let lock = EventSource::default();
            (0..others).for_each(|_| push(&events, 0));
            events.push(Event { hold: HoldId(2), ..event(2) }, &lock);
            assert!(!events.revoke_grant(&lock, HoldId(3)));
            assert!(events.revoke_grant(&lock, HoldId(2)));
            let failures = std::iter::from_fn(|| next(&events))
                .filter(|event| matches!(event.kind, EventKind::Acquired(Err(_))));
            assert!(failures.map(|event| event.tag).eq([2]));
        }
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
