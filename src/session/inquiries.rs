//! What semaphores ask on a shared connection, beside the protocol of their locks. Only a window of these questions is in
//! flight, so that pongs and health checks wait behind few bytes. A refusal concerns only the one who has asked.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use crate::base::error::{Error, Result};
use crate::protocol::{Name, Names};
use crate::resp::{Answer, Commands, Holders, OfferNews, OfferStep, Owner, Said, offer_channel};
use crate::server::RespStream;
use crate::transport::Transport;

/// How many inquiries are in flight before further ones wait.
const WINDOW: usize = 128;
/// With RESP2, a subscription takes round trips of its own, for which all later commands wait.
const OFFER_STEPS_WITH_RESP2: usize = 4;
/// The first serial number of an inquiry. Memberships have lower ones.
const SERIALS: u64 = 1 << 63;

/// What a semaphore asks.
pub enum Question {
    /// Which of the channels have subscribers, and how many keys of each group exist. Any number of acquires can count
    /// before they have a slot or the gate, so such a count `is_of_crowd`.
    Count { channels: Vec<String>, keys: Vec<Vec<String>>, is_of_crowd: bool },
    /// What the entries of so many slots say of their holders, and whether the semaphore pauses.
    Holders(Vec<Names>),
    /// A step in the queue for offers.
    Offers { lobby: Arc<Names>, permits: u32, step: OfferStep },
}

/// Which questions are sent first. In one queue, a crowd that arrives would keep all earlier waiters from their permits.
#[derive(Clone, Copy)]
enum Priority {
    /// It leads to a grant, or ends something that has begun.
    Begun,
    Crowd,
    /// The acquire can do without it.
    Optional,
}

impl Question {
    fn priority(&self) -> Priority {
        match self {
            Self::Offers { step: OfferStep::Draw | OfferStep::Serve(1..), .. } => {
                Priority::Optional
            }
            Self::Count { is_of_crowd: true, .. } | Self::Holders(_) => Priority::Crowd,
            Self::Count { .. } | Self::Offers { .. } => Priority::Begun,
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
    /// `None` if nobody needs the answer. A question whose inquirer has gone is not sent any more.
    pub(crate) inquirer: Option<Weak<dyn Inquirer>>,
}

struct Sent {
    serial: u64,
    inquirer: Option<Weak<dyn Inquirer>>,
    /// Its part of the window.
    weight: usize,
    owed: usize,
    answers: Vec<Result<Answer>>,
    read: fn(Vec<bool>, Vec<Said>) -> Response,
}

/// The inquiries of one connection.
#[derive(Default)]
pub(super) struct Inquiries {
    /// By their priority.
    waiting: [VecDeque<Inquiry>; 3],
    answered: Arc<AtomicU64>,
    sent: VecDeque<Sent>,
    in_flight: usize,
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
        let has_room = self.in_flight < WINDOW;
        // With RESP2 it also waits in the stream, a round trip for each earlier change of the socket.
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
        if has_room {
            return self.send(inquiry, stream, now);
        }
        let waiting = &mut self.waiting[inquiry.question.priority() as usize];
        if waiting.len() == waiting.capacity() {
            // While the server stalls, acquires come and give up.
            waiting.retain(Inquiry::is_wanted);
            waiting.reserve(waiting.len());
        }
        waiting.push_back(inquiry);
    }

    fn fill_window<T: Transport>(&mut self, stream: &mut RespStream<T>, now: Instant) {
        while self.in_flight < WINDOW
            && let Some(inquiry) = self.waiting.iter_mut().find_map(VecDeque::pop_front)
        {
            if inquiry.is_wanted() {
                self.send(inquiry, stream, now);
            }
        }
    }

    fn send<T: Transport>(&mut self, inquiry: Inquiry, stream: &mut RespStream<T>, now: Instant) {
        let Inquiry { gate, question, inquirer } = inquiry;
        let (mut commands, mut weight) = (Commands::of(&gate), 1);
        let read: fn(Vec<bool>, Vec<Said>) -> Response = match question {
            Question::Count { channels, keys, .. } => {
                if !channels.is_empty() {
                    commands.which(&Vec::from_iter(channels.iter().map(Name::from)));
                }
                for group in &keys {
                    commands.ask_existing(group);
                }
                |followed, said| {
                    let number =
                        |said: Said| said.text().and_then(|text| text.parse().ok()).unwrap_or(0);
                    Response::Counts(Counts {
                        followed,
                        existing: said.into_iter().map(number).collect(),
                    })
                }
            }
            Question::Holders(slots) => {
                commands.ask_holders(&gate, &slots);
                |_, said| Response::Holders(Holders::read(said))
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
                if stream.transports().count() > 1 {
                    weight = WINDOW / OFFER_STEPS_WITH_RESP2;
                } else if let OfferStep::Leave(_) | OfferStep::Refrain(_) = step {
                    // They are short, and each ticket has only one of them.
                    weight = 0;
                }
                |_, said| {
                    Response::Offers(said.first().map_or(OfferNews::Unknown, OfferNews::of_reply))
                }
            }
        };
        (self.latest, self.in_flight) = (self.latest + 1, self.in_flight + weight);
        let (serial, owed) = (SERIALS + self.latest, commands.replies());
        self.sent.push_back(Sent { serial, inquirer, weight, owed, answers: Vec::new(), read });
        stream.queue(&mut commands, now, Some(&Owner { names: gate, serial }));
    }

    /// Notes that the server has answered any command of the connection.
    pub(super) fn note_progress(&self) {
        self.answered.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether a reply for this owner belongs to an inquiry.
    pub(super) fn owns(owner: &Owner) -> bool {
        owner.serial >= SERIALS
    }

    pub(super) fn answered<T: Transport>(
        &mut self,
        owner: &Owner,
        answer: Result<Answer>,
        stream: &mut RespStream<T>,
        now: Instant,
    ) {
        // In a cluster, a refused end of a subscription has two replies.
        let Some(sent) = self.sent.front_mut().filter(|sent| sent.serial == owner.serial) else {
            return;
        };
        sent.answers.push(answer);
        if sent.answers.len() < sent.owed {
            return;
        }
        let Some(sent) = self.sent.pop_front() else { return };
        self.in_flight -= sent.weight;
        if let Some(inquirer) = sent.inquirer.as_ref().and_then(Weak::upgrade) {
            inquirer.hear(sent.response().unwrap_or_else(Response::Refused));
        }
        self.fill_window(stream, now);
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

impl Inquiry {
    fn is_wanted(&self) -> bool {
        self.inquirer.as_ref().is_none_or(|inquirer| inquirer.strong_count() > 0)
    }
}

impl Sent {
    fn response(self) -> Result<Response> {
        let (mut followed, mut said) = (Vec::new(), Vec::new());
        for answer in self.answers {
            match answer? {
                Answer::Followed(all) => followed = all,
                Answer::Said(one) => said.push(one),
                _ => {}
            }
        }
        Ok((self.read)(followed, said))
    }
}
