//! The commands of a semaphore's offers, and their replies. `offers.lua` says what they do.

use super::answer::Reply;
use super::commands::{Commands, words};
use super::expect::Expect;
use super::refusal::Reason;
use super::writer::Word;
use crate::base::lua::{Script, lua};
use crate::protocol::shape::Role;
use crate::protocol::{Name, Names};

pub(super) static OFFERS: Script = Script::new(lua!("offers.lua"));

/// The high bits of the number (the "token") in the name of each waiter's channel. The channels for
/// pongs and for the tickets of a line are named by such numbers too, but with other high bits, so
/// the names cannot collide.
const TOKENS: u128 = 1 << 96;

/// Replaces the number of permits in a channel's name. A waiter subscribes to that channel to show
/// that it is blocked: see [`OfferStep::Block`].
const BLOCKED: u32 = u32::MAX;

/// What a client does in the queue for offers.
#[derive(Clone, Copy, Debug)]
pub enum OfferStep {
    /// Draws a ticket.
    Draw,
    /// Begins to wait with this ticket, or asks for another offer.
    Enter { ticket: u64, takes_offers: bool },
    /// Makes the server offer the free slots to the first waiters, and asks how many waiters come
    /// before this ticket. A client without a ticket passes 0.
    Serve(u64),
    /// Makes the server offer this slot, which the client has just released.
    Pass(u32),
    /// Stops the offers to the waiter with this ticket. The waiter keeps its place in the queue.
    Refrain(u64),
    /// Shows whether this waiter is blocked: it waits for holders although slots are free, and
    /// later waiters cannot use them either.
    Block { ticket: u64, is_blocked: bool },
    /// Gives up this ticket, and its offer.
    Leave(u64),
}

/// A channel that the waiter with this ticket subscribes to. Offers arrive on the one with
/// `size` 0. With the semaphore's number of permits as `size`, the subscription shows that the
/// waiter takes offers. With [`BLOCKED`], it shows that the waiter is blocked.
pub(crate) fn offer_channel(lobby: &Names, ticket: u64, size: u32) -> Name<'_> {
    lobby.token_channel(TOKENS | u128::from(size) << 64 | u128::from(ticket))
}

impl Commands {
    /// Adds the commands for one step in a semaphore's queue. The keys of the slots are named after
    /// `gate`. The queue's key and channels are named after `lobby`, the lock that clients hold as
    /// readers while they look for a slot.
    pub(crate) fn offer_step(
        &mut self,
        gate: &Names,
        lobby: &Names,
        permits: u32,
        step: OfferStep,
    ) {
        let channels = |ticket| [0, permits].map(|size| offer_channel(lobby, ticket, size));
        let (word, ticket, slots) = match step {
            OfferStep::Draw => ("draw", 0, 0..0),
            OfferStep::Enter { ticket, takes_offers } => {
                self.subscribe(&channels(ticket)[..=usize::from(takes_offers)]);
                ("enter", ticket, 0..permits)
            }
            OfferStep::Serve(ticket) => ("serve", ticket, 0..permits),
            OfferStep::Pass(slot) => ("serve", 0, slot..slot + 1),
            OfferStep::Refrain(ticket) => return self.leave_line(&channels(ticket)[1..], false),
            OfferStep::Block { ticket, is_blocked } => {
                let channel = [offer_channel(lobby, ticket, BLOCKED)];
                return if is_blocked {
                    self.subscribe(&channel)
                } else {
                    self.leave_line(&channel, false)
                };
            }
            OfferStep::Leave(ticket) => return self.leave_line(&channels(ticket), false),
        };
        let entries: Vec<_> = slots.clone().map(|slot| Role::Slot(slot).key_under(gate)).collect();
        let mut keys = vec![Word::from(lobby.ticket_key())];
        keys.extend(entries.iter().map(|key| Word::from(key.as_str())));
        // The name of a waiter's channel for offers ends in 8 digits for its number of permits and
        // 16 for its ticket. Give the script the name without these 24 digits. It appends those of
        // each waiter.
        let channel = offer_channel(lobby, 0, 0).to_string();
        let stem = &channel[..channel.len() - 24];
        let arguments = words![stem, word, ticket, u64::from(permits), u64::from(slots.start)];
        self.evalsha(Expect::Offers, &OFFERS, &keys, arguments);
    }
}

/// What a waiter learns from the queue.
#[derive(Clone, Copy, Debug)]
pub enum OfferNews {
    /// The ticket that the waiter has drawn.
    Drawn(u64),
    /// The waiter's place in the queue. `ahead` is about how many waiters come first. `is_full`
    /// says that no free slot is left for this waiter, and `is_behind_blocked` that a waiter before
    /// it is blocked (see `OfferStep::Block`).
    Place { ahead: u64, is_full: bool, is_behind_blocked: bool },
    /// It is this waiter's turn to ask all holders for a sign of life.
    Check,
    /// A slot that looks free, and is offered to nobody else.
    Offer(usize),
    /// The queue does not know the waiter's ticket, or cannot be used now.
    Unknown,
    /// This user may not use the queue, or the server cannot run its script.
    Forbidden,
}

impl OfferNews {
    pub(crate) fn of_reply(reply: &Reply) -> Self {
        match reply {
            Reply::Items(items) => match items[..] {
                [Reply::Number(ticket @ 1..)] => Self::Drawn(ticket.unsigned_abs()),
                [Reply::Number(ahead), Reply::Number(full)] => Self::Place {
                    ahead: ahead.unsigned_abs(),
                    is_full: full == 1,
                    is_behind_blocked: full == 2,
                },
                _ => Self::Unknown,
            },
            Reply::Refused(refusal)
                if matches!(refusal.reason, Reason::Forbidden(_)) || refusal.is_generic() =>
            {
                Self::Forbidden
            }
            _ => Self::Unknown,
        }
    }

    pub(crate) fn of_message(payload: &[u8]) -> Option<Self> {
        match str::from_utf8(payload).ok()? {
            "check" => Some(Self::Check),
            "lost" => Some(Self::Unknown),
            slot => slot.parse().ok().map(Self::Offer),
        }
    }
}
