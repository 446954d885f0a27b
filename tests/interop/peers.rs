//! Processes that lock with portalocker.

use std::process::Command;

use crate::LONG;
use crate::support::Server;
use crate::support::peers::python;
use crate::support::program::root;
use crate::support::worker::Worker;

/// One version for each behaviour on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// No protocol: the answers are timestamps, and every member has the same name.
    V3_2_0,
    /// Adds readers and an election.
    V4_0_0,
    /// The same, with corrections.
    V4_1_0,
    /// Announces elections, confirms promotions and reports losses.
    V4_4_2,
    /// Refuses answers that contradict each other, and tries again at once if another waiter
    /// leaves.
    V4_5_0,
}

use Version::*;

pub const ALL: [Version; 5] = [V3_2_0, V4_0_0, V4_1_0, V4_4_2, V4_5_0];

impl Version {
    pub fn number(self) -> &'static str {
        match self {
            V3_2_0 => "3.2.0",
            V4_0_0 => "4.0.0",
            V4_1_0 => "4.1.0",
            V4_4_2 => "4.4.2",
            V4_5_0 => "4.5.0",
        }
    }

    pub fn has_readers(self) -> bool {
        self != V3_2_0
    }

    /// Whether it waits for a member that has left before its ping, and then ends all that have
    /// come since.
    pub fn ends_live_members(self) -> bool {
        matches!(self, V4_0_0 | V4_1_0)
    }

    /// A process that is ready for commands.
    pub fn spawn(self, server: &Server, name: &str) -> Worker {
        self.spawn_at(&server.tcp_url(), name)
    }

    /// The same, with a URL that has a login.
    pub fn spawn_at(self, url: &str, name: &str) -> Worker {
        let driver = root().join("tests/interop/peer.py");
        let worker = Worker::spawn_program(
            Command::new(python(self.number())).arg("-u").arg(driver).args([url, name]),
        );
        worker.await_line("ready", LONG * 3);
        worker
    }
}
