//! The location of a server: as the URL names it, and as a socket can connect to it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use super::local::LocalServer;
use super::resolver::{Found, resolve};
use crate::base::error::{Error, Result, Status};
use crate::base::oneshot::Oneshot;

/// The location of a server, as it was named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A host name or an IP address, and a port.
    Tcp(String, u16),
    /// The path of a Unix socket.
    Unix(PathBuf),
    /// A server in this process.
    Local(Arc<dyn LocalServer>),
}

/// An address that a socket can connect to without a look-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// An IP address and a port.
    Tcp {
        /// The address to connect to.
        at: SocketAddr,
        /// The host as it was named. The server's certificate has to be valid for it. Empty if no
        /// host was named.
        host: Arc<str>,
    },
    /// The path of a Unix socket.
    Unix(PathBuf),
    /// A server in this process.
    Local(Arc<dyn LocalServer>),
}

impl Address {
    /// Whether both are the same address. Host names are not compared.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Tcp { at: here, .. }, Self::Tcp { at: there, .. }) => here == there,
            _ => self == other,
        }
    }

    /// Whether both lead to the same server: they are the same address, or have the same host name
    /// and port.
    pub(crate) fn meets(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Tcp { at: here, host }, Self::Tcp { at: there, host: other }) => {
                here == there || here.port() == there.port() && host == other
            }
            _ => self == other,
        }
    }

    /// The location of this address, with the host name if there is one.
    pub(crate) fn location(&self) -> Location {
        match self {
            Self::Tcp { at, host } if host.is_empty() => {
                Location::Tcp(at.ip().to_string(), at.port())
            }
            Self::Tcp { at, host } => Location::Tcp(host.to_string(), at.port()),
            Self::Unix(path) => Location::Unix(path.clone()),
            Self::Local(server) => Location::Local(server.clone()),
        }
    }

    /// The IP address and the port, without the host name.
    pub(crate) fn numeric(&self) -> Option<String> {
        if let Self::Tcp { at, .. } = self { Some(at.to_string()) } else { None }
    }

    /// The host as it was named. Empty if there is none.
    pub(super) fn host(&self) -> &str {
        match self {
            Self::Tcp { host, .. } => host,
            _ => "",
        }
    }
}

impl Found<Address> {
    pub(crate) fn has(&self, address: &Address) -> bool {
        self.addresses.iter().any(|known| known.is_same(address))
    }
}

impl Location {
    /// All addresses of this location. Can block if [`needs_lookup`](Self::needs_lookup) is true.
    /// Fails if the host is unknown or has no address.
    pub(crate) fn addresses(&self) -> Result<Vec<Address>> {
        let (sender, found) = Oneshot::with_sender();
        self.look_up(|found| sender.send(found));
        let abandoned =
            || Error::new(Status::Internal, "the look-up of the host has ended without a result");
        found.wait().ok_or_else(abandoned)?.map(|found| found.addresses)
    }

    /// Like [`addresses`](Self::addresses), but passes the result to `then` instead of blocking.
    /// `then` must not block either.
    pub(crate) fn look_up(&self, then: impl FnOnce(Result<Found<Address>>) + Send + 'static) {
        let literal = self.literal();
        let (Self::Tcp(name, port), None) = (self, &literal) else {
            return then(Ok(Found {
                asked: Instant::now(),
                addresses: literal.into_iter().collect(),
            }));
        };
        let (host, port) = (Arc::<str>::from(name.as_str()), *port);
        let with_port = move |mut at: SocketAddr| {
            at.set_port(port);
            Address::Tcp { at, host: host.clone() }
        };
        resolve(name, |found| {
            then(found.map(|Found { asked, addresses }| Found {
                asked,
                addresses: addresses.into_iter().map(with_port).collect(),
            }))
        });
    }

    /// The address, if it is known without a look-up. `None` for a host name.
    pub(crate) fn literal(&self) -> Option<Address> {
        Some(match self {
            Self::Unix(path) => Address::Unix(path.clone()),
            Self::Local(server) => Address::Local(server.clone()),
            Self::Tcp(host, port) => Address::Tcp {
                at: SocketAddr::new(host.parse().ok()?, *port),
                host: host.as_str().into(),
            },
        })
    }

    pub(crate) fn host(&self) -> Option<&str> {
        match self {
            Self::Tcp(host, _) => Some(host),
            _ => None,
        }
    }

    pub(crate) fn has_host(&self, name: &str) -> bool {
        self.host() == Some(name)
    }

    /// Whether this address belongs to this location: the ports are the same, and so are the host
    /// names or IP addresses.
    pub(crate) fn is_reached_by(&self, address: &Address) -> bool {
        let (Self::Tcp(host, port), Address::Tcp { at, host: named }) = (self, address) else {
            return false;
        };
        let is_host = **named == **host || host.parse::<IpAddr>() == Ok(at.ip());
        is_host && at.port() == *port
    }

    /// Whether [`addresses`](Self::addresses) can block.
    pub(crate) fn needs_lookup(&self) -> bool {
        match self {
            Self::Unix(_) | Self::Local(_) => false,
            Self::Tcp(host, _) => host.parse::<IpAddr>().is_err(),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Tcp(host, port) => write!(f, "{host}:{port}"),
            Self::Unix(path) => write!(f, "{}", path.display()),
            Self::Local(server) => server.fmt(f),
        }
    }
}
