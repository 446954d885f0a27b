//! The target of a client: the servers that its URL names.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::addresses::Addresses;
use super::cluster::Cluster;
use super::sentinels::Sentinels;
use super::shared_questions::SharedQuestions;
use crate::base::error::{Error, Result, Status};
use crate::reservations::ReservationTimes;
use crate::server::{Access, CurrentLogin, Kind, Server};
use crate::transport::{Address, Found, Location, Tls, Validity};

/// The topology of the servers, and the login. Its text form does not contain the login.
pub(crate) struct Target {
    pub(super) topology: Topology,
    pub(super) access: Access,
    pub(crate) reservation_times: Arc<ReservationTimes>,
    addresses: Addresses,
    /// By the revision of the login, and the addresses of the server that is asked.
    pub(super) overlap_questions: SharedQuestions<(u32, Vec<Address>), Vec<Address>>,
    /// Whether the URL names one server by its host name.
    is_named: bool,
    /// Whether the log has said that a failover outlasts a session.
    pub(super) has_warned: AtomicBool,
}

/// How the client finds the server.
pub(super) enum Topology {
    /// The URL names one server.
    Single(Location),
    /// Sentinels name the master.
    Sentinel(Arc<Sentinels>),
    /// The nodes of a cluster each serve some slots.
    Cluster(Arc<Cluster>),
}

impl Target {
    pub(super) fn new(topology: Topology, access: Access) -> Self {
        let is_named = matches!(&topology, Topology::Single(location) if location.needs_lookup());
        Self {
            topology,
            access,
            reservation_times: Arc::default(),
            addresses: Addresses::default(),
            overlap_questions: SharedQuestions::default(),
            is_named,
            has_warned: AtomicBool::new(false),
        }
    }

    /// How many facts logins have found out about the server.
    pub(crate) fn learned(&self) -> u8 {
        self.access.learned()
    }

    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    /// The number of the database.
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
        let trouble = match &self.topology {
            Topology::Sentinel(sentinels) => sentinels.trouble(),
            Topology::Cluster(cluster) => cluster.trouble(),
            _ => None,
        };
        let why = trouble.map(|trouble| format!(": {trouble}")).unwrap_or_default();
        let text = format!("the address of {self} was not found in time{why}");
        Error::new(Status::Unreachable, text)
    }

    /// How long the client's own certificate stays valid, if it has one.
    pub(crate) fn own_validity(&self) -> Option<Validity> {
        self.access.options.tls.as_ref()?.own_validity()
    }

    /// The addresses of the server. In a cluster, those of the master of the slot, or of any master without a slot.
    /// Looks up host names, which can take as long as the system's resolver wants.
    /// [`ready_addresses`](Self::ready_addresses) does not block.
    pub(crate) fn addresses(&self, slot: Option<u16>) -> Result<Vec<Address>> {
        match &self.topology {
            Topology::Single(location) => location.find().map(|found| self.remember(found)),
            Topology::Sentinel(sentinels) => sentinels.addresses(),
            Topology::Cluster(cluster) => cluster.addresses(slot),
        }
    }

    /// Notes where the name of a single server leads.
    pub(super) fn remember(&self, found: Found<Address>) -> Vec<Address> {
        self.addresses.found(found.asked, &found.addresses);
        found.addresses
    }

    /// The addresses, if they are known without blocking.
    pub(crate) fn ready_addresses(&self, slot: Option<u16>) -> Option<Result<Vec<Address>>> {
        match &self.topology {
            Topology::Sentinel(sentinels) => sentinels.fresh_addresses(),
            Topology::Cluster(cluster) => cluster.ready_addresses(slot),
            Topology::Single(_) => (!self.is_named).then(|| self.addresses(slot)),
        }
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

    /// Whether a connection to this address leads to the server. In a cluster, to the master of the slot, or to any
    /// master without a slot. `None` if that is not known, or if the connection may still serve other slots.
    pub(crate) fn leads_to(&self, slot: Option<u16>, address: &Address) -> Option<bool> {
        match &self.topology {
            Topology::Single(_) if self.is_named => self.addresses.lead_to(address),
            Topology::Sentinel(sentinels) => Some(sentinels.leads_to_master(address)),
            Topology::Cluster(cluster) if slot.is_none() => cluster.leads_to_master(address),
            Topology::Cluster(cluster) => cluster.leads_to(slot, address).then_some(true),
            _ => Some(true),
        }
    }

    /// Notes that no connection to this address could be established.
    pub(crate) fn missed(&self, address: &Address) {
        self.addresses.missed(address);
    }

    /// Sorts the addresses into the order in which the client tries them.
    pub(crate) fn sort(&self, addresses: &mut [Address]) {
        self.addresses.sort(addresses);
    }

    /// The server at one of the addresses.
    pub(crate) fn at(&self, address: &Address) -> Server {
        let (location, kind) = match &self.topology {
            Topology::Single(location) => (location.clone(), Kind::Named),
            Topology::Sentinel(sentinels) => {
                (address.location(), Kind::Master(sentinels.name().to_owned()))
            }
            Topology::Cluster(cluster) => (
                address.location(),
                Kind::Node(cluster.redirects().clone(), cluster.anchors(address)),
            ),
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

    /// Whether it could have that, and has not.
    pub(crate) fn may_be_fixed(&self) -> bool {
        matches!(self.topology, Topology::Single(_)) && !self.is_fixed()
    }

    /// The cluster, if the URL names one.
    pub(crate) fn cluster(&self) -> Option<&Arc<Cluster>> {
        match &self.topology {
            Topology::Cluster(cluster) => Some(cluster),
            _ => None,
        }
    }

    /// The sentinels, if the URL names some.
    pub(crate) fn sentinels(&self) -> Option<&Arc<Sentinels>> {
        match &self.topology {
            Topology::Sentinel(sentinels) => Some(sentinels),
            _ => None,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.topology {
            Topology::Single(location) => location.fmt(f),
            Topology::Sentinel(sentinels) => sentinels.fmt(f),
            Topology::Cluster(cluster) => cluster.fmt(f),
        }
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Target({self})")
    }
}
