//! What semaphores and holding readers ask on a connection, beside the protocol of their locks. A refusal concerns
//! only the one who has asked.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use crate::base::error::{Error, Result};
use crate::protocol::Names;
use crate::redis::resp::{
    Answer, ChannelList, Commands, Holders, OfferNews, OfferStep, Owner, Reply, offer_channel,
};
use crate::redis::server::{Lane, Priority, RespStream};
use crate::redis::transport::Transport;

/// The first serial number of an inquiry. Memberships have lower ones.
const SERIALS: u64 = 1 << 63;

/// What a semaphore asks.
pub enum Question {
    /// Which of the channels have subscribers, and how many keys of each group exist. Any number of acquires can count
    /// before they have a slot or the gate, so such a count `is_of_crowd`.
    Count { channels: ChannelList, keys: Vec<Vec<String>>, is_of_crowd: bool },
    /// What the entries of so many slots say of their holders, and whether the semaphore pauses.
    Holders(Vec<Names>),
    /// A step in the queue for offers.
    Offers { lobby: Arc<Names>, permits: u32, step: OfferStep },
}

impl Question {
    /// In one queue, a crowd that arrives would keep all earlier waiters from their permits. No question is more urgent than a
    /// join, which it would pass then.
    fn priority(&self) -> Priority {
        match self {
            Self::Offers { step: OfferStep::Draw | OfferStep::Serve(1..), .. } => {
                Priority::Optional
            }
            Self::Count { is_of_crowd: true, .. } | Self::Holders(_) => Priority::Poll,
            Self::Count { .. } | Self::Offers { .. } => Priority::Join,
        }
    }

    /// The ticket whose subscriptions it changes.
    fn ticket(&self) -> Option<u64> {
        let Self::Offers { step, .. } = self else { return None };
        match *step {
            OfferStep::Enter { ticket, .. }
            | OfferStep::Block { ticket, .. }
            | OfferStep::Refrain(ticket)
            | OfferStep::Leave(ticket) => Some(ticket),
            OfferStep::Draw | OfferStep::Serve(_) | OfferStep::Pass(_) => None,
        }
    }
}

/// Shows a question that is not sent yet whether the server answers the commands before it.
pub struct Backlog {
    answered: Arc<AtomicU64>,
    seen: u64,
    pub(crate) is_window_full: bool,
}

impl Backlog {
    /// Whether the server has answered any since the last call.
    pub(crate) fn moves(&mut self) -> bool {
        let answered = self.answered.load(Ordering::Relaxed);
        std::mem::replace(&mut self.seen, answered) != answered
    }
}

/// The answer to a [`Question::Count`]. A user who may not ask for keys finds none.
#[derive(Default)]
pub struct Counts {
    pub(crate) followed: Vec<bool>,
    pub(crate) existing: Vec<usize>,
}

/// The answer to a question, or an offer. None comes if the connection ends.
pub enum Response {
    Counts(Counts),
    Holders(Holders),
    Offers(OfferNews),
    Refused(Error),
}

/// Gets responses. It is called while the connection's mutex is locked.
pub trait Inquirer: Send + Sync {
    fn hear(&self, response: Response);
    /// Its question cannot be sent yet.
    fn wait_for(&self, _: Backlog) {}
}

/// A question about the semaphore with this gate.
pub struct Inquiry {
    pub(crate) gate: Arc<Names>,
    pub(crate) question: Question,
    /// `None` if nobody needs the answer. A question whose inquirer has gone may be withdrawn.
    pub(crate) inquirer: Option<Weak<dyn Inquirer>>,
}

struct Open {
    lane: Lane,
    priority: Priority,
    inquirer: Option<Weak<dyn Inquirer>>,
    owed: usize,
    answers: Vec<Result<Answer>>,
    read: fn(Vec<bool>, Vec<Reply>) -> Response,
}

/// The inquiries of one connection.
#[derive(Default)]
pub(super) struct Inquiries {
    /// Those without a response, by their serial numbers.
    open: BTreeMap<u64, Open>,
    /// How many of them were left after the last withdrawal, or since then.
    fewest_open: usize,
    answered: Arc<AtomicU64>,
    latest: u64,
    /// The waiters for offers, by their channels.
    listeners: HashMap<Vec<u8>, Weak<dyn Inquirer>>,
}

impl Inquiries {
    pub(super) fn add<T: Transport>(
        &mut self,
        inquiry: Inquiry,
        stream: &mut RespStream<T>,
        now: Instant,
    ) {
        let has_room = stream.has_room();
        // With RESP2 it also waits for its wave.
        if (!has_room || stream.transports().count() > 1)
            && let Some(inquirer) = inquiry.inquirer.as_ref().and_then(Weak::upgrade)
        {
            let seen = self.answered.load(Ordering::Relaxed);
            inquirer.wait_for(Backlog {
                answered: self.answered.clone(),
                seen,
                is_window_full: !has_room,
            });
        }
        self.send(inquiry, stream, now);
        // While the server stalls, acquires come and give up.
        if self.open.len() > 2 * self.fewest_open {
            self.open.retain(|serial, open| {
                open.is_wanted() || !stream.withdraw(&open.lane, open.priority, *serial)
            });
            self.fewest_open = self.open.len();
        }
    }

    fn send<T: Transport>(&mut self, inquiry: Inquiry, stream: &mut RespStream<T>, now: Instant) {
        let Inquiry { gate, question, inquirer } = inquiry;
        self.latest += 1;
        let (serial, priority) = (SERIALS + self.latest, question.priority());
        let lane = Lane::Inquiry(question.ticket().unwrap_or(serial));
        let mut commands = Commands::of(&gate);
        let read: fn(Vec<bool>, Vec<Reply>) -> Response = match question {
            Question::Count { channels, keys, .. } => {
                let channels = channels.names();
                if !channels.is_empty() {
                    commands.which_of_unused(&channels);
                }
                for group in &keys {
                    commands.ask_existing(group);
                }
                |followed, reply| {
                    let number =
                        |reply: Reply| reply.text().and_then(|text| text.parse().ok()).unwrap_or(0);
                    Response::Counts(Counts {
                        followed,
                        existing: reply.into_iter().map(number).collect(),
                    })
                }
            }
            Question::Holders(slots) => {
                commands.ask_holders(&gate, &slots);
                |_, reply| Response::Holders(Holders::read(reply))
            }
            Question::Offers { lobby, permits, step } => {
                commands.offer_step(&gate, &lobby, permits, step);
                let channel = |ticket| offer_channel(&lobby, ticket, 0).to_string().into_bytes();
                match (step, &inquirer) {
                    (OfferStep::Enter { ticket, .. }, Some(waiter)) => {
                        self.listeners.insert(channel(ticket), waiter.clone())
                    }
                    (OfferStep::Leave(ticket), _) => self.listeners.remove(&channel(ticket)),
                    _ => None,
                };
                |_, reply| {
                    Response::Offers(reply.first().map_or(OfferNews::Unknown, OfferNews::of_reply))
                }
            }
        };
        let (owed, answers) = (commands.replies(), Vec::new());
        self.open
            .insert(serial, Open { lane: lane.clone(), priority, inquirer, owed, answers, read });
        stream.queue_in(lane, priority, &mut commands, now, Some(&Owner { names: gate, serial }));
    }

    /// Notes that the server has answered any command of the connection.
    pub(super) fn note_progress(&self) {
        self.answered.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether a reply for this owner belongs to an inquiry.
    pub(super) fn owns(owner: &Owner) -> bool {
        owner.serial >= SERIALS
    }

    pub(super) fn answered(&mut self, owner: &Owner, answer: Result<Answer>) {
        // In a cluster, a refused end of a subscription has two replies.
        let Some(open) = self.open.get_mut(&owner.serial) else { return };
        open.answers.push(answer);
        if open.answers.len() < open.owed {
            return;
        }
        let Some(open) = self.open.remove(&owner.serial) else { return };
        self.fewest_open = self.fewest_open.min(self.open.len());
        if let Some(inquirer) = open.inquirer.as_ref().and_then(Weak::upgrade) {
            inquirer.hear(open.response().unwrap_or_else(Response::Refused));
        }
    }

    /// Passes on an offer. Returns `false` for the messages of other channels.
    pub(super) fn received(&self, channel: &[u8], payload: &[u8]) -> bool {
        let Some(listener) = self.listeners.get(channel) else { return false };
        if let Some((waiter, offer)) = listener.upgrade().zip(OfferNews::of_message(payload)) {
            waiter.hear(Response::Offers(offer));
        }
        true
    }
}

impl Open {
    fn is_wanted(&self) -> bool {
        self.inquirer.as_ref().is_none_or(|inquirer| inquirer.strong_count() > 0)
    }

    fn response(self) -> Result<Response> {
        let (mut followed, mut reply) = (Vec::new(), Vec::new());
        for answer in self.answers {
            match answer? {
                Answer::Followed(all) => followed = all,
                Answer::Reply(one) => reply.push(one),
                _ => {}
            }
        }
        Ok((self.read)(followed, reply))
    }
}
