//! Handles a server that refuses `CLIENT SETNAME`. A lock excludes others without a connection
//! name, but other clients need the name to find a member's connection.

use crate::base::error::{Error, Result, Status, naming_missing};
use crate::base::first_time::warn_once;
use crate::redis::resp::{Expect, Reason, Refusal, rule};

/// Whether the server has accepted the name that each member gives its connection.
#[derive(Default)]
pub(super) enum Naming {
    #[default]
    Unnamed,
    /// The connection has had a name, and may still have it.
    Named,
    /// The server has refused `CLIENT SETNAME` with this error text. If it also forbids the key
    /// check after the join, the user has only an observer's rights, and the acquire fails.
    /// Otherwise the library only warns.
    Refused(String),
}

impl Naming {
    /// Notes any reply, with its refusal if it is one. Fails if the connection must not hold a
    /// lock.
    pub(super) fn read(&mut self, expect: Expect, refusal: Option<&Refusal>) -> Result<()> {
        match (expect, refusal, &*self) {
            (Expect::Named, None, _) => *self = Self::Named,
            (Expect::Named, Some(refusal), _) => return self.refused(refusal),
            _ if self.denial(expect, refusal).is_some() => {}
            (Expect::KeysChecked(_) | Expect::Claimed { .. }, _, Self::Refused(why)) => warn(why),
            _ => {}
        }
        Ok(())
    }

    /// The error that this reply means for its acquire. A user that may neither set a name nor
    /// check keys has the documented rules for observers, and must not lock.
    pub(super) fn denial(&self, expect: Expect, refusal: Option<&Refusal>) -> Option<Error> {
        let (Expect::KeysChecked(_), Self::Refused(why)) = (expect, self) else { return None };
        let denied = || Error::new(Status::Denied, format!("the server says: {why}"));
        refusal.is_some_and(is_forbidden).then(|| denied().lacking(rule::NAME))
    }

    fn refused(&mut self, refusal: &Refusal) -> Result<()> {
        match self {
            // The connection may still have an earlier member's name. Waiters would take that
            // member for silent, and so reap the new holder.
            Self::Named => {
                let text = format!("the server does not rename the connection: {refusal}");
                return Err(Error::new(Status::Disconnected, text));
            }
            _ if is_forbidden(refusal) || refusal.is_generic() => {
                *self = Self::Refused(refusal.to_string())
            }
            // Other errors, such as `BUSY`, need no handling here: the server refuses the join too.
            _ => {}
        }
        Ok(())
    }
}

fn is_forbidden(refusal: &Refusal) -> bool {
    matches!(refusal.reason, Reason::Forbidden(_))
}

fn warn(answer: &str) {
    warn_once!(
        target: "portalock::setup", answer;
        "the server refuses CLIENT SETNAME, so a holder that stalls cannot be disconnected, and none can be \
         evicted{}",
        naming_missing(rule::NAME)
    );
}
