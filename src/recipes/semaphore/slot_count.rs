//! Counts which locks of a semaphore are in use, without joining them.

use std::time::{Duration, Instant};

use super::config::{PLAIN, SemaphoreConfig};
use crate::base::error::{Error, Result, Status};
use crate::connection::session::{Counts, Question, Response};
use crate::lock::driver::{Limit, Mailbox, Parts};
use crate::protocol::shape::{MAX_PERMITS, NumberedChannels, Role};
use crate::redis::resp::ChannelList;

/// The time before a count that the server has refused is repeated.
const AFTER_REFUSAL: Duration = Duration::from_millis(250);

/// Selects what a client asks the server about a semaphore: on which channels it counts the
/// subscribers, and which keys it checks. The reply is cheapest to read if none of them is in use.
#[derive(Clone, Copy, Default)]
pub(super) struct Scope {
    /// Whether to ask which slots have members, whether any client is at the gate or in its line,
    /// and whether any client is at the size lock for our number of permits.
    pub(super) slots: bool,
    /// Whether to ask for the slots' periods and reservations too. If there are any, it takes a
    /// second round trip to learn which slots have them.
    pub(super) entries: bool,
    /// The size locks, which show whether any client has another number of permits. There is one
    /// for each possible number, so they are most of the cost.
    pub(super) sizes: bool,
    /// Whether to ask if any client is at the gate or in its line. `slots` includes this question.
    pub(super) queue: bool,
}

/// What a count has found.
#[derive(Default)]
pub(super) struct SlotCount {
    /// The slots that look free.
    pub(super) free: Vec<usize>,
    pub(super) has_queue: bool,
    /// The slots that have a member.
    pub(super) used: Vec<usize>,
    /// Whether any client uses the same number of permits as this one.
    pub(super) has_own_size: bool,
    /// Another number of permits that some client has.
    pub(super) other_size: Option<u32>,
}

impl SlotCount {
    /// Fails an acquire that does not wait if too few slots look free, and this client was just
    /// refused a permit. That saves joining all slots only to be refused again.
    pub(super) fn refuse_again(
        &self,
        config: &SemaphoreConfig,
        limit: Limit,
        now: Instant,
    ) -> Result<()> {
        if self.free.len() < config.take() && config.repeats_refusal(limit, now) {
            return Err(Error::new(Status::Locked, "other holders have them"));
        }
        Ok(())
    }
}

/// A request for the number of used slots. It is sent on the connection of the semaphore's inner
/// lock `part`, and sent again if that lock gets another connection.
pub(super) struct Counting {
    part: usize,
    scope: Scope,
    /// Whether the count has a low priority on its connection, because many acquires may send one
    /// at once. `false` for the gate's holder, since the whole queue waits for its count.
    is_of_crowd: bool,
    mailbox: Option<Mailbox>,
    /// When the server has to have answered, and when it may be asked again after a refusal.
    answer_by: Option<Instant>,
    rests_until: Option<Instant>,
    /// The result of the first round trip, kept here while a second one asks which slots have the
    /// entries (reservations or periods) that were counted.
    partial: Option<SlotCount>,
}

impl Counting {
    pub(super) fn new(part: usize, scope: Scope) -> Self {
        Self {
            part,
            scope,
            is_of_crowd: scope.slots && part != PLAIN,
            mailbox: None,
            answer_by: None,
            rests_until: None,
            partial: None,
        }
    }

    /// Restarts the time that the server has for its answer.
    pub(super) fn postpone(&mut self) {
        self.answer_by = None;
    }

    /// Discards the count that was sent, even if its answer has come, so that it is sent again.
    pub(super) fn repeat(&mut self) {
        self.mailbox = None;
    }

    /// Returns the count once it has come. Fails with `Unresponsive` if the server has not answered
    /// within the unavailable timeout, and the acquire's timeout is over too.
    pub(super) fn advance(
        &mut self,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        limit: Limit,
    ) -> Result<Option<SlotCount>> {
        let now = parts.now();
        match self.mailbox.as_ref().and_then(Mailbox::take) {
            Some(Response::Counts(counts)) => {
                self.mailbox = None;
                self.answer_by = None;
                if let Some(count) = self.read(config, counts)? {
                    return Ok(Some(count));
                }
            }
            // A cluster refuses commands with several keys while it moves their hash slot. Count
            // without the entries: acquiring a slot finds its entry anyway.
            Some(Response::Refused(_)) if self.scope.entries => {
                self.mailbox = None;
                self.partial = None;
                self.scope.entries = false;
            }
            Some(Response::Refused(error)) if limit.is_over(now) || !error.is_retryable() => {
                return Err(error);
            }
            Some(_) => {
                self.mailbox = None;
                self.rests_until = Some(now + AFTER_REFUSAL);
            }
            None => {}
        }
        self.ask(config, parts);
        if self.answer_by.is_some_and(|time| time <= now)
            && self.mailbox.as_ref().is_some_and(Mailbox::moves_up)
        {
            self.postpone();
        }
        let answer_by = *self.answer_by.get_or_insert(now + config.patience());
        let is_late = match limit {
            Limit::Once => parts.is_due(answer_by),
            Limit::Until(end) => parts.is_due(answer_by) && parts.is_due(end),
            Limit::None => false,
        };
        if is_late {
            return Err(Error::new(Status::Unresponsive, "the server does not answer"));
        }
        Ok(None)
    }

    /// Sends the count, unless it is on the part's present connection already.
    pub(super) fn ask(&mut self, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        if let Some(connection) = parts.connection(self.part)
            && self.mailbox.as_ref().is_none_or(|asked| asked.connection != connection)
            && self.rests_until.is_none_or(|time| parts.is_due(time))
        {
            let question = self.question(config);
            self.mailbox.insert(Mailbox::new(parts, connection)).ask(
                parts,
                &config.plain,
                question,
            );
        }
    }

    fn question(&self, config: &SemaphoreConfig) -> Question {
        let plain = &*config.plain;
        let slots = 0..config.shape.slots();
        let mut channels = ChannelList::default();
        let mut keys = Vec::new();
        let is_of_crowd = self.is_of_crowd;
        if let Some(count) = &self.partial {
            keys.extend(
                count.free.iter().map(|slot| vec![Role::Slot(*slot as u32).key_under(plain)]),
            );
            return Question::Count { channels, keys, is_of_crowd };
        }
        if self.scope.sizes {
            channels.push_numbered(&NumberedChannels::of_sizes(plain), other_sizes(config));
        }
        if self.scope.queue || self.scope.slots {
            channels.push(plain.line());
            channels.push(plain.channel().into());
        }
        if self.scope.slots {
            channels.push(Role::Size(config.shape).channel_under(plain).as_str().into());
            channels.push_numbered(&NumberedChannels::of_slots(plain), slots.clone());
        }
        if self.scope.entries {
            keys.push(slots.map(|slot| Role::Slot(slot).key_under(plain)).collect());
        }
        Question::Count { channels, keys, is_of_crowd }
    }

    /// Reads the answer to [`question`](Self::question). `None` if a second question has to find
    /// out which slots have entries.
    fn read(
        &mut self,
        config: &SemaphoreConfig,
        Counts { followed, existing }: Counts,
    ) -> Result<Option<SlotCount>> {
        if let Some(mut count) = self.partial.take() {
            let mut entries = existing.into_iter();
            count.free.retain(|_| entries.next() == Some(0));
            return Ok(Some(count));
        }
        let (mut count, mut followed) = (SlotCount::default(), followed.into_iter());
        let mut next = || {
            followed.next().ok_or_else(|| {
                Error::new(Status::Server, "the server has not counted all channels")
            })
        };
        if self.scope.sizes {
            for size in other_sizes(config) {
                if next()? {
                    count.other_size.get_or_insert(size);
                }
            }
        }
        let (line, plain) =
            if self.scope.queue || self.scope.slots { (next()?, next()?) } else { (false, false) };
        count.has_queue = line || plain;
        if self.scope.slots {
            count.has_own_size = next()?;
            for slot in 0..config.permits() {
                let is_used = next()? || plain && config.shape.holds_plain_with(slot as u32);
                if is_used {
                    count.used.push(slot);
                } else {
                    count.free.push(slot);
                }
            }
        }
        match existing[..] {
            [entries] if entries == config.permits() => count.free.clear(),
            [entries] if entries > 0 && !count.free.is_empty() => {
                self.partial = Some(count);
                return Ok(None);
            }
            _ => {}
        }
        Ok(Some(count))
    }
}

fn other_sizes(config: &SemaphoreConfig) -> impl Iterator<Item = u32> {
    let own = config.shape.slots();
    (1..=MAX_PERMITS).filter(move |size| *size != own)
}
