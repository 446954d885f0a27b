//! The errors of a cluster node for a slot that it does not serve, or cannot serve now.

use std::sync::Arc;

use super::route_listener::RouteListener;
use crate::base::error::{Error, Status};
use crate::redis::resp::{Reason, Refusal};
use crate::redis::transport::Location;

/// A cluster node at the other end of a connection.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) host: Option<String>,
    pub(super) router: Option<Arc<dyn RouteListener>>,
}

impl Node {
    /// Describes a node's refusal to serve a slot. `None` for all other errors.
    pub(super) fn slot_error(&self, refusal: &Refusal) -> Option<Error> {
        let (name, words) = (&self.name, refusal.words());
        let text = match refusal.reason {
            Reason::Moved => self.moved(&words),
            Reason::ClusterDown | Reason::SlotUnserved => {
                format!("{name} reports that the cluster is down, or a part of it: {words}")
            }
            Reason::ReadOnly | Reason::MasterDown => format!("{name} is a replica: {refusal}"),
            _ => return None,
        };
        Some(Error::new(Status::Disconnected, text))
    }

    /// Tells the router where a `MOVED` error says the slot is, so that the next connection goes
    /// there. Returns the text for the user.
    fn moved(&self, words: &str) -> String {
        let name = &self.name;
        if let Some((slot, location)) = self.read_moved(words) {
            let text = format!("slot {slot} of the cluster is on {location}, not on {name}");
            if let Some(router) = &self.router {
                router.moved(slot, location);
            }
            return text;
        }
        format!("{name} does not serve the lock's hash slot")
    }

    fn read_moved(&self, words: &str) -> Option<(u16, Location)> {
        let (slot, place) = words.split_once(' ')?;
        let (host, port) = place.rsplit_once(':')?;
        let host = match (host, &self.host) {
            ("", Some(own)) => own,
            ("?", _) => return None,
            (host, _) => host,
        };
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        Some((slot.parse().ok()?, Location::Tcp(host, port.parse().ok()?)))
    }
}
