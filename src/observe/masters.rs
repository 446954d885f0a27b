//! The servers that have a client's locks, for questions about all locks.

use std::fmt;
use std::time::Duration;

use super::ask::Observer;
use super::gaps::Gap;
use crate::api::Client;
use crate::base::error::Result;
use crate::base::random::unique_id;
use crate::redis::server::{BlockingConnection, Server};
use crate::routing::Role;

/// A master of a cluster, or else whichever server is the master at the time. Its text form is
/// empty in that case.
pub struct Master(Option<Server>);

impl fmt::Display for Master {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|node| write!(f, "{node}"))
    }
}

impl fmt::Debug for Master {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Master({self})")
    }
}

impl Client {
    /// Returns the masters of a cluster, or the only one.
    pub(super) fn find_masters(&self) -> Result<Vec<Master>> {
        if self.target().cluster().is_none() {
            return Ok(vec![Master(None)]);
        }
        let layout = self.target().cluster_layout(&self.cancellation)?;
        let masters = layout.members.iter().filter(|node| matches!(node.role, Role::Master(_)));
        Ok(masters.map(|node| Master(Some(node.server.clone()))).collect())
    }

    /// Calls `ask` with an observer on a new connection to this master.
    pub(super) fn observe_all<T>(
        &self,
        master: &Master,
        timeout: Duration,
        ask: impl Fn(&mut Observer) -> Result<T>,
    ) -> Result<T> {
        let talk =
            |connection: &mut BlockingConnection| ask(&mut Observer::new(connection, unique_id()));
        let Some(node) = &master.0 else {
            return self.query(timeout, |connection| {
                let reported = connection.reported_role()?;
                // A replica would show no locks at all.
                reported.refuse_replica()?;
                // With `cluster_node`, the user says that all clients use this URL.
                if reported.is_cluster_node && !connection.server().access.cluster_node.is_pinned()
                {
                    Gap::Cluster.warn();
                }
                talk(connection)
            });
        };
        BlockingConnection::connect_and_run(node, timeout, |mut connection| {
            connection.set_cancellation(&self.cancellation);
            talk(&mut connection)
        })
    }
}
