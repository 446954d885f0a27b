//! A waiter's ticket for offers. The server offers free slots to the lowest tickets, so that many waiters take theirs side by
//! side. Whatever goes wrong here, the waiter still has its place at the gate.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::config::SemaphoreConfig;
use crate::connection::session::{Inquiry, Question, Response};
use crate::lock::driver::{ConnectionId, Mailbox, Parts, Refused};
use crate::protocol::Names;
use crate::protocol::shape::Role;
use crate::redis::resp::{OfferNews, OfferStep};

/// The time between two calls of the waiter that holds the gate. They find the slots of holders that have crashed, or have
/// left without a call.
const FIRST_CALLS_EVERY: Duration = Duration::from_millis(22);
/// The most such calls. Then it waits at all slots, which costs about as much as two calls for each.
const FIRST_CALLS: usize = 10;
/// The same time for other waiters, in case the first one has stalled. It is multiplied by their place, and doubles with each
/// call that finds them at the same place.
const OTHERS_CALL_EVERY: Duration = Duration::from_secs(1);
const MOST_DOUBLINGS: u32 = 6;
/// At how many slots the script looks for a release, on average.
const SLOTS_PER_RELEASE: usize = 8;
/// For how long a client does without offers after the server has forbidden them.
const FORBIDDEN_FOR: Duration = Duration::from_secs(60);

/// The queue of one semaphore, on one connection.
pub(super) struct OfferQueue {
    lobby: Arc<Names>,
    connection: ConnectionId,
}

impl OfferQueue {
    pub(super) fn new(config: &SemaphoreConfig, connection: ConnectionId) -> Option<Self> {
        Some(Self { lobby: Arc::new(Role::Lobby.under(&config.plain).ok()?), connection })
    }

    /// Has the slots of a release offered, of which this is the first. Some releases have all free slots offered, because not all
    /// holders make this call.
    pub(super) fn pass(&self, slot: u32, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        let is_for_all =
            config.take() > 1 || parts.random() as usize % config.permits() < SLOTS_PER_RELEASE;
        self.tell(
            if is_for_all { OfferStep::Serve(0) } else { OfferStep::Pass(slot) },
            config,
            parts,
        );
    }

    fn question(&self, step: OfferStep, config: &SemaphoreConfig) -> Question {
        Question::Offers { lobby: self.lobby.clone(), permits: config.shape.slots(), step }
    }

    pub(super) fn tell(&self, step: OfferStep, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        let question = self.question(step, config);
        parts.send(
            self.connection,
            Inquiry { gate: config.plain.clone(), question, inquirer: None },
        );
    }
}

/// What a waiter has in the queue.
pub(super) struct Offers {
    /// Otherwise its ticket only keeps later waiters from passing it.
    takes_offers: bool,
    /// Whether it has to do without a ticket.
    is_off: bool,
    ticket: Option<Ticket>,
    /// How many of its tickets the server has lost or refused, and when it draws the next one.
    lost: u32,
    draws_at: Instant,
    /// How many more eager calls it makes.
    calls_left: usize,
    /// How many offers it could not use.
    declined: u32,
    /// Whether the server has chosen it to check the holders.
    pub(super) has_to_check: bool,
}

/// A ticket lasts as long as its connection.
struct Ticket {
    queue: OfferQueue,
    mailbox: Mailbox,
    /// `None` while it is being drawn.
    number: Option<u64>,
    /// When the latest call was answered. `None` while one is on its way.
    answered_at: Option<Instant>,
    /// When it enters the queue, for the first time or again.
    enters_at: Option<Instant>,
    /// Its offer, until it declines it.
    offer: Option<usize>,
    ahead: u64,
    /// How many calls have found it at that place.
    stays: u32,
    is_full: bool,
    is_behind_blocked: bool,
    /// Whether it shows later waiters that it is blocked itself.
    is_blocked: bool,
}

impl Offers {
    pub(super) fn new(takes_offers: bool, config: &SemaphoreConfig, now: Instant) -> Self {
        // A single permit has nothing to be handed out side by side.
        let is_off = config.permits() == 1 && !config.options.resizable
            || config.refusals.has(&Refused::Offers, now);
        Self {
            takes_offers,
            is_off,
            ticket: None,
            lost: 0,
            draws_at: now,
            calls_left: config.permits().min(FIRST_CALLS),
            declined: 0,
            has_to_check: false,
        }
    }

    /// Reads the news, and makes the call that is due. `gate` is the part whose connection it uses. The holder of the gate
    /// `is_eager`, and so is an acquire that does not wait.
    pub(super) fn poll(
        &mut self,
        gate: usize,
        is_eager: bool,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
    ) {
        self.read(config, parts);
        let connection =
            if self.is_off || !parts.is_due(self.draws_at) { None } else { parts.connection(gate) };
        if connection != self.ticket.as_ref().map(|ticket| ticket.queue.connection) {
            self.leave(false, config, parts);
            self.ticket = connection.and_then(|connection| Ticket::draw(config, parts, connection));
        }
        let Some(ticket) = &mut self.ticket else { return };
        let Some((number, answered_at)) = ticket.number.zip(ticket.answered_at) else { return };
        if let Some(time) = ticket.enters_at {
            if parts.is_due(time) {
                ticket.enters_at = None;
                ticket.call(
                    OfferStep::Enter { ticket: number, takes_offers: self.takes_offers },
                    config,
                    parts,
                );
            }
        } else if self.takes_offers && ticket.offer.is_none() && self.calls_left > 0 {
            let place = ticket.ahead.min(3_600) as u32 + 1;
            let gap = if is_eager {
                FIRST_CALLS_EVERY
            } else {
                OTHERS_CALL_EVERY * (place << ticket.stays)
            };
            if parts.is_due(answered_at + gap) {
                self.calls_left -= usize::from(is_eager);
                ticket.call(OfferStep::Serve(number), config, parts);
            }
        }
    }

    fn read(&mut self, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        let (Some(ticket), now) = (&mut self.ticket, parts.now()) else { return };
        while let Some(response) = ticket.mailbox.take() {
            match response {
                Response::Offers(OfferNews::Offer(slot)) => {
                    ticket.offer = ticket.offer.or((slot < config.permits()).then_some(slot));
                }
                Response::Offers(OfferNews::Drawn(number)) => {
                    (ticket.number, ticket.answered_at, ticket.enters_at) =
                        (Some(number), Some(now), Some(now));
                }
                Response::Offers(OfferNews::Check) => self.has_to_check = true,
                Response::Offers(OfferNews::Place { ahead, is_full, is_behind_blocked }) => {
                    ticket.is_behind_blocked = is_behind_blocked;
                    ticket.stays = if ahead == ticket.ahead {
                        MOST_DOUBLINGS.min(ticket.stays + 1)
                    } else {
                        0
                    };
                    (ticket.answered_at, ticket.ahead, ticket.is_full) =
                        (Some(now), ahead, is_full);
                    if is_full || ahead > 0 {
                        parts.note_wait();
                    }
                }
                Response::Offers(OfferNews::Forbidden) => {
                    config.refusals.note(Refused::Offers, now, now + FORBIDDEN_FOR);
                    self.is_off = true;
                }
                _ => {
                    self.draws_at = now + back_off(OTHERS_CALL_EVERY, self.lost);
                    self.lost += 1;
                    return self.leave(false, config, parts);
                }
            }
        }
    }

    /// The slot that it was offered.
    pub(super) fn offer(&self) -> Option<usize> {
        self.ticket.as_ref()?.offer
    }

    pub(super) fn takes_offers(&self) -> bool {
        self.takes_offers
    }

    pub(super) fn has_ticket(&self) -> bool {
        self.ticket.is_some()
    }

    /// Whether all slots were held, or offered to earlier waiters, at its latest call.
    pub(super) fn is_full(&self) -> bool {
        self.ticket.as_ref().is_some_and(|ticket| ticket.is_full)
    }

    /// Whether an earlier waiter was waiting for holders at its latest call. Nobody may pass that one.
    pub(super) fn is_behind_blocked(&self) -> bool {
        self.ticket.as_ref().is_some_and(|ticket| ticket.is_behind_blocked)
    }

    /// Shows later waiters whether it waits for holders.
    pub(super) fn show_blocked(
        &mut self,
        is_blocked: bool,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
    ) {
        if let Some(Ticket { queue, number: Some(ticket), is_blocked: shown, .. }) =
            &mut self.ticket
            && std::mem::replace(shown, is_blocked) != is_blocked
        {
            queue.tell(OfferStep::Block { ticket: *ticket, is_blocked }, config, parts);
        }
    }

    /// Whether the holder of the gate had better wait for an offer than look for itself.
    pub(super) fn is_promising(&self) -> bool {
        let may_hear = |ticket: &Ticket| {
            (self.calls_left > 0 || ticket.answered_at.is_none()) && !ticket.mailbox.is_delayed()
        };
        self.takes_offers && self.declined < 2 && self.ticket.as_ref().is_some_and(may_hear)
    }

    /// Asks for another offer. In a pause the same slot comes again and again, so each request waits longer.
    pub(super) fn decline(&mut self, now: Instant) {
        if let Some(ticket) = &mut self.ticket {
            let delay = back_off(FIRST_CALLS_EVERY, self.declined);
            (ticket.offer, ticket.is_full, ticket.enters_at) = (None, false, Some(now + delay));
            self.declined += 1;
        }
    }

    /// Takes no more offers, and keeps its place.
    pub(super) fn refrain(&mut self, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        if std::mem::take(&mut self.takes_offers)
            && let Some(Ticket { queue, number: Some(number), .. }) = &self.ticket
        {
            queue.tell(OfferStep::Refrain(*number), config, parts);
        }
    }

    /// Gives up the ticket. If it `has_blocked` slots or later waiters, the free slots are offered to those.
    pub(super) fn leave(
        &mut self,
        has_blocked: bool,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
    ) {
        self.show_blocked(false, config, parts);
        let Some(Ticket { queue, number: Some(number), .. }) = self.ticket.take() else { return };
        queue.tell(OfferStep::Leave(number), config, parts);
        if has_blocked {
            queue.tell(OfferStep::Serve(0), config, parts);
        }
    }
}

/// The delay after so many earlier failures. The first one costs no time.
fn back_off(unit: Duration, failures: u32) -> Duration {
    unit * ((1 << failures.min(MOST_DOUBLINGS)) - 1)
}

impl Ticket {
    fn draw(
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        connection: ConnectionId,
    ) -> Option<Self> {
        let (queue, mailbox) =
            (OfferQueue::new(config, connection)?, Mailbox::new(parts, connection));
        let (number, answered_at, enters_at, offer) = Default::default();
        let mut ticket = Self {
            queue,
            mailbox,
            number,
            answered_at,
            enters_at,
            offer,
            ahead: u64::MAX,
            stays: 0,
            is_full: false,
            is_behind_blocked: false,
            is_blocked: false,
        };
        ticket.call(OfferStep::Draw, config, parts);
        Some(ticket)
    }

    fn call(&mut self, step: OfferStep, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        self.answered_at = None;
        self.mailbox.ask(parts, &config.plain, self.queue.question(step, config));
    }
}
