//! An explorer of the lock protocol. It runs the [`portalock::protocol::Contender`] of
//! the library, and its [`portalock::protocol::HoldMachine`], against a model of one Redis node,
//! and tries the orders of events. An ordinary run cuts the large cases short (see
//! [`cases::most`]).
//!
//! * [`case`]: the cases to explore: members, rounds, ids, the number of failures, and how the node
//!   behaves.
//! * [`message`]: the messages. A ping number becomes "latest" or "stale".
//! * [`book`]: all contenders so far. Each one runs each input once.
//! * [`hold`], [`entries`]: the hold beside a contender, and its reservation and period on the
//!   node.
//! * [`heir`]: a request that takes over the contender of one that gives up.
//! * [`world`]: one state of the whole model, and its form as bytes.
//! * [`node`]: what each command does on the server.
//! * [`steps`]: the possible next steps, their results, and the properties that must hold.
//! * [`explore`]: the breadth-first search.
//! * [`seen`]: the table of the states that the search has visited.
//! * [`live`]: the check that every acquire can end from every state.

mod book;
mod case;
#[allow(dead_code, reason = "only the simulator has tables of cases")]
#[path = "../support/effort.rs"]
mod effort;
mod entries;
mod explore;
mod fingerprint;
mod foreign;
mod foreign_members;
mod heir;
mod hold;
mod live;
mod message;
mod node;
mod seen;
mod steps;
mod world;

mod cases;
mod heirs;
mod holds;
#[cfg(feature = "mutants")]
mod mutants;
mod soak;
