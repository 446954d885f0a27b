//! Talks to one server: encodes the commands of the lock protocol, and reads the replies, over any transport.
//!
//! This folder may use `transport`, `reservations` and the types of `protocol`. It receives the server as a value ([`Server`]);
//! `topology`, above, finds it. The redis crate parses the replies. Its connection is not used: that one delivers
//! replies and pushes through two queues, which loses the order between them, and the queue of section 4 of the protocol
//! relies on that order.
//!
//! Start with [`Commands`]. Then read [`RespStream`], which sends them and reads one socket in stream order, and
//! [`Dialogue`], a stream that only the calling thread uses.

mod age;
mod answer;
mod backlog;
mod call;
#[cfg(feature = "simulation")]
pub(crate) mod catalog;
mod cluster_node;
mod commands;
mod connection_error;
mod counting;
mod dial;
mod dialogue;
mod echo;
mod entries;
mod fencing;
mod fixed_server;
mod frame;
mod framed;
mod hello;
mod hidden_sentinels;
mod holders;
mod listing;
mod login;
mod look;
mod memory_policy;
mod naming;
mod node_timeout;
mod offers;
mod outages;
mod pause;
mod period;
mod redirect;
pub(crate) mod refusal;
mod reply;
mod reservations;
mod resp2;
mod resp_stream;
mod role;
pub(crate) mod rule;
mod script;
mod server;
mod timeline;
mod usual;
mod version;
pub(crate) mod writer;

pub(crate) use answer::{Answer, ListedEntry, Members, Said};
pub(crate) use backlog::Deferrable;
pub(crate) use call::{CALL, CALL_STRAYS, DRAW_TICKET};
pub(crate) use cluster_node::ClusterNode;
pub(crate) use commands::{Commands, EXACT_PING, WRITERS_PING};
pub(crate) use connection_error::ConnectionError;
pub(crate) use counting::Count;
pub(crate) use dial::dial;
pub(crate) use dialogue::{Dialogue, IdleDialogue};
pub(crate) use echo::GARBLING_SETTING;
pub(crate) use fencing::DRAW_BY_CLOCK;
pub(crate) use fixed_server::{has_replicas, was_replica};
pub(crate) use frame::{Frame, Owner, Purpose};
pub(crate) use hidden_sentinels::{DEMOTED_WITHIN, SENTINELS_CHANNEL};
pub(crate) use holders::Holders;
pub(crate) use login::{CurrentLogin, Login};
pub(crate) use node_timeout::NodeTimeout;
pub(crate) use offers::{OfferNews, OfferStep, offer_channel};
pub(crate) use pause::PauseLeft;
pub(crate) use redirect::{Redirect, Redirects};
pub(crate) use reservations::ClaimArguments;
pub(crate) use resp_stream::RespStream;
pub(crate) use server::{Access, Kind, Server};
pub(crate) use version::RespVersion;
