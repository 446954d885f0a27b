//! Finds a client's locks at a master, and sends a patrol to them.

use std::time::Duration;

use super::ask::{AT_ONCE, Observer};
use super::catalog::subscribed_channels;
use super::masters::Master;
use super::patrol::{Patrol, ReapedConnection};
use crate::api::Client;
use crate::base::error::Result;
use crate::protocol::Names;
use crate::redis::resp::{Commands, rule};

/// How long the server has for each step. It may have to list very many connections.
const SERVER_TIME: Duration = Duration::from_secs(10);

/// What the reaper for all locks reports. Only the `portalock` command uses this.
#[derive(Clone, Debug)]
pub enum ReaperNews {
    /// A patrol has ended a connection.
    Reaped(ReapedConnection),
    /// A round has left out a lock, and maybe others, because the user lacks an ACL rule.
    Denied {
        /// The name of the first lock that was left out.
        lock: String,
        /// The rule that this lock needs.
        rule: String,
    },
}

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
        report: &dyn Fn(ReaperNews),
    ) -> Result<Duration> {
        let without_prefix = |reaped: ReapedConnection| {
            let locks = reaped.locks.iter().map(|lock| self.pool.name_in(lock).into()).collect();
            report(ReaperNews::Reaped(ReapedConnection { locks, ..reaped }));
        };
        self.observe_all(master, SERVER_TIME, |observer| {
            // A missing right has to show now, and not only once a member is silent.
            observer.check_right_to_kill()?;
            let mut commands = Commands::default();
            commands.list_clients_by_id(&[1]);
            observer.server.send(commands);
            observer.client_list()?;
            let locks = self.locks_with_members(observer, report)?;
            observer.allow(SERVER_TIME);
            let mut patrol = Patrol::new(observer, least_silence);
            patrol.make_round(&locks)?;
            loop {
                patrol.hold_trials(&without_prefix)?;
                if !patrol.has_trials() {
                    return Ok(patrol.rest());
                }
                if repeats {
                    let locks = self.locks_with_members(patrol.observer, report)?;
                    patrol.make_round(&locks)?;
                }
            }
        })
    }

    /// Leaves out the locks outside the client's prefix or the user's channels.
    fn locks_with_members(
        &self,
        observer: &mut Observer,
        report: &dyn Fn(ReaperNews),
    ) -> Result<Vec<Names>> {
        let in_cluster = self.target().cluster().is_some();
        let channels = subscribed_channels(observer, in_cluster)?;
        let names = channels.iter().filter_map(|channel| channel.strip_prefix(self.pool.prefix()));
        let locks = Vec::from_iter(names.filter_map(|name| self.names_of(name).ok()));
        let mut allowed = Vec::new();
        let mut first_denied = None;
        for batch in locks.chunks(AT_ONCE) {
            observer.allow(SERVER_TIME);
            for names in batch {
                observer.ask_if_allowed(names);
            }
            for names in batch {
                if observer.is_allowed()? {
                    allowed.push(names.clone());
                } else {
                    first_denied.get_or_insert(names);
                }
            }
        }
        if let Some(names) = first_denied {
            report(ReaperNews::Denied {
                lock: self.pool.name_in(names.channel()).to_owned(),
                rule: rule::for_lock(rule::in_topology(rule::CHANNELS, in_cluster), names),
            });
        }
        if let Some(names) = allowed.first() {
            observer.server.observe(names);
        }
        Ok(allowed)
    }
}
