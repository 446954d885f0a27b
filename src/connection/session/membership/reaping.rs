//! The commands of a reap scan, and their replies: presence checks, notes, `CLIENT KILL`, and lists
//! of connections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Membership;
use super::priority::Trigger;
use super::scan_state::{ListById, Presence, Reaping, Search};
use crate::base::backoff::Backoff;
use crate::connection::session::context::SessionContext;
use crate::connection::session::events::RequestEvent;
use crate::connection::session::list_cache::{
    CachedClientList, ClientListCache, Demand, SharedListCache,
};
use crate::protocol::client_list::{ClientList, Listed};
use crate::protocol::{
    Asker, ChannelEvent, Input, KnownBy, MemberId, Mutant, Names, Phase, Ping, Record, Standing,
    State, Suspect, wire,
};
use crate::redis::resp::{Commands, rule};
use crate::redis::server::Priority;
use crate::redis::transport::Transport;

impl Membership {
    pub(super) fn reaping(&mut self) -> &mut Reaping {
        self.reaping.get_or_insert_default()
    }

    pub(super) fn check_presence(&mut self, watched: Vec<Suspect>, commands: &mut Commands) {
        // With RESP2, a subscription between this count and the next ping would take two round trips.
        // A connection could leave meanwhile, miss the ping, and be back for the count after it.
        if let Some(number) = self.contender.take_next_subscription() {
            commands.open_response(self.response(number));
        }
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
        if let Some(id) = suspect.id()
            && reaping.with_same_keys.contains(&suspect.client)
        {
            reaping.noted.push_back(suspect);
            commands.note(&self.owner.names, id, limit);
        }
    }

    pub(super) fn noted(&mut self, is_old: bool) -> Option<Input> {
        let suspect = self.reaping().noted.pop_front()?;
        is_old.then_some(Input::LongSilent(suspect))
    }

    /// Handles the message that a waiter has stored a note about this connection's silence: removes
    /// that note. Returns `false` for any other message.
    pub(in crate::connection::session) fn remove_note<T: Transport>(
        &self,
        channel: &[u8],
        payload: &[u8],
        cx: &mut SessionContext<T>,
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
        // Remove the note without waiting for the reply to the kill: the acquire, or its process,
        // may have ended by then.
        if let Some(id) = suspect.announced().and(suspect.id()) {
            commands.remove_note(&self.owner.names, id, None);
        }
        self.reaping().killed.push_back(suspect);
    }

    /// Handles the answer to `CLIENT KILL`. The server ends a connection only if it still has
    /// subscriptions.
    pub(super) fn killed(&mut self, count: Result<u64, String>) {
        if let Err(words) = &count {
            self.report_refusal(rule::KILL, words);
        }
        let suspect = self.reaping().killed.pop_front();
        let (Some(suspect), Ok(1..)) = (suspect, count) else {
            return;
        };
        let id = match suspect.known_by {
            KnownBy::Member(id) => Some(id),
            _ => None,
        };
        self.request.notify(RequestEvent::Reaped(id));
    }
}

/// The two `CLIENT LIST` steps of a reap scan: the first finds the suspects, and the second
/// confirms them before the reap. Both cover only connections whose ids the waiter knows.
///
/// An id is only a hint: ids start again after a restart, and a proxy may have its own. The name on
/// the list decides.
impl Membership {
    /// Remembers the id of the connection from which a ping or a pong has come, until its member
    /// leaves.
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
            Input::Event(ChannelEvent::Left(id)) => (*id, false),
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
        reaping.search.has_news = false;
        reaping.search.relists_since = None;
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

    /// Asks which of the listed connections are subscribed to their presence channels. The reply
    /// arrives after all pongs that the server has received by then, so a member that has answered
    /// in time does not look silent.
    pub(super) fn confirm(&mut self, number: u32, list: Vec<Listed>, commands: &mut Commands) {
        commands.after_messages();
        self.count_presence(&list, commands);
        self.reaping().counts.push_back(Presence::Listed(number, list));
    }

    /// Handles the reply to `CLIENT LIST ID`, by which a reap scan asks about specific connections.
    pub(super) fn listed<T: Transport>(
        &mut self,
        reply: Result<String, String>,
        cx: &mut SessionContext<T>,
    ) -> Option<Input> {
        let ListById { number, clients } = self.reaping().lists.pop_front()?;
        let Ok(text) = reply.inspect_err(|words| self.report_refusal(rule::LIST, words)) else {
            return self.end_list(number, None);
        };
        if text.lines().count() > clients.len() {
            // The reply has more connections than were asked for. So the server ignores the ids,
            // and sends a full list each time.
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

    /// Handles a server that does not know `CLIENT LIST ID`. The scan begins again, with the list
    /// cache.
    pub(super) fn not_listed_by_id(&mut self) -> Option<Input> {
        self.with_list_cache(|list_cache| list_cache.lacks_ids = true);
        let ListById { number, .. } = self.reaping().lists.pop_front()?;
        let search = &mut self.reaping().search;
        search.has_news |= !search.found.is_empty();
        self.end_list(number, Some(Vec::new()))
    }

    fn end_list(&mut self, number: u32, list: Option<Vec<Listed>>) -> Option<Input> {
        // Learn from the listed ids how long the other members' reservations last, for a new
        // master's pause. Claims alone may miss a silent holder: a claim reads only some entries,
        // and not every join comes with a claim.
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
    fn others_in(&self, list: &ClientList) -> Vec<Listed> {
        let mut candidates = list.candidates(&self.owner.names);
        candidates.retain(|one| one.suspect.id() != Some(self.connection_id()));
        candidates
    }

    /// Asks the server which of the listed connections are members of this lock, by counting the
    /// subscribers of their presence channels. Connections without such a channel are skipped. This
    /// connection's own channel is added last, so that the command always names a channel.
    fn count_presence(&self, list: &[Listed], commands: &mut Commands) {
        let with_presence = list.iter().map(|one| one.suspect).filter(|one| one.has_presence());
        let ids = with_presence.filter_map(|one| one.id()).chain([self.connection_id()]);
        commands.which(&ids.map(|id| self.owner.names.token_channel(id)).collect::<Vec<_>>());
    }

    fn connection_name(&self) -> String {
        match self.contender.shared_id() {
            Some(id) => Names::library_connection_name(id).to_string(),
            None => self.owner.names.client_name(self.id()).to_string(),
        }
    }
}

/// Removes the listed connections that are not members of this lock, because their presence channel
/// has no subscriber. `followed` is the reply to [`Membership::count_presence`]: one flag for each
/// connection that uses such a channel. Connections that use none are kept.
pub(super) fn present(mut list: Vec<Listed>, followed: &[bool]) -> Vec<Listed> {
    let mut followed = followed.iter();
    list.retain(|one| !one.suspect.has_presence() || followed.next() == Some(&true));
    list
}

/// How long to wait for the next full list after one that showed no new member. The wait grows,
/// because no list can identify a subscriber whose connection lacks a member's name. Such a
/// subscriber would otherwise cause full lists without end.
const AFTER_MISS: Backoff = Backoff::from_millis(1_000, 16_000);
/// A full list does not show which locks a shared connection has. If it has more shared connections
/// than this, the waiter first counts their presence channels to find the members of its lock (a
/// *sweep*). Otherwise it passes them all to the reap scan at once. Members that a sweep finds only
/// later need a second scan, for which a short attempt may have no time.
const FEW_SHARED: usize = 8;
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// A reap scan must not act on a full list that is too old. The list's age counts from its arrival.
/// But if it takes longer than this to arrive, the extra time counts as age too.
const DELIVERY: Duration = Duration::from_secs(1);

/// A waiter looks in the list cache for members whose ids it does not know.
///
/// The waiter polls for a new full list, so no connection has to wake another. An old full list can
/// delay a reap, but cannot cause a wrong one, because the scan lists each suspect again before it
/// reaps.
impl Membership {
    pub(in crate::connection::session) fn set_list_cache(
        &mut self,
        list_cache: Arc<dyn SharedListCache>,
    ) {
        self.list_cache = Some(list_cache);
    }

    fn with_list_cache<R: Default>(&self, access: impl FnOnce(&mut ClientListCache) -> R) -> R {
        self.list_cache.as_ref().map(|list_cache| list_cache.with(access)).unwrap_or_default()
    }

    fn lacks_ids(&self) -> bool {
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
        cx: &mut SessionContext<T>,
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

    /// Forgets how far this waiter has searched the list cache for silent members. Called when a
    /// reap scan begins or ends.
    pub(super) fn reset_search(&mut self) {
        self.reaping().search = Search::default();
        if self.contender.is_resolved() || self.phase() == Phase::Held {
            self.with_list_cache(|list_cache| list_cache.planned_at = None);
        }
    }

    /// Whether the waiter still waits for a sweep, which asks for each shared connection in the
    /// list cache whether it is a member of this lock. Either the reply is still to come, or the
    /// client's rate limit holds the sweep back.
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
            // A client may count only so many channels a second, and has used that up. So check
            // only the shared connections that recent searches found as members. Mark the full list
            // as unread (number 0), to check the rest when the limit allows.
            search.refused_sweep = Some(revision);
            search.cached_list = 0;
        }
        self.count_presence(&list, commands);
        self.reaping().counts.push_back(Presence::Found(list));
    }

    pub(super) fn found(&mut self, list: Vec<Listed>) {
        self.with_list_cache(|list_cache| {
            for one in &list {
                list_cache.sweeps.note_find(one.suspect);
            }
        });
        let uses_ids = !self.lacks_ids();
        let search = &mut self.reaping.get_or_insert_default().search;
        let is_known = |one: &Listed| {
            search.found.contains(one)
                || uses_ids && self.clients.values().any(|client| *client == one.suspect.client)
        };
        if !list.iter().all(is_known) {
            search.has_news = true;
            search.gap = None;
            search.next_demand = None;
        }
        search.found = list;
    }

    /// Confirms a scan's suspects on a server that cannot list connections by id. This needs a full
    /// list that was requested at `since` or later, which is after the suspects' time to answer had
    /// run out.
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
        // Only the suspects are taken from this full list. Forget that it was read, so that the
        // next scan can still find the other members in it.
        search.relists_since = None;
        search.cached_list = 0;
        let suspects = self.contender.suspects_on_trial().unwrap_or_default();
        list.retain(|one| suspects.contains(&one.suspect));
        self.confirm(number, list, commands);
        self.feed(now, Input::ListAsked(self.time(now.min(cached_list.asked_at() + DELIVERY))));
    }

    fn others_of(&self, cached_list: &CachedClientList) -> Vec<Listed> {
        cached_list.list.as_ref().map(|list| self.others_in(list)).unwrap_or_default()
    }

    fn demand_full_list(&mut self, now: Instant) {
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

    /// Gives a short attempt back the time that it has waited for a full list. Otherwise a TLS
    /// handshake or a distant server could make every attempt time out before it has stored a note
    /// about the silent member. The time is given back twice at most, because a scan needs at most
    /// two full lists.
    fn discount_wait(&mut self, since: Instant, now: Instant) {
        if self.reaping().discounts < 2 {
            self.reaping().discounts += 1;
            self.joined = self.joined.map(|at| at + now.saturating_duration_since(since.max(at)));
        }
    }
}
