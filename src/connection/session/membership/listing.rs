//! The two `CLIENT LIST` steps of a reap scan: the first finds the suspects, and the second confirms them before the reap. Both
//! cover only connections whose ids the waiter knows.
//!
//! An id is only a hint: ids start again after a restart, and a proxy may have its own. The name on the list decides.

use std::time::Instant;

use super::Membership;
use super::scan_state::{ListById, Presence};
use crate::connection::session::context::Context;
use crate::protocol::client_list::{ClientList, Listed};
use crate::protocol::{
    Asker, Event, Input, MemberId, Mutant, Names, Phase, Ping, Record, Standing, State, wire,
};
use crate::redis::resp::{Commands, rule};
use crate::redis::server::Priority;
use crate::redis::transport::Transport;

impl Membership {
    /// Remembers the id of the connection from which a ping or a pong has come, until its member leaves.
    pub(in crate::connection::session) fn learn_client(&mut self, input: &Input, payload: &[u8]) {
        if !matches!(self.phase(), Phase::Joining | Phase::Waiting)
            || self.mutation().is(Mutant::ForgetClientIds)
        {
            return;
        }
        let (member, stays) = match input {
            Input::Ping(Ping { asker: Asker::Member { id, .. }, .. }) => (*id, *id != self.id()),
            Input::Pong { record: Record { id: MemberId::Hex(id), standing, .. }, .. } => {
                (*id, !matches!(standing, Standing::Queue { state: State::Leaving, .. }))
            }
            Input::Event(Event::Left(id)) => (*id, false),
            _ => return,
        };
        match wire::read_client(payload) {
            Some(client) if stays => self.clients.insert(member, client),
            _ => self.clients.remove(&member),
        };
    }

    pub(super) fn list_members(&mut self, now: Instant, commands: &mut Commands) {
        let on_trial = self.contender.suspects_on_trial();
        let reaping = self.reaping();
        reaping.list = reaping.list.wrapping_add(1);
        (reaping.search.has_news, reaping.search.relists_since) = (false, None);
        let (number, found) = (reaping.list, reaping.search.found.clone());
        if !commands.can_list_by_id() {
            self.with_list_cache(|list_cache| list_cache.lacks_ids = true);
        }
        match (on_trial, self.lacks_ids()) {
            (Some(suspects), _) if suspects.is_empty() => {
                self.confirm(number, Vec::new(), commands)
            }
            (Some(suspects), false) => {
                self.list_by_id(number, suspects.iter().map(|one| one.client).collect(), commands);
            }
            (None, false) => {
                let found = found.iter().map(|one| one.suspect.client);
                let clients = found.chain(self.clients.values().copied()).chain(self.client_id);
                self.list_by_id(number, clients.collect(), commands);
            }
            (Some(_), true) => {
                self.reaping().search.relists_since = Some(now);
                self.demand_full_list(now);
            }
            (None, true) => self.confirm(number, found, commands),
        }
    }

    fn list_by_id(&mut self, number: u32, mut clients: Vec<u64>, commands: &mut Commands) {
        if clients.is_empty() {
            return self.confirm(number, Vec::new(), commands);
        }
        clients.sort_unstable();
        clients.dedup();
        commands.list_clients_by_id(&clients);
        self.reaping().lists.push_back(ListById { number, clients });
    }

    /// Completes a list with a count of its connections' presence channels. The reply comes after all pongs that the server has
    /// by then, so a member that has answered in time does not look silent.
    pub(super) fn confirm(&mut self, number: u32, list: Vec<Listed>, commands: &mut Commands) {
        commands.after_messages();
        self.count_presence(&list, commands);
        self.reaping().counts.push_back(Presence::Listed(number, list));
    }

    /// Handles the reply to a list by id.
    pub(super) fn listed<T: Transport>(
        &mut self,
        reply: Result<String, String>,
        cx: &mut Context<T>,
    ) -> Option<Input> {
        let ListById { number, clients } = self.reaping().lists.pop_front()?;
        let Ok(text) = reply.inspect_err(|words| self.report_refusal(rule::LIST, words)) else {
            return self.end_list(number, None);
        };
        if text.lines().count() > clients.len() {
            // The server ignores the ids, so each such list would be a full one.
            self.with_list_cache(|list_cache| list_cache.lacks_ids = true);
        }
        let list = ClientList::read(&text);
        if let Some(account) = list.account_of(&self.connection_name()) {
            self.reaping().account = Some(account.clone());
        }
        let members = self.others_in(&list);
        self.clients.retain(|_, client| {
            clients.binary_search(client).is_err()
                || members.iter().any(|one| one.suspect.client == *client)
        });
        if !members.iter().any(|one| one.suspect.is_shared()) {
            return self.end_list(number, Some(members));
        }
        self.send(Priority::Urgent, cx, |commands| self.count_presence(&members, commands));
        self.reaping().counts.push_back(Presence::Listed(number, members));
        None
    }

    /// Handles a server that does not know `CLIENT LIST ID`. The scan begins again, with the list cache.
    pub(super) fn not_listed_by_id(&mut self) -> Option<Input> {
        self.with_list_cache(|list_cache| list_cache.lacks_ids = true);
        let ListById { number, .. } = self.reaping().lists.pop_front()?;
        let search = &mut self.reaping().search;
        search.has_news |= !search.found.is_empty();
        self.end_list(number, Some(Vec::new()))
    }

    pub(super) fn end_list(&mut self, number: u32, list: Option<Vec<Listed>>) -> Option<Input> {
        // Take the reservation times from the ids on the list. Claims alone may miss a silent holder: a claim reads only some
        // entries, and not every join comes with a claim.
        let times = list.iter().flatten().filter_map(|one| self.time_in(one.suspect.id()?));
        if let Some(longest) = times.max() {
            self.meet(longest);
        }
        let reaping = self.reaping();
        if number != reaping.list {
            return None;
        }
        let alike =
            list.iter().flatten().filter(|one| reaping.account.as_ref() == Some(&one.account));
        reaping.with_same_keys = alike.map(|one| one.suspect.client).collect();
        Some(Input::Listed(list.map(|list| list.iter().map(|one| one.suspect).collect())))
    }

    /// The other members of this lock on a list, and the other shared connections.
    pub(super) fn others_in(&self, list: &ClientList) -> Vec<Listed> {
        let mut candidates = list.candidates(&self.owner.names);
        candidates.retain(|one| one.suspect.id() != Some(self.connection_id()));
        candidates
    }

    /// Counts the presence channels of the listed connections that have one. This connection's channel is added last, so that the
    /// command is never empty.
    pub(super) fn count_presence(&self, list: &[Listed], commands: &mut Commands) {
        let with_presence = list.iter().map(|one| one.suspect).filter(|one| one.has_presence());
        let ids = with_presence.filter_map(|one| one.id()).chain([self.connection_id()]);
        commands.which(&ids.map(|id| self.owner.names.token_channel(id)).collect::<Vec<_>>());
    }

    pub(super) fn connection_name(&self) -> String {
        match self.contender.shared_id() {
            Some(id) => Names::library_connection_name(id).to_string(),
            None => self.owner.names.client_name(self.id()).to_string(),
        }
    }
}

/// Removes those from a list that [`Membership::count_presence`] has found absent.
pub(super) fn present(mut list: Vec<Listed>, followed: &[bool]) -> Vec<Listed> {
    let mut followed = followed.iter();
    list.retain(|one| !one.suspect.has_presence() || followed.next() == Some(&true));
    list
}
