//! How connections tell the client's router what they learn about the way to a server.

use crate::base::error::Error;
use crate::redis::transport::{Address, Location};

/// The router's side of these reports. The methods are called with a connection's mutex locked, and
/// must not block.
pub(crate) trait RouteListener: Send + Sync {
    /// A connection has ended before its login.
    fn login_failed(&self, address: &Address, error: &Error);
    fn logged_in(&self, address: &Address);
    /// A node of a cluster has answered `MOVED`.
    fn moved(&self, slot: u16, to: Location);
}
