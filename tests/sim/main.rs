//! A simulator of the whole system. It runs the connections, sessions, contenders and retry
//! policies of the library. The processes, the networks and the Redis node are simulated. Time is
//! virtual, and all failures come from one seed.
//!
//! * [`setup`], [`scenarios`]: what is simulated. [`dice`]: the random numbers.
//! * [`agenda`]: the next events. [`clock`]: the time of one machine.
//! * [`node`], [`keys`], [`resp`]: the Redis node, which reads and writes bytes.
//! * [`net`], [`traffic`]: the packets.
//! * [`host`], [`acts`]: processes, and threads that acquire as `src/acquire/acquire.rs` does.
//! * [`faults`]: the failures. [`judge`], [`verdicts`], [`promise`]: the checks.
//! * [`world`]: one run. [`runs`], [`flow`]: many runs.
//! * [`reconnect`]: a world with several servers, for holds that outlive their connections.

mod acts;
mod agenda;
mod clock;
#[path = "../support/dice.rs"]
mod dice;
mod faults;
mod flow;
mod host;
mod judge;
mod keys;
mod net;
mod node;
mod promise;
mod reconnect;
mod resp;
mod scenarios;
mod setup;
mod traffic;
mod verdicts;
mod world;

#[cfg(feature = "mutants")]
mod mutants;
mod runs;
