//! Encodes the commands of the lock protocol, and decodes the server's replies.
//!
//! This folder may use the types of `protocol` and the scripts of `reservations`. It has no socket,
//! clock, mutex or log, and remembers nothing about a server: that is the job of `server`, the
//! layer above.
//!
//! Start with [`Commands`], which notes the reply that each command expects. Then read
//! [`Expect::read`], which turns it into an [`Answer`].

mod answer;
mod call;
#[cfg(feature = "simulation")]
pub(crate) mod catalog;
mod channel_list;
mod commands;
mod counts;
mod expect;
mod expected_replies;
pub(crate) mod failure;
mod fencing;
mod frame;
pub(crate) mod hello;
mod holders;
mod key_check;
mod listing;
mod login;
mod offers;
mod pause;
mod period;
pub(crate) mod refusal;
mod reservations;
pub(crate) mod rule;
pub(crate) mod writer;

pub(crate) use answer::{Answer, ListedEntry, Reply, field, text_of};
pub(crate) use call::{CALL, CALL_STRAYS, DRAW_TICKET};
pub(crate) use channel_list::ChannelList;
pub(crate) use commands::{
    Commands, EXACT_PING, LoginQuestions, NodeQuestions, SENTINELS_CHANNEL, Side, WRITERS_PING,
};
pub(crate) use counts::COUNT_LIMIT;
pub(crate) use expect::{
    BadReply, ClaimPart, CommandPurpose, Expect, KeyCheckPart, Members, ReplyContext, RoleQuestion,
    Warning, counted_writers, is_to_hello, members_of,
};
pub(crate) use expected_replies::{ExpectedOutcome, Match, compare};
pub(crate) use fencing::DRAW_BY_CLOCK;
pub(crate) use frame::{Frame, Owner, RefusedLeave, Sender};
pub(crate) use holders::Holders;
pub(crate) use login::Login;
pub(crate) use offers::{OfferNews, OfferStep, offer_channel};
pub(crate) use pause::{PauseLeft, millis_of};
pub(crate) use refusal::{Lacks, Reason, Refusal};
pub(crate) use reservations::{ClaimArguments, claim_outcome, term_and_age};
