//! The target of a client: the servers that its URL names.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use super::router::Router;
use super::sentinels::Sentinels;
use super::shared_router::SharedRouter;
use crate::base::error::{Error, Result, Status};
use crate::protocol::Mutation;
use crate::redis::reservations::ReservationTimes;
use crate::redis::server::{Access, CurrentLogin, Kind, Server};
use crate::redis::transport::{Address, Location, Tls, Validity};

/// The topology of the servers, and the login. Its text form does not contain the login.
pub(crate) struct Target {
    pub(super) topology: Topology,
    pub(super) access: Access,
    pub(crate) reservation_times: Arc<ReservationTimes>,
    pub(crate) router: Arc<SharedRouter>,
    is_direct: bool,
    /// Whether the log has warned that a failover can take longer than a lock's session timeout.
    pub(super) has_warned: AtomicBool,
}

/// How the client finds the server.
pub(super) enum Topology {
    /// The URL names one server.
    Single(Location),
    /// Sentinels name the master.
    Sentinel(Sentinels),
    /// The nodes of a cluster each serve some slots. The list has the nodes that the URL names.
    Cluster(Vec<Server>),
}

impl Target {
    pub(super) fn new(topology: Topology, mut access: Access) -> Self {
        let is_direct = matches!(&topology, Topology::Single(location) if !location.needs_lookup());
        let router = Arc::new(SharedRouter::new(match &topology {
            Topology::Single(location) => Router::for_server(location.clone()),
            Topology::Sentinel(sentinels) => Router::for_sentinels(sentinels.routes()),
            Topology::Cluster(seeds) => {
                let seeds = seeds.iter().map(|seed| seed.location.clone()).collect();
                Router::for_cluster(topology.to_string(), seeds, Mutation::default())
            }
        }));
        access.router = Some(router.clone());
        Self {
            topology,
            access,
            reservation_times: Arc::default(),
            router,
            is_direct,
            has_warned: AtomicBool::new(false),
        }
    }

    /// How many of two facts logins have discovered: that the server speaks only RESP2, and that it is a cluster node. The
    /// login that discovers one fails, so a caller tries again if this number has risen.
    pub(crate) fn learned(&self) -> u8 {
        self.access.learned()
    }

    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    pub(crate) fn database(&self) -> i64 {
        self.access.login.get().db
    }

    /// The name of the user that logs in.
    pub(crate) fn user(&self) -> String {
        self.access.login.get().user().to_owned()
    }

    /// The login at the servers that have the locks. Sentinels have their own.
    pub(crate) fn login(&self) -> &CurrentLogin {
        &self.access.login
    }

    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.access.options.tls.as_ref()
    }

    /// The error for addresses that were not found in time.
    pub(crate) fn not_found_in_time(&self) -> Error {
        let why =
            self.router.lock().trouble().map(|trouble| format!(": {trouble}")).unwrap_or_default();
        let text = format!("the address of {self} was not found in time{why}");
        Error::new(Status::Unreachable, text)
    }

    /// How long the client's own certificate stays valid, if it has one.
    pub(crate) fn own_validity(&self) -> Option<Validity> {
        self.access.options.tls.as_ref()?.own_validity()
    }

    /// Whether the URL names one server that needs no DNS look-up. The client then needs no thread to find its server.
    pub(crate) fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// How many round trips it takes to find the addresses. Sentinels and clusters have to be connected to and asked.
    pub(crate) fn steps_to_addresses(&self) -> u32 {
        match &self.topology {
            Topology::Sentinel(_) | Topology::Cluster(_) => {
                2 + u32::from(self.access.options.tls.is_some())
            }
            _ => 1,
        }
    }

    /// See [`Router::leads_to`].
    pub(crate) fn leads_to(&self, slot: Option<u16>, address: &Address) -> Option<bool> {
        if self.is_direct {
            Some(true)
        } else {
            self.router.lock().leads_to(slot, address, Instant::now())
        }
    }

    /// Notes that no connection to this address could be established.
    pub(crate) fn missed(&self, address: &Address) {
        self.router.lock().outages.note_miss(address);
    }

    /// See [`Router::doubt`].
    pub(crate) fn doubt(&self, slot: Option<u16>, address: Option<&Address>) {
        self.router.lock().doubt(slot, address, Instant::now());
    }

    /// Counts a try to connect, by a caller that would try again after a failure. If the address is failing and has had enough
    /// tries lately, returns its latest error instead. That keeps many waiters from flooding a server that is down or full.
    pub(crate) fn admit(&self, address: &Address) -> Result<()> {
        self.router.lock().outages.admit(address, Instant::now())
    }

    /// The slots that have the same master as this one. `None` without a cluster.
    pub(crate) fn slots_beside(&self, slot: u16) -> Option<Vec<RangeInclusive<u16>>> {
        self.router.lock().cluster().map(|cluster| cluster.map.slots_beside(slot))
    }

    /// Describes the server at an address that [`route`](Self::route) has returned, with what a connection to it needs.
    pub(crate) fn at(&self, address: &Address) -> Server {
        let (location, kind) = match &self.topology {
            Topology::Single(location) => (location.clone(), Kind::Named),
            Topology::Sentinel(sentinels) => {
                (address.location(), Kind::Master(sentinels.name().to_owned()))
            }
            Topology::Cluster(_) => {
                (address.location(), Kind::Node(self.router.lock().anchors(address)))
            }
        };
        Server { location, access: self.access.clone(), kind }
    }

    /// The server, if the URL names one server.
    #[cfg(feature = "simulation")]
    pub(crate) fn single(&self) -> Option<Server> {
        match &self.topology {
            Topology::Single(location) => {
                Some(Server::named(location.clone(), self.access.clone()))
            }
            _ => None,
        }
    }

    /// Whether the URL has the parameter `fixed_server=yes`.
    pub(crate) fn is_fixed(&self) -> bool {
        self.access.is_fixed
    }

    /// Whether the URL names one server and lacks `fixed_server=yes`. Messages about a pause then suggest that parameter.
    pub(crate) fn may_be_fixed(&self) -> bool {
        matches!(self.topology, Topology::Single(_)) && !self.is_fixed()
    }

    /// The nodes that the URL names, if it is that of a cluster.
    pub(crate) fn cluster(&self) -> Option<&[Server]> {
        match &self.topology {
            Topology::Cluster(cluster) => Some(cluster),
            _ => None,
        }
    }

    /// The sentinels, if the URL names some.
    pub(crate) fn sentinels(&self) -> Option<&Sentinels> {
        match &self.topology {
            Topology::Sentinel(sentinels) => Some(sentinels),
            _ => None,
        }
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Single(location) => location.fmt(f),
            Self::Sentinel(sentinels) => sentinels.fmt(f),
            Self::Cluster(seeds) => write!(f, "the cluster of {}", Server::list(seeds)),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.topology.fmt(f)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Target({self})")
    }
}
