//! Asks a server for its role, for callers that have no lock whose commands would check it.

use super::blocking::BlockingConnection;
use super::role::{names_master, not_the_master};
use crate::base::error::{Error, Result};
use crate::redis::resp::{Commands, Reply};

impl BlockingConnection<'_> {
    /// Whether the server says that it is a master. `false` also if it does not tell.
    pub(crate) fn is_known_master(&mut self) -> Result<bool> {
        Ok(self.reported_role()?.is_some_and(|role| names_master(&role)))
    }

    /// Fails if the server says that it is a replica.
    pub(crate) fn refuse_replica(&mut self) -> Result<()> {
        let role = self.reported_role()?.filter(|role| !names_master(role));
        role.map(|role| not_the_master(&role, None))
            .filter(Error::is_of_replica)
            .map_or(Ok(()), Err)
    }

    fn reported_role(&mut self) -> Result<Option<String>> {
        let protocol = if self.is_resp2() { "2" } else { "3" };
        for (key, value) in self.question(&["HELLO", protocol])?.pairs() {
            if key.text().is_some_and(|key| key == "role") {
                return Ok(value.text());
            }
        }
        let Reply::Items(items) = self.question(&["ROLE"])? else { return Ok(None) };
        Ok(items.into_iter().next().and_then(Reply::text))
    }

    fn question(&mut self, words: &[&str]) -> Result<Reply> {
        let mut commands = Commands::default();
        commands.question(words);
        self.send(commands);
        self.answer()
    }
}
