//! A server may refuse `CLIENT SETNAME`. Exclusion needs no name, but other clients find a connection only by it.

use redis::{ServerError, Value};

use crate::base::error::{Error, Result, Status};
use crate::base::first_time::warn_once;
use crate::redis::resp::{Expect, refusal, rule};

/// What has become of the names of a connection's members.
#[derive(Default)]
pub(super) enum Naming {
    #[default]
    Unnamed,
    /// It has had a name, and may still have it.
    Named,
    /// The same, and the user has lost a right, perhaps the one to remove the name.
    Kept,
    /// The server has refused the name with these words. The key check behind the join shows whether the user may do more than observe.
    Refused(String),
}

impl Naming {
    /// Reads any reply. Fails if the connection must not hold a lock.
    pub(super) fn read(&mut self, expect: Expect, reply: &Value) -> Result<()> {
        let error = if let Value::ServerError(error) = reply { Some(error) } else { None };
        match (expect, error, &*self) {
            (Expect::Named, None, _) => *self = Self::Named,
            (Expect::Named, Some(error), _) => return self.refused(error),
            (Expect::BestEffort, Some(error), Self::Named) if error.code() == "NOPERM" => {
                *self = Self::Kept
            }
            // The documented user for observers differs from one that locks by these two commands.
            (Expect::KeysChecked(_), Some(error), Self::Refused(why))
                if error.code() == "NOPERM" =>
            {
                let text = format!("the server says: {why} (missing rule: {})", rule::NAME);
                return Err(Error::new(Status::Denied, text));
            }
            (Expect::KeysChecked(_) | Expect::Claimed { .. }, _, Self::Refused(why)) => warn(why),
            _ => {}
        }
        Ok(())
    }

    fn refused(&mut self, error: &ServerError) -> Result<()> {
        let why = refusal::shown(error);
        match (&*self, error.code()) {
            // Waiters would take the earlier member for silent, and end the connection of a holder.
            (Self::Named | Self::Kept, _) => {
                let text = format!("the server does not rename the connection: {why}");
                return Err(Error::new(Status::Disconnected, text));
            }
            (_, "NOPERM" | "ERR") => *self = Self::Refused(why),
            // A server that is busy refuses the join, too.
            _ => {}
        }
        Ok(())
    }
}

/// Warns once in a process.
fn warn(answer: &str) {
    warn_once!(
        target: "portalock::setup", answer;
        "the server refuses CLIENT SETNAME, so a holder that stalls cannot be disconnected, and none can be \
         evicted (missing rule: {})",
        rule::NAME
    );
}
