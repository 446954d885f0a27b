//! Removes entries that another process has left on the server.

use super::answer::{Expect, Said};
use super::commands::Commands;
use super::dialogue::Dialogue;
use super::refusal;
use crate::base::error::{Error, Result};
use crate::protocol::{Mode, Names};

impl Dialogue<'_> {
    /// Removes the reservations of the holders with these ids, or with `true` their periods.
    pub(crate) fn remove_entries(&mut self, entries: &[(&Names, Mode, &str, bool)]) -> Result<()> {
        let mut commands = Commands::default();
        for (names, mode, id, is_period) in entries {
            match is_period {
                true => commands.cancel_period(names, id),
                false => commands.remove_field(Expect::Question, names, *mode, id),
            }
        }
        self.send(commands);
        entries.iter().try_for_each(|_| {
            let Said::Refused { code, words } = self.answer()? else { return Ok(()) };
            let text = format!("the server says: {}", refusal::join(&code, &words));
            Err(Error::new(refusal::status_of(&code, &words), text))
        })
    }
}
