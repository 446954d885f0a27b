//! The commands of a reap scan other than its lists, and their replies: presence checks, notes and `CLIENT KILL`.

use std::time::Duration;

use super::Membership;
use super::listing::present;
use super::scan_state::{Presence, Reaping};
use crate::connection::session::context::Context;
use crate::connection::session::events::RequestEvent;
use crate::protocol::wire;
use crate::protocol::{Input, KnownBy, Mutant, Suspect};
use crate::redis::resp::{Commands, rule};
use crate::redis::server::Priority;
use crate::redis::transport::Transport;

impl Membership {
    pub(super) fn reaping(&mut self) -> &mut Reaping {
        self.reaping.get_or_insert_default()
    }

    pub(super) fn check_presence(&mut self, watched: Vec<Suspect>, commands: &mut Commands) {
        let ids = watched.iter().filter_map(Suspect::id);
        commands.which(&ids.map(|id| self.owner.names.token_channel(id)).collect::<Vec<_>>());
        self.reaping().counts.push_back(Presence::Pinged(watched));
    }

    pub(super) fn followed(&mut self, followed: &[bool]) -> Option<Input> {
        match self.reaping().counts.pop_front()? {
            Presence::Listed(number, list) => self.end_list(number, Some(present(list, followed))),
            Presence::Found(list) => {
                self.found(present(list, followed));
                self.take_news().then_some(Input::Found)
            }
            Presence::Pinged(watched) => {
                let absent = watched.into_iter().zip(followed).filter(|(_, followed)| !**followed);
                Some(Input::Absent(absent.map(|(suspect, _)| suspect).collect()))
            }
        }
    }

    pub(super) fn note(&mut self, suspect: Suspect, limit: Duration, commands: &mut Commands) {
        let reaping = self.reaping();
        if let Some(id) = suspect.id().filter(|_| reaping.with_same_keys.contains(&suspect.client))
        {
            reaping.noted.push_back(suspect);
            commands.note(&self.owner.names, id, limit);
        }
    }

    pub(super) fn noted(&mut self, is_old: bool) -> Option<Input> {
        self.reaping().noted.pop_front().filter(|_| is_old).map(Input::LongSilent)
    }

    /// Removes the note that this connection is silent. Returns `false` if the message does not report one.
    pub(in crate::connection::session) fn remove_note<T: Transport>(
        &self,
        channel: &[u8],
        payload: &[u8],
        cx: &mut Context<T>,
    ) -> bool {
        let is_noted =
            payload == wire::NOTED && channel == self.presence_channel().to_string().as_bytes();
        if is_noted && !self.mutation().is(Mutant::KeepNote) {
            let (id, silence) = (self.connection_id(), Some(self.timeouts.reap_after()));
            self.send(Priority::Vital, cx, |commands| {
                commands.remove_note(&self.owner.names, id, silence)
            });
        }
        is_noted
    }

    pub(super) fn kill(&mut self, suspect: Suspect, commands: &mut Commands) {
        log::warn!(
            channel = self.owner.names.channel(), holder:% = self.contender.id(), state = "waiting",
            connection = suspect.client;
            "closing a connection that does not answer"
        );
        commands.kill(suspect.client);
        // Remove the note without waiting for the reply to the kill: the acquire, or its process, may have ended by then.
        if let Some(id) = suspect.announced().and(suspect.id()) {
            commands.remove_note(&self.owner.names, id, None);
        }
        self.reaping().killed.push_back(suspect);
    }

    /// Handles the answer to `CLIENT KILL`. The server ends a connection only if it still has subscriptions.
    pub(super) fn killed(&mut self, count: Result<u64, String>) {
        if let Err(words) = &count {
            self.report_refusal(rule::KILL, words);
        }
        let suspect = self.reaping().killed.pop_front();
        let Some(suspect) = suspect.filter(|_| matches!(count, Ok(1..))) else {
            return;
        };
        let id = match suspect.known_by {
            KnownBy::Member(id) => Some(id),
            _ => None,
        };
        self.request.notify(RequestEvent::Reaped(id));
    }
}
