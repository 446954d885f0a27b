//! Finds a server that garbles echoes: the messages that a RESP3 connection publishes to itself.
//!
//! Valkey 9 with many I/O threads writes the long strings of an echo before the reply to the command, and the rest after it
//! (valkey-io/valkey#4231). Pings and health checks are echoes. With RESP2 another socket publishes them, so they arrive intact.

use redis::Value;

use crate::redis::resp::{Expect, hello};

/// The setting of Valkey that turns the fault on and off.
pub(crate) const GARBLING_SETTING: &str = "min-io-threads-avoid-copy-reply";

/// The test for garbled echoes: after its first join, a connection publishes one message to itself.
///
/// The first join is sent before the login has shown the kind of server. The test goes with it, so that it costs no round trip,
/// and therefore goes to every kind of server.
#[derive(Default)]
pub(super) struct EchoTest {
    progress: EchoProgress,
    /// Whether the server's kind and version are among those that can garble echoes.
    is_suspect: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum EchoProgress {
    #[default]
    Due,
    Sent,
    Passed,
}

impl EchoTest {
    pub(super) fn is_due(&self) -> bool {
        self.progress == EchoProgress::Due
    }

    pub(super) fn note_sent(&mut self) {
        self.progress = EchoProgress::Sent;
    }

    /// Whether grants have to wait for the result of the test. They wait only at a server that may have the fault, because
    /// `CLIENT PAUSE WRITE` would delay the test, and so the grant.
    pub(super) fn delays_grants(&self) -> bool {
        self.is_suspect && self.progress == EchoProgress::Sent
    }

    /// Checks the value that has arrived where the reply to `expect` is due. Returns `true` if it is a piece of a garbled echo.
    ///
    /// Every command that publishes is checked, not only the test, because the server's settings can change while it runs.
    pub(super) fn finds_garbling(&mut self, expect: Expect, value: &Value) -> bool {
        match (expect, value) {
            (_, Value::BulkString(_)) => return self.is_suspect && expect.may_publish(),
            (Expect::Hello, _) => self.is_suspect = may_be_valkey_9(value),
            // Nothing was delivered, for example because the user may not use this lock. The next join tests again.
            (Expect::EchoTest, Value::ServerError(_) | Value::Int(0)) if self.is_suspect => {
                self.progress = EchoProgress::Due;
            }
            (Expect::EchoTest, _) => self.progress = EchoProgress::Passed,
            _ => {}
        }
        false
    }
}

fn may_be_valkey_9(hello: &Value) -> bool {
    match hello::version(hello) {
        // With `extended-redis-compatibility`, every Valkey calls itself Redis 7.2.4.
        Some([7, 2, 4]) => true,
        Some([(9..), ..]) => hello::field(hello, "server").is_some_and(|name| name == "valkey"),
        _ => false,
    }
}
