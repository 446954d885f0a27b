//! A waiter looks in the directory for members whose ids it does not know.
//!
//! It looks again after each of its counts, so no connection has to wake another. An old edition can delay a reap, but
//! cannot cause one: the second list decides.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Membership;
use super::scan_state::Presence;
use crate::protocol::client_list::Listed;
use crate::protocol::{Input, Mutant};
use crate::resp::{Commands, RespStream, rule};
use crate::session::directory::{Demand, Directory, Edition, SharedDirectory};
use crate::transport::Transport;

/// The time after an edition without news doubles this often, from one second. A subscriber without a member's name is
/// never found.
const MOST_DOUBLINGS: u32 = 4;

impl Membership {
    pub(in crate::session) fn set_directory(&mut self, directory: Arc<dyn SharedDirectory>) {
        self.directory = Some(directory);
    }

    pub(super) fn with_directory<R: Default>(&self, access: impl FnOnce(&mut Directory) -> R) -> R {
        self.directory.as_ref().map(|directory| directory.with(access)).unwrap_or_default()
    }

    pub(super) fn lacks_ids(&self) -> bool {
        self.with_directory(|directory| directory.lacks_ids)
    }

    pub(in crate::session) fn take_demand(&mut self) -> Option<Demand> {
        self.reaping.as_mut()?.search.demand.take()
    }

    /// Whether the scan has to begin again, with the members that were found since its first list.
    pub(super) fn take_news(&mut self) -> bool {
        self.reaping.as_mut().is_some_and(|reaping| std::mem::take(&mut reaping.search.has_news))
    }

    pub(super) fn find_members(&mut self, now: Instant, commands: &mut Commands) {
        if self.reaping().counts.iter().any(|count| matches!(count, Presence::Found(_))) {
            return;
        }
        let was_demanded = self.reaping().search.waits_since.is_some();
        if let Some(edition) = self.next_edition(now) {
            let search = &mut self.reaping().search;
            if was_demanded && search.waits_since.is_none() {
                let gap = Duration::from_secs(1 << search.misses.min(MOST_DOUBLINGS));
                (search.misses, search.next_demand) = (search.misses + 1, Some(now + gap));
            }
            let list = edition.list.as_ref().map(|list| self.others_in(list)).unwrap_or_default();
            if list.iter().any(|one| one.suspect.is_shared()) {
                self.count_presence(&list, commands);
                return self.reaping().counts.push_back(Presence::Found(list));
            }
            self.found(list);
        }
        let search = &self.reaping().search;
        if !search.has_news && search.next_demand.is_none_or(|at| at <= now) {
            self.demand_edition(now);
        }
    }

    pub(super) fn found(&mut self, list: Vec<Listed>) {
        let uses_ids = !self.lacks_ids();
        let search = &mut self.reaping.get_or_insert_default().search;
        let is_known = |one: &Listed| {
            search.found.contains(one)
                || uses_ids && self.clients.values().any(|client| *client == one.suspect.client)
        };
        if !list.iter().all(is_known) {
            (search.has_news, search.misses, search.next_demand) = (true, 0, None);
        }
        search.found = list;
    }

    /// On a server that cannot list by id, the second list is an edition that was asked for after the members' time was over.
    pub(super) fn relist_from_directory<T: Transport>(
        &mut self,
        now: Instant,
        stream: &mut RespStream<T>,
    ) {
        let Some(since) = self.reaping.as_ref().and_then(|reaping| reaping.search.relists_since)
        else {
            return;
        };
        let (name, number) = (self.connection_name(), self.reaping().list);
        let counts = |edition: &Arc<Edition>| {
            edition.asked_at() >= since
                && (edition.list.is_err() || edition.is_from_server_of(&name))
        };
        let Some(edition) = self.next_edition(now).filter(counts) else {
            return self.demand_edition(now);
        };
        let mut list = edition.list.as_ref().map(|list| self.others_in(list)).unwrap_or_default();
        let search = &mut self.reaping().search;
        search.found.retain(|one| list.contains(one));
        // The next scan may need other members of this edition.
        (search.relists_since, search.edition) = (None, 0);
        let suspects = self.contender.suspects_on_trial().unwrap_or_default();
        list.retain(|one| suspects.contains(&one.suspect));
        let mut commands = stream.commands(&self.owner.names);
        self.confirm(number, list, &mut commands);
        stream.queue(&mut commands, now, Some(&self.owner));
        self.handle(now, Input::ListAsked(self.time(edition.asked_at())), stream);
    }

    pub(super) fn demand_edition(&mut self, now: Instant) {
        let name = self.connection_name();
        let search = &mut self.reaping().search;
        search.waits_since.get_or_insert(now);
        search.demand = Some(Demand { name });
    }

    /// Returns the latest edition, if this waiter has not read it yet.
    fn next_edition(&mut self, now: Instant) -> Option<Arc<Edition>> {
        let edition = self.with_directory(|directory| directory.latest(now))?;
        if std::mem::replace(&mut self.reaping().search.edition, edition.number) == edition.number {
            return None;
        }
        if let Err(words) = &edition.list {
            self.report_refusal(rule::LIST, words);
        }
        let name = self.connection_name();
        let reaping = self.reaping();
        reaping.account = reaping.account.take().or_else(|| edition.own_account(&name));
        if let Some(since) =
            reaping.search.waits_since.take_if(|since| *since <= edition.asked_at())
        {
            if !edition.is_from_server_of(&name) && !self.mutation().is(Mutant::AnyServersList) {
                self.with_directory(|directory| directory.unreachable_at = Some(now));
            }
            self.discount_wait(since, now);
        }
        Some(edition)
    }

    /// Gives a short attempt back the time that it has waited for the directory, once. Otherwise a TLS handshake or a
    /// distant server could keep it from ever leaving a note.
    fn discount_wait(&mut self, since: Instant, now: Instant) {
        if !std::mem::replace(&mut self.reaping().has_discounted, true) {
            self.joined = self.joined.map(|at| at + now.saturating_duration_since(since.max(at)));
        }
    }
}
