//! Finds a server that garbles echoes: the messages that a RESP3 connection publishes to itself.
//!
//! Valkey 9 with many I/O threads writes the long strings of an echo before the reply to the
//! command, and the rest after it (valkey-io/valkey#4231). Pings and health checks are echoes. With
//! RESP2 another socket publishes them, so they arrive intact.

use redis::Value;

use crate::redis::resp::{Expect, hello};

/// The Valkey setting that decides whether the server garbles the messages that a connection
/// publishes to itself.
pub(crate) const GARBLING_SETTING: &str = "min-io-threads-avoid-copy-reply";

/// Tests whether the server garbles the messages that a connection publishes to itself, as Valkey 9
/// can. The connection publishes one such message after its first join.
///
/// The test is sent together with that join, so that it costs no round trip. The login has not yet
/// shown the kind of server by then, so every server gets the test.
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

    /// Whether grants have to wait for the result of the test, which shows whether the server
    /// garbles the messages that a connection publishes to itself. They wait only if the server's
    /// version may have that bug. At other servers, `CLIENT PAUSE WRITE` would hold up the test's
    /// `PUBLISH`, and with it the grant, for no reason.
    pub(super) fn delays_grants(&self) -> bool {
        self.is_suspect && self.progress == EchoProgress::Sent
    }

    /// Checks the value that has arrived in place of the reply to `expect`. Returns `true` if it is
    /// a piece of a message that this connection has published to itself, and that the server has
    /// garbled, as Valkey 9 can.
    ///
    /// Every command that publishes is checked, not only the test message after the first join,
    /// because the server's settings can change while it runs.
    pub(super) fn finds_garbling(&mut self, expect: Expect, value: &Value) -> bool {
        match (expect, value) {
            (_, Value::BulkString(_)) => return self.is_suspect && expect.may_publish(),
            (Expect::Hello, _) => self.is_suspect = may_be_valkey_9(value),
            // The test message was not delivered, for example because the user may not use this
            // lock. So it is still unknown whether the server garbles messages that a connection
            // sends to itself. The next join repeats the test.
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
        // This may be Valkey 9 in disguise: with its setting `extended-redis-compatibility`, every
        // version of Valkey calls itself Redis 7.2.4.
        Some([7, 2, 4]) => true,
        Some([(9..), ..]) => hello::field(hello, "server").is_some_and(|name| name == "valkey"),
        _ => false,
    }
}
