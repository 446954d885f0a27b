//! A waiter's ticket for offers. The server offers free slots to the lowest tickets, so that many
//! waiters take theirs side by side. Whatever goes wrong here, the waiter still has its place at
//! the gate.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::config::SemaphoreConfig;
use crate::connection::session::{Inquiry, Question, Response};
use crate::lock::driver::{ConnectionId, Mailbox, Parts, Refused};
use crate::protocol::Names;
use crate::protocol::shape::Role;
use crate::redis::resp::{OfferNews, OfferStep};

/// How often the waiter that holds the gate runs the script for offers. These runs find the slots
/// of holders that have crashed, or have released without running the script.
const FIRST_CALLS_EVERY: Duration = Duration::from_millis(22);
/// After at most this many runs of the script, the gate's holder stops asking for offers, and joins
/// all slots to wait there. For each slot, joining costs the server about as much as two runs.
const FIRST_CALLS: usize = 10;
/// How often other waiters run the script, in case the gate's holder has stalled. The time is
/// multiplied by the waiter's place in the queue, and doubles with each run that finds it at the
/// same place.
const OTHERS_CALL_EVERY: Duration = Duration::from_secs(1);
const MOST_DOUBLINGS: u32 = 6;
/// A release asks the server to offer its slot to a waiter. At random, this many releases in
/// `permits` have it examine all slots instead, because some holders release or crash without
/// asking. So that costs about this many slots for each release, on average.
const SLOTS_PER_RELEASE: usize = 8;
/// For how long a client does without offers after the server has forbidden them.
const FORBIDDEN_FOR: Duration = Duration::from_secs(60);

/// Runs the Lua script that offers a semaphore's free slots to its first waiters, always on the
/// same connection.
pub(super) struct OfferQueue {
    lobby: Arc<Names>,
    connection: ConnectionId,
}

impl OfferQueue {
    pub(super) fn new(config: &SemaphoreConfig, connection: ConnectionId) -> Option<Self> {
        Some(Self { lobby: Arc::new(Role::Lobby.under(&config.plain).ok()?), connection })
    }

    /// After a release, tells the server to offer the released slots to waiters; `slot` is the
    /// first of them. If the hold had several slots, the server is asked to offer all free ones.
    /// The same happens at random after other releases, to find the slots of holders that have
    /// crashed or have released without telling the server.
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

/// One waiter's state in the queue for offers.
pub(super) struct Offers {
    /// Whether the waiter accepts offers. If not, its ticket only keeps later waiters from passing
    /// it.
    takes_offers: bool,
    /// Whether the waiter draws no ticket: the server forbids the script, or there is only one
    /// permit.
    is_off: bool,
    ticket: Option<Ticket>,
    /// How many of the waiter's tickets the server has lost or refused, and when the waiter draws
    /// the next one.
    lost: u32,
    draws_at: Instant,
    /// How many more times the waiter may run the script at the short interval `FIRST_CALLS_EVERY`.
    calls_left: usize,
    /// How many offers the waiter could not use.
    declined: u32,
    /// Whether the server has chosen this waiter to check the holders of the slots.
    pub(super) has_to_check: bool,
    /// How long the server took to answer the latest draw.
    pub(super) round_trip: Duration,
}

/// A waiter's place in the queue for offers. It is lost when the connection on which it was drawn
/// ends.
struct Ticket {
    queue: OfferQueue,
    mailbox: Mailbox,
    asked_at: Instant,
    /// The ticket's number. `None` until the server has answered the request for a ticket.
    number: Option<u64>,
    /// When the latest run of the script was answered. `None` while an answer is outstanding.
    answered_at: Option<Instant>,
    /// When to ask the server for an offer (`OfferStep::Enter`): after drawing the ticket, and
    /// again after declining an offer.
    enters_at: Option<Instant>,
    /// The slot that the server has offered, until the waiter declines it.
    offer: Option<usize>,
    ahead: u64,
    /// How many answers of the server in a row have shown the same number of waiters `ahead`, up to
    /// `MOST_DOUBLINGS`. Each one doubles the time until the waiter runs the script for offers
    /// again.
    stays: u32,
    is_full: bool,
    is_behind_blocked: bool,
    /// Whether this waiter shows later waiters that it is blocked: it waits for holders although
    /// some slots are free. They must not pass it, so they cannot use those slots either.
    is_blocked: bool,
}

impl Offers {
    pub(super) fn new(takes_offers: bool, config: &SemaphoreConfig, now: Instant) -> Self {
        // Offers let several waiters take slots at once, which is of no use with a single permit.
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
            round_trip: Duration::ZERO,
        }
    }

    /// Reads the server's responses, and runs the script for offers if that is due, on the
    /// connection of the inner lock `gate`. With `is_eager` the script runs at short intervals: for
    /// the gate's holder, and for an acquire that does not wait.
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
                    self.round_trip = now - ticket.asked_at;
                    ticket.number = Some(number);
                    ticket.answered_at = Some(now);
                    ticket.enters_at = Some(now);
                }
                Response::Offers(OfferNews::Check) => self.has_to_check = true,
                Response::Offers(OfferNews::Place { ahead, is_full, is_behind_blocked }) => {
                    ticket.is_behind_blocked = is_behind_blocked;
                    ticket.stays = if ahead == ticket.ahead {
                        MOST_DOUBLINGS.min(ticket.stays + 1)
                    } else {
                        0
                    };
                    ticket.answered_at = Some(now);
                    ticket.ahead = ahead;
                    ticket.is_full = is_full;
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

    /// The slot that the server has offered to this waiter.
    pub(super) fn offer(&self) -> Option<usize> {
        self.ticket.as_ref()?.offer
    }

    pub(super) fn takes_offers(&self) -> bool {
        self.takes_offers
    }

    pub(super) fn has_ticket(&self) -> bool {
        self.ticket.is_some()
    }

    /// Whether all slots were held, or offered to earlier waiters, at the latest run of the script.
    pub(super) fn is_full(&self) -> bool {
        self.ticket.as_ref().is_some_and(|ticket| ticket.is_full)
    }

    /// Whether an earlier waiter was waiting for holders at the latest run of the script. Nobody
    /// may pass that waiter.
    pub(super) fn is_behind_blocked(&self) -> bool {
        self.ticket.as_ref().is_some_and(|ticket| ticket.is_behind_blocked)
    }

    /// Tells later waiters whether this one waits for holders to release. If so, later acquires
    /// that do not wait fail at once, even if some slots look free: they must not pass this waiter.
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

    /// Whether an offer is still likely enough that the gate's holder should wait for one, and not
    /// join the slots itself.
    pub(super) fn is_promising(&self) -> bool {
        let may_hear = |ticket: &Ticket| {
            (self.calls_left > 0 || ticket.answered_at.is_none()) && !ticket.mailbox.is_delayed()
        };
        self.takes_offers && self.declined < 2 && self.ticket.as_ref().is_some_and(may_hear)
    }

    /// Rejects the offer, and asks for another. During a pause the server offers the same slot
    /// again and again, so each request is delayed longer.
    pub(super) fn decline(&mut self, now: Instant) {
        if let Some(ticket) = &mut self.ticket {
            let delay = back_off(FIRST_CALLS_EVERY, self.declined);
            ticket.offer = None;
            ticket.is_full = false;
            ticket.enters_at = Some(now + delay);
            self.declined += 1;
        }
    }

    /// Stops accepting offers, but keeps the ticket, so that later waiters cannot pass.
    pub(super) fn refrain(&mut self, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        if std::mem::take(&mut self.takes_offers)
            && let Some(Ticket { queue, number: Some(number), .. }) = &self.ticket
        {
            queue.tell(OfferStep::Refrain(*number), config, parts);
        }
    }

    /// Gives up the ticket. `has_blocked` says that this waiter may have kept free slots from later
    /// waiters. The server is then told to offer those slots.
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

/// A delay that doubles with the number of earlier failures. It is zero if there were none.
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
            asked_at: parts.now(),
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
