//! Asks a server for its role, for callers that have no lock whose commands would check it.

use super::blocking::BlockingConnection;
use super::role::{names_master, not_the_master};
use crate::base::error::{Error, Result};
use crate::redis::resp::{Commands, Reply};

/// What a server says of itself.
pub(crate) struct ReportedRole {
    /// `None` if the server does not tell.
    role: Option<String>,
    pub(crate) is_cluster_node: bool,
}

impl ReportedRole {
    /// Fails if the server says that it is a replica.
    pub(crate) fn refuse_replica(&self) -> Result<()> {
        let role = self.role.as_ref().filter(|role| !names_master(role));
        role.map(|role| not_the_master(role, None)).filter(Error::is_of_replica).map_or(Ok(()), Err)
    }
}

impl BlockingConnection<'_> {
    /// Whether the server says that it is a master. `false` also if it does not tell.
    pub(crate) fn is_known_master(&mut self) -> Result<bool> {
        Ok(self.reported_role()?.role.is_some_and(|role| names_master(&role)))
    }

    pub(crate) fn reported_role(&mut self) -> Result<ReportedRole> {
        let protocol = if self.is_resp2() { "2" } else { "3" };
        let mut reported = ReportedRole { role: None, is_cluster_node: false };
        for (key, value) in self.question(&["HELLO", protocol])?.pairs() {
            match key.text().as_deref() {
                Some("role") => reported.role = value.text(),
                Some("mode") => {
                    reported.is_cluster_node = value.text().is_some_and(|it| it == "cluster")
                }
                _ => {}
            }
        }
        if reported.role.is_none()
            && let Reply::Items(items) = self.question(&["ROLE"])?
        {
            reported.role = items.into_iter().next().and_then(Reply::text);
        }
        Ok(reported)
    }

    fn question(&mut self, words: &[&str]) -> Result<Reply> {
        let mut commands = Commands::default();
        commands.question(words);
        self.send(commands);
        self.answer()
    }
}
