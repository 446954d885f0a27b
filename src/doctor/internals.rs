//! The doctor's checks with a [`TimeLimit`], which the `portalock` command needs for its limit on
//! silence. They exist only with the feature `internals`, and are not part of the stable interface.

use super::finding::Finding;
use super::time_limit::TimeLimit;
use crate::api::Client;
use crate::base::error::Result;
use crate::base::options::LockOptions;

#[doc(hidden)]
impl Client {
    /// Like [`examine`](Self::examine), within `limit`.
    pub fn examine_within(&self, name: Option<&str>, limit: &TimeLimit) -> Result<Vec<Finding>> {
        self.examine_server(name, limit)
    }

    /// Like [`examine_reconnect_with`](Self::examine_reconnect_with), within `limit`.
    pub fn examine_reconnect_within(
        &self,
        name: Option<&str>,
        options: &LockOptions,
        limit: &TimeLimit,
    ) -> Result<Vec<Finding>> {
        self.examine_reservations(name, options, limit)
    }
}
