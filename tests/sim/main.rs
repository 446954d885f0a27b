//! A simulator of the whole system. It runs the lock objects, sessions and
//! contenders of the library. The processes, the networks and the Redis node are simulated. Time is
//! virtual, and all failures come from one seed.
//!
//! * [`setup`], [`scenarios`]: what is simulated. [`dice`]: the random numbers.
//! * [`agenda`]: the next events. [`clock`]: the time of one machine.
//! * [`node`], [`keys`], [`resp`]: the Redis node, which reads and writes bytes. [`interleaving`]:
//!   servers that run a command in parts.
//! * [`scripts`], [`lua`]: its scripts, in Rust and in Lua.
//! * [`network`], [`socket`]: the connections of all worlds, and their failures. [`traffic`]: their
//!   packets as events.
//! * [`fingerprint`]: a hash of all that the clients send. [`trace`]: what their machines do.
//! * [`host`], [`acts`]: processes, and threads that use locks. [`driver`]: their way to the
//!   connections. [`costs`]: a server that needs time.
//! * [`faults`], [`refusals`]: the failures. [`judge`], [`verdicts`], [`promise`], [`order`]: the
//!   checks.
//! * [`world`]: one run. [`runs`], [`flow`], [`arrivals`], [`overload`], [`recovery`],
//!   [`heirs`], [`dead_waiters`], [`lists`], [`readers`], [`echoes`], [`operator`], [`sharing`],
//!   [`stalls`]: many runs.
//! * [`recipes`]: a world for semaphores, places and sets.
//! * [`reconnect`]: a world with several servers, for holds that outlive their connections.
//! * [`routing`]: the way to the server, through DNS, sentinels or a cluster.

mod acts;
mod agenda;
mod arrivals;
mod clock;
mod contention;
mod costs;
mod counters;
mod dead_waiters;
#[path = "../support/dice.rs"]
mod dice;
mod driver;
mod echoes;
#[path = "../support/effort.rs"]
mod effort;
mod faults;
mod fingerprint;
mod flow;
mod heirs;
mod host;
mod interleaving;
mod judge;
mod keys;
mod lists;
mod lua;
mod network;
mod node;
mod operator;
mod order;
mod overload;
mod promise;
mod readers;
mod recipes;
mod reconnect;
mod recovery;
mod refusals;
mod resp;
mod routing;
mod scenarios;
mod scouts;
mod scripts;
mod setup;
mod sharing;
mod socket;
mod stalls;
mod trace;
mod traffic;
mod turns;
mod verdicts;
mod world;

#[cfg(feature = "mutants")]
mod mutants;
mod runs;
