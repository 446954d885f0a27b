//! Removes entries that another process has left on the server.

use super::answer::{Expect, Said};
use super::commands::Commands;
use super::dialogue::Dialogue;
use super::refusal;
use crate::base::error::{Error, Result};
use crate::protocol::{Mode, Names};

impl Dialogue<'_> {
    /// Removes these fields from the reservations of their locks.
    pub(crate) fn remove_entries(&mut self, entries: &[(&Names, Mode, &str)]) -> Result<()> {
        let mut commands = Commands::default();
        for (names, mode, field) in entries {
            commands.remove_field(Expect::Question, names, *mode, field);
        }
        self.send(commands);
        entries.iter().try_for_each(|_| {
            let Said::Refused { code, words } = self.answer()? else { return Ok(()) };
            let text = format!("the server says: {}", refusal::join(&code, &words));
            Err(Error::new(refusal::status_of(&code, &words), text))
        })
    }
}
