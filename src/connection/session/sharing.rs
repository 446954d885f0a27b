//! Decides whether an acquire gets a connection of its own, or uses the shared one.
//!
//! While a client has few locks, each has its own connection, and nothing that happens to one
//! affects another. Beyond that, every new acquire shares. So no load makes a client open more than
//! a few connections, and no acquire waits for that of another.

use crate::base::options::ClientOptions;

/// Up to so many locks at a time get their own connections, however small `pool_size` is.
const FEW_LOCKS: usize = 8;

/// The kind of connection that an acquire uses for all its attempts, its hold and its returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionKind {
    /// The lock is alone on its connection.
    Own,
    /// The lock uses a shared connection.
    Shared,
}

/// From which number of locks on a client's acquires share a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sharing {
    /// With more locks in use than this, acquires share.
    pub above: usize,
}

impl Sharing {
    /// All acquires share.
    pub const ALWAYS: Self = Self { above: 0 };

    /// The rule for a client with these options.
    pub fn of(options: &ClientOptions) -> Self {
        if options.shared_connection {
            return Self::ALWAYS;
        }
        Self { above: options.pool_size.max(FEW_LOCKS) }
    }

    /// Chooses for an acquire that has just begun. `locks_in_use` is the sum of
    /// `Machine::locks_in_use` over the client's lock objects, and so includes that acquire.
    pub fn choose(self, locks_in_use: usize) -> ConnectionKind {
        if locks_in_use > self.above { ConnectionKind::Shared } else { ConnectionKind::Own }
    }
}
