//! A waiter looks in the list cache for members whose ids it does not know.
//!
//! The waiter polls for a new full list, so no connection has to wake another. An old full list can delay a reap, but cannot
//! cause a wrong one, because the scan lists each suspect again before it reaps.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Membership;
use super::priority::Trigger;
use super::scan_state::{Presence, Search};
use crate::base::backoff::Backoff;
use crate::connection::session::context::Context;
use crate::connection::session::list_cache::{
    CachedClientList, ClientListCache, Demand, SharedListCache,
};
use crate::protocol::client_list::Listed;
use crate::protocol::{Input, Mutant, Phase};
use crate::redis::resp::{Commands, rule};
use crate::redis::server::Priority;
use crate::redis::transport::Transport;

/// How long to wait for the next full list after one that showed no new member. The wait grows, because a subscriber without a
/// member's name is never found, and would otherwise cost the server lists all the time.
const AFTER_MISS: Backoff = Backoff::from_millis(1_000, 16_000);
/// Up to this many shared connections go straight on a scan's first list, without a sweep (see `sweeps.rs`). That saves a short
/// attempt a second scan.
const FEW_SHARED: usize = 8;
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// When a full list serves as a scan's second list, up to this much time for fetching it does not count towards its age.
const DELIVERY: Duration = Duration::from_secs(1);

impl Membership {
    pub(in crate::connection::session) fn set_list_cache(
        &mut self,
        list_cache: Arc<dyn SharedListCache>,
    ) {
        self.list_cache = Some(list_cache);
    }

    pub(super) fn with_list_cache<R: Default>(
        &self,
        access: impl FnOnce(&mut ClientListCache) -> R,
    ) -> R {
        self.list_cache.as_ref().map(|list_cache| list_cache.with(access)).unwrap_or_default()
    }

    pub(super) fn lacks_ids(&self) -> bool {
        self.with_list_cache(|list_cache| list_cache.lacks_ids)
    }

    pub(in crate::connection::session) fn take_demand(&mut self) -> Option<Demand> {
        self.reaping.as_mut()?.search.demand.take()
    }

    /// Whether the scan has to begin again, with the members that were found since its first list.
    pub(super) fn take_news(&mut self) -> bool {
        self.reaping.as_mut().is_some_and(|reaping| std::mem::take(&mut reaping.search.has_news))
    }

    pub(in crate::connection::session) fn next_look(&self) -> Option<Instant> {
        self.reaping.as_ref()?.search.next_look
    }

    /// Looks whether the demanded full list has come, if it is time for that.
    pub(in crate::connection::session) fn look_for_cached_list<T: Transport>(
        &mut self,
        cx: &mut Context<T>,
    ) {
        if self.next_look().is_none_or(|at| cx.now < at) {
            return;
        }
        let mut commands = cx.stream.commands(&self.owner.names);
        let search = &mut self.reaping().search;
        search.next_look = None;
        match search.relists_since {
            Some(since) => self.relist(since, cx.now, &mut commands),
            None => self.find_members(cx.now, &mut commands),
        }
        cx.stream.queue_as(Priority::Urgent, &mut commands, cx.now, &self.owner);
        cx.stream.keep(commands);
        self.carry_out(Trigger::Other, cx);
    }

    pub(super) fn find_members(&mut self, now: Instant, commands: &mut Commands) {
        if self.awaits_sweep(now) {
            return;
        }
        let demanded_at = self.reaping().search.waits_since;
        if let Some(cached_list) = self.next_cached_list(now) {
            if demanded_at.is_some_and(|at| at <= cached_list.asked_at()) {
                let search = &mut self.reaping().search;
                search.next_demand = Some(now + search.gap.get_or_insert(AFTER_MISS).advance());
            }
            let list = self.others_of(&cached_list);
            if list.iter().filter(|one| one.suspect.is_shared()).count() > FEW_SHARED {
                return self.sweep(list, now, commands);
            }
            self.reaping().search.refused_sweep = None;
            self.found(list);
        }
        let search = &self.reaping().search;
        if !search.has_news
            && search.next_demand.is_none_or(|at| at <= now)
            && self.is_list_due(now)
        {
            self.demand_full_list(now);
        }
    }

    fn is_list_due(&self, now: Instant) -> bool {
        let own = self.epoch + self.contender.full_list_at();
        own <= now || self.with_list_cache(|list_cache| list_cache.plan_fetch(own) <= now)
    }

    /// Begins the search anew, because a scan has begun or ended.
    pub(super) fn reset_search(&mut self) {
        self.reaping().search = Search::default();
        if self.contender.is_resolved() || self.phase() == Phase::Held {
            self.with_list_cache(|list_cache| list_cache.planned_at = None);
        }
    }

    /// Whether a sweep is under way, or still held back by the rate limit.
    fn awaits_sweep(&mut self, now: Instant) -> bool {
        let refused_at = self.reaping().search.refused_sweep;
        refused_at.is_some_and(|at| {
            !self.with_list_cache(|list_cache| list_cache.sweeps.is_worth_a_try(at, now))
        }) || self.reaping().counts.iter().any(|count| matches!(count, Presence::Found(_)))
    }

    fn sweep(&mut self, mut list: Vec<Listed>, now: Instant, commands: &mut Commands) {
        let refusal = self.with_list_cache(|list_cache| list_cache.sweeps.book(list.len(), now));
        let search = &mut self.reaping().search;
        search.refused_sweep = None;
        if let Some((revision, finds)) = refusal {
            list.retain(|one| {
                !one.suspect.is_shared()
                    || finds.contains(&one.suspect)
                    || search.found.contains(one)
            });
            // Only a part of the full list is counted. Mark the list as unread, so that the rest is swept later.
            (search.refused_sweep, search.cached_list) = (Some(revision), 0);
        }
        self.count_presence(&list, commands);
        self.reaping().counts.push_back(Presence::Found(list));
    }

    pub(super) fn found(&mut self, list: Vec<Listed>) {
        self.with_list_cache(|list_cache| {
            list.iter().for_each(|one| list_cache.sweeps.note_find(one.suspect))
        });
        let uses_ids = !self.lacks_ids();
        let search = &mut self.reaping.get_or_insert_default().search;
        let is_known = |one: &Listed| {
            search.found.contains(one)
                || uses_ids && self.clients.values().any(|client| *client == one.suspect.client)
        };
        if !list.iter().all(is_known) {
            (search.has_news, search.gap, search.next_demand) = (true, None, None);
        }
        search.found = list;
    }

    /// Makes a scan's second list on a server that cannot list by id. That takes a full list that was asked for at `since` or
    /// later, when the suspects' time to answer was over.
    fn relist(&mut self, since: Instant, now: Instant, commands: &mut Commands) {
        let (name, number) = (self.connection_name(), self.reaping().list);
        let counts = |cached_list: &Arc<CachedClientList>| {
            cached_list.asked_at() >= since
                && (cached_list.list.is_err() || cached_list.is_from_server_of(&name))
        };
        let Some(cached_list) = self.next_cached_list(now).filter(counts) else {
            return self.demand_full_list(now);
        };
        let mut list = self.others_of(&cached_list);
        let search = &mut self.reaping().search;
        search.found.retain(|one| list.contains(one));
        // Mark the full list as unread, because the next scan may need its other members.
        (search.relists_since, search.cached_list) = (None, 0);
        let suspects = self.contender.suspects_on_trial().unwrap_or_default();
        list.retain(|one| suspects.contains(&one.suspect));
        self.confirm(number, list, commands);
        self.feed(now, Input::ListAsked(self.time(now.min(cached_list.asked_at() + DELIVERY))));
    }

    fn others_of(&self, cached_list: &CachedClientList) -> Vec<Listed> {
        cached_list.list.as_ref().map(|list| self.others_in(list)).unwrap_or_default()
    }

    pub(super) fn demand_full_list(&mut self, now: Instant) {
        let name = self.connection_name();
        let search = &mut self.reaping().search;
        search.waits_since.get_or_insert(now);
        search.next_look = Some(now + LOOK_EVERY);
        search.demand = Some(Demand { name });
    }

    /// Returns the latest full list, if this waiter has not read it yet.
    fn next_cached_list(&mut self, now: Instant) -> Option<Arc<CachedClientList>> {
        let cached_list = self.with_list_cache(|list_cache| list_cache.latest(now))?;
        if std::mem::replace(&mut self.reaping().search.cached_list, cached_list.number)
            == cached_list.number
        {
            return None;
        }
        if let Err(words) = &cached_list.list {
            self.report_refusal(rule::LIST, words);
        }
        let name = self.connection_name();
        let reaping = self.reaping();
        reaping.account = reaping.account.take().or_else(|| cached_list.own_account(&name));
        reaping.search.next_look = None;
        if let Some(since) = reaping.search.waits_since.take() {
            let is_astray =
                since <= cached_list.asked_at() && !cached_list.is_from_server_of(&name);
            if is_astray && !self.mutation().is(Mutant::AnyServersList) {
                self.with_list_cache(|list_cache| list_cache.unreachable_at = Some(now));
            }
            self.discount_wait(since, now);
        }
        Some(cached_list)
    }

    /// Gives a short attempt back the time that it has waited for the list cache. Otherwise a TLS handshake or a distant server
    /// could use up every attempt before it leaves a note. This happens twice at most, because a scan needs no more full lists.
    fn discount_wait(&mut self, since: Instant, now: Instant) {
        if self.reaping().discounts < 2 {
            self.reaping().discounts += 1;
            self.joined = self.joined.map(|at| at + now.saturating_duration_since(since.max(at)));
        }
    }
}
