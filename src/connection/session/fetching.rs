//! A session fetches the full list, for the waiters of all connections of its client.

use std::time::Instant;

use super::list_cache::{Demand, FetchedOn};
use super::session::{Fetching, Session};
use crate::protocol::Stake;
use crate::protocol::client_list::ClientList;
use crate::redis::transport::Transport;

impl<T: Transport> Session<T> {
    /// Starts to fetch a full list for a waiter, on this connection or on a separate one, if the list cache allows that now.
    pub(super) fn demand_list(&mut self, demand: Demand, now: Instant) {
        let Ok(stream) = &self.stream else { return };
        let (holds, mutation) =
            (self.channels.stake() == Stake::Hold, stream.confirmation.mutation());
        match self
            .list_cache
            .with(|list_cache| list_cache.begin_fetch(demand, holds, mutation, now))
        {
            Some(FetchedOn::Waiter) => self.fetch_full_list(now),
            Some(FetchedOn::Separate) if !self.list_cache.clone().fetch_separately() => {
                self.list_cache.with(|list_cache| list_cache.abandon_fetch(false));
            }
            _ => {}
        }
    }

    /// Asks the server for the full list.
    pub(crate) fn fetch_full_list(&mut self, now: Instant) {
        self.fetching = Fetching::AfterLogin;
        if self.is_open() { self.continue_fetch(now) } else { self.abandon_fetch(false) }
    }

    pub(super) fn continue_fetch(&mut self, now: Instant) {
        if self.fetching == Fetching::AfterLogin
            && let Ok(stream) = &mut self.stream
            && stream.is_logged_in()
        {
            self.fetching = Fetching::Sent;
            self.list_cache.with(|list_cache| list_cache.note_sent(now));
            let mut commands = stream.commands_of(None);
            commands.list_clients();
            stream.queue(&mut commands, now, None);
        }
    }

    pub(super) fn fetched(&mut self, reply: Result<String, String>, now: Instant) {
        self.fetching = Fetching::No;
        let list = reply.map(|text| ClientList::read(&text));
        self.list_cache.with(|list_cache| list_cache.store(list, now));
    }

    pub(super) fn abandon_fetch(&mut self, was_logged_in: bool) {
        if std::mem::replace(&mut self.fetching, Fetching::No) != Fetching::No {
            self.list_cache.with(|list_cache| list_cache.abandon_fetch(was_logged_in));
        }
    }
}
