//! Proves that the command `portalock` does what its help and docs/command.md say: exit statuses,
//! signals, terminals, secrets and lost locks. The tests run the real binary against a redis-server
//! that each test starts.
//!
//! `PORTALOCK_SERVER` names another server program.

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod acl;
mod addresses;
mod advice;
#[cfg(all(target_os = "linux", not(like_macos)))]
mod asleep;
mod attempts;
mod blocked;
mod campaign;
mod causes;
mod command_only;
mod compatibility;
mod crowd;
mod doctor;
mod doctor_trial;
mod escapes;
mod examples;
mod exclusion;
mod failover;
mod gem;
#[cfg(all(target_os = "linux", not(like_macos)))]
mod hidden;
#[cfg(target_os = "linux")]
mod hold_for_job;
#[cfg(target_os = "linux")]
mod killed;
mod lasting_faults;
mod log;
mod look;
mod loss;
mod macos;
mod observers;
mod orphans;
mod pages;
mod pause;
mod period;
mod period_faults;
mod period_views;
mod process;
mod pty;
mod reap_all;
mod recipes;
mod release;
mod reloads;
mod run;
#[cfg(target_os = "linux")]
mod sandbox;
mod search;
mod secrets;
mod setup;
mod signals;
mod spelling;
mod stuck;
#[cfg(target_os = "linux")]
mod systemd;
mod terminal;
mod time_limit;
#[cfg(feature = "tls")]
mod tls;
mod trouble;
mod url_file;
mod views;

use support::Server;

/// The command in a session of its own, so that the terminal of the test run does not matter.
fn portalock(server: &Server) -> process::Program {
    let mut program = process::Program::new(env!("CARGO_BIN_EXE_portalock"));
    program.env("PORTALOCK_URL", &server.url_without_fallback());
    program
}
