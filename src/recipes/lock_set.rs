//! A lock set: several locks, all or none.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::acquire::{Composite, Granted, Limit, Part, Recipe};
use crate::api::{Client, Lock};
use crate::base::error::{Error, Result, Status};
use crate::base::options::LockOptions;
use crate::protocol::Mode;

/// The most names that a lock set can have.
pub const MAX_SET_NAMES: usize = 256;

impl Client {
    /// Makes a lock object that holds all these locks or none. Sends nothing to the server. A repeated name counts
    /// once, in the stronger mode. Each lock gets the options, and the timeout of an acquire is for all together.
    ///
    /// Sets never deadlock with each other, and do not starve. The loss of one lock is the loss of the set; the
    /// others stay taken during the grace. The name of the object is the first name in the order of their bytes.
    ///
    /// # Errors
    /// * `Invalid`: there is no name, or more than [`MAX_SET_NAMES`], or the mode of the options is shared.
    /// * As [`lock`](Self::lock).
    pub fn lock_set<N: AsRef<str>>(
        &self,
        locks: impl IntoIterator<Item = (N, Mode)>,
        options: LockOptions,
    ) -> Result<Lock> {
        self.check_process()?;
        let invalid = |text: String| Err(Error::new(Status::Invalid, text));
        options.check()?;
        if options.mode == Mode::Shared {
            return invalid("a lock set has a mode for each name, not in its options".into());
        }
        // All clients take the locks in this order. So no waits form a circle.
        let mut modes = BTreeMap::new();
        for (name, mode) in locks {
            let known = modes.entry(name.as_ref().to_owned()).or_insert(mode);
            if mode == Mode::Exclusive {
                *known = mode;
            }
            if modes.len() > MAX_SET_NAMES {
                return invalid(format!("a lock set has at most {MAX_SET_NAMES} names"));
            }
        }
        let Some(first) = modes.keys().next() else {
            return invalid("a lock set needs at least one name".into());
        };
        let part = |(name, mode): (&String, &Mode)| {
            Ok((self.names_of(name)?, options.clone().mode(*mode).clone()))
        };
        let parts = modes.iter().map(part).collect::<Result<_>>()?;
        let recipe = InOrder { held: 0, overtime: options.unavailable_timeout };
        Ok(Lock::new(Composite::new((&self.pool, &self.events), first, options, recipe, parts)))
    }
}

/// Waits in the queue of each lock in turn, and keeps those before it.
struct InOrder {
    held: usize,
    /// For how long after the timeout it still takes locks that are free.
    overtime: Duration,
}

impl Recipe for InOrder {
    fn restart(&mut self) {
        self.held = 0;
    }

    fn advance(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<Granted>> {
        let count = parts.len();
        while let Some(part) = parts.get_mut(self.held) {
            if !part.acquire(limit.rest())? {
                return Ok(None);
            }
            self.held += 1;
            if self.held < count
                && matches!(limit, Limit::Until(end) if end + self.overtime < Instant::now())
            {
                let text =
                    format!("the time is up after {} of the {count} locks of the set", self.held);
                return Err(Error::new(Status::Timeout, text));
            }
        }
        Ok(Some(Granted::default()))
    }
}
