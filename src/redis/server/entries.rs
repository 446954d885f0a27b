//! Removes entries that another process has left on the server.

use super::blocking::BlockingConnection;
use crate::base::error::Result;
use crate::protocol::{Names, StoredEntry};
use crate::redis::resp::{Commands, Expect, Reply};

impl BlockingConnection<'_> {
    /// Removes entries, each from the lock with these names.
    pub(crate) fn remove_entries(&mut self, entries: &[(Names, &StoredEntry)]) -> Result<()> {
        let mut commands = Commands::default();
        for (names, StoredEntry { mode, holder, is_period, .. }) in entries {
            if *is_period {
                commands.cancel_period(Expect::Question, names, holder);
            } else {
                commands.remove_field(Expect::Question, names, *mode, &**holder, None);
            }
        }
        self.send(commands);
        entries.iter().try_for_each(|_| match self.answer()? {
            Reply::Refused(refusal) => Err(refusal.error("")),
            _ => Ok(()),
        })
    }
}
