//! Finds a client's locks at a master, and sends a patrol to them.

use std::time::Duration;

use super::ask::{AT_ONCE, Observer};
use super::catalog::subscribed_channels;
use super::masters::Master;
use super::patrol::{Patrol, ReapedConnection};
use crate::api::Client;
use crate::base::error::Result;
use crate::protocol::Names;
use crate::redis::resp::Commands;

/// How long the server has for each step. It may have to list very many connections.
const SERVER_TIME: Duration = Duration::from_secs(10);

impl Client {
    /// For the command: pings all locks of a master, and reaps each member that stays silent for
    /// its time, and at least for `least_silence`. With `repeats`, further rounds go on meanwhile.
    /// Returns the time until the next round, once no member is silent.
    #[doc(hidden)]
    pub fn reap_all(
        &self,
        master: &Master,
        least_silence: Duration,
        repeats: bool,
        report: &dyn Fn(ReapedConnection),
    ) -> Result<Duration> {
        let without_prefix = |reaped: ReapedConnection| {
            let locks = reaped.locks.iter().map(|lock| self.pool.name_in(lock).into()).collect();
            report(ReapedConnection { locks, ..reaped });
        };
        self.observe_all(master, SERVER_TIME, |observer| {
            // A missing right has to show now, and not only once a member is silent.
            observer.check_right_to_kill()?;
            let mut commands = Commands::default();
            commands.list_clients_by_id(&[1]);
            observer.server.send(commands);
            observer.client_list()?;
            let locks = self.locks_with_members(observer)?;
            observer.allow(SERVER_TIME);
            let mut patrol = Patrol::new(observer, least_silence);
            patrol.make_round(&locks)?;
            loop {
                patrol.hold_trials(&without_prefix)?;
                if !patrol.has_trials() {
                    return Ok(patrol.rest());
                }
                if repeats {
                    let locks = self.locks_with_members(patrol.observer)?;
                    patrol.make_round(&locks)?;
                }
            }
        })
    }

    /// Leaves out the locks outside the client's prefix or the user's channels.
    fn locks_with_members(&self, observer: &mut Observer) -> Result<Vec<Names>> {
        let channels = subscribed_channels(observer, self.target().cluster().is_some())?;
        let names = channels.iter().filter_map(|channel| channel.strip_prefix(self.pool.prefix()));
        let locks = Vec::from_iter(names.filter_map(|name| self.names_of(name).ok()));
        let mut allowed = Vec::new();
        for batch in locks.chunks(AT_ONCE) {
            observer.allow(SERVER_TIME);
            for names in batch {
                observer.ask_if_allowed(names);
            }
            for names in batch {
                if observer.is_allowed()? {
                    allowed.push(names.clone());
                }
            }
        }
        if let Some(names) = allowed.first() {
            observer.server.observe(names);
        }
        Ok(allowed)
    }
}
