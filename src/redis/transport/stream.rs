//! The transport in production: a socket, with or without TLS.

use std::cell::Cell;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, TcpKeepalive};

use super::Transport;
use super::address::Address;
use super::local::{LocalServer, LocalSession};
use super::socket::OwnSocket;
use super::tls::{Tls, TlsSession};
use super::validity::Validity;
use crate::base::options::KEEPALIVES;
use crate::base::passing::retry_when_ready;

/// Limits how long a connection is idle before TCP sends keepalive probes: at most half of this
/// time, unless the user has set a keepalive time. Firewalls and NAT devices forget connections
/// that are idle for too long, and health checks may be too rare to prevent that.
const LONGEST_PROBED: Duration = Duration::from_secs(600);

/// How to connect to a server.
#[derive(Clone, Default)]
pub(crate) struct StreamOptions {
    /// The TLS configuration, if the connection uses TLS.
    pub(crate) tls: Option<Tls>,
    /// The time without an answer after which the system closes the connection, if the user has set
    /// it.
    pub(crate) keepalive: Option<Duration>,
}

pub(crate) struct Stream {
    socket: Arc<OwnSocket>,
    /// Whether the socket is connected. A TLS handshake may still follow.
    connected: bool,
    /// `None` unless the connection uses TCP.
    keepalive: Option<Keepalive>,
    layer: Layer,
}

/// When the system closes a silent TCP connection.
struct Keepalive {
    /// For how long the peer may acknowledge nothing. Zero stands for the system's default.
    patience: Cell<Duration>,
    /// The value that the user has set for `patience`, which overrides the library's choice.
    chosen: Option<Duration>,
}

/// What carries the bytes over the socket.
enum Layer {
    Plain,
    Tls(Box<TlsSession>),
    /// The server is in this process. The socket carries only its answers.
    Local(Box<dyn LocalSession>),
}

impl Stream {
    /// Begins to connect. Does not block.
    pub(crate) fn connect(address: &Address, options: &StreamOptions) -> io::Result<Self> {
        let (domain, target) = match address {
            Address::Local(server) => return Self::connect_locally(&**server),
            Address::Tcp { at, .. } => (Domain::for_address(*at), SockAddr::from(*at)),
            Address::Unix(path) => (Domain::UNIX, SockAddr::unix(path)?),
        };
        let tcp = domain != Domain::UNIX;
        let tls = options.tls.as_ref().map(|tls| tls.begin(address.host())).transpose()?;
        let socket = OwnSocket::open(domain)?;
        socket.set_nonblocking(true)?;
        if tcp {
            socket.set_tcp_nodelay(true)?;
        }
        let connected = match socket.connect(&target) {
            Ok(()) => true,
            Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => false,
            Err(error) => return Err(error),
        };
        let stream = Self {
            socket: Arc::new(socket),
            connected,
            keepalive: tcp
                .then(|| Keepalive { patience: Cell::default(), chosen: options.keepalive }),
            layer: tls.map_or(Layer::Plain, |tls| Layer::Tls(Box::new(tls))),
        };
        if let Some(patience) = &options.keepalive {
            stream.tune(*patience);
        }
        Ok(stream)
    }

    /// How long the server's certificate stays valid. `None` without TLS.
    pub(crate) fn validity(&self) -> Option<Validity> {
        match &self.layer {
            Layer::Tls(tls) => tls.validity(),
            Layer::Plain | Layer::Local(_) => None,
        }
    }

    /// The socket. It stays open while a clone of it exists.
    pub(super) fn socket(&self) -> Arc<OwnSocket> {
        self.socket.clone()
    }

    fn connect_locally(server: &dyn LocalServer) -> io::Result<Self> {
        let (session, socket) = server.connect()?;
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket: Arc::new(socket),
            connected: true,
            keepalive: None,
            layer: Layer::Local(session),
        })
    }

    /// Makes the system close the connection if the peer acknowledges nothing for about this time.
    /// Health checks usually find a dead peer earlier, but not every connection has them. A time
    /// that the user has set takes precedence.
    pub(crate) fn tune(&self, patience: Duration) {
        let Some(keepalive) = &self.keepalive else {
            return;
        };
        let probed = keepalive.chosen.unwrap_or(patience.min(LONGEST_PROBED));
        let patience = keepalive.chosen.unwrap_or(patience);
        if keepalive.patience.replace(patience) == patience {
            return;
        }
        let probes = probed.max(KEEPALIVES.0) / 4;
        let keepalive =
            TcpKeepalive::new().with_time(probes * 2).with_interval(probes).with_retries(2);
        let tuned = self.socket.set_tcp_keepalive(&keepalive);
        #[cfg(all(any(target_os = "linux", target_os = "android"), not(like_macos)))]
        let tuned = tuned.and_then(|()| self.socket.set_tcp_user_timeout(Some(patience)));
        if let Err(error) = tuned {
            log::warn!(error:%; "the connection's keepalive cannot be set");
        }
    }
}

impl Transport for Stream {
    fn is_connected(&self) -> bool {
        self.connected && !matches!(&self.layer, Layer::Tls(tls) if tls.is_handshaking())
    }

    fn finish_connect(&mut self) -> io::Result<()> {
        if !self.connected {
            if let Some(error) = self.socket.take_error()? {
                return Err(error);
            }
            self.connected = self.socket.peer_addr().is_ok();
        }
        match &mut self.layer {
            Layer::Tls(tls) if self.connected => tls.shake_hands(&mut NoSigpipe(&self.socket)),
            _ => Ok(()),
        }
    }

    fn wants_write(&self) -> bool {
        !self.connected || matches!(&self.layer, Layer::Tls(tls) if tls.wants_write())
    }

    fn steps(&self) -> u32 {
        let steps = if let Layer::Tls(tls) = &self.layer { tls.steps() } else { 0 };
        u32::from(self.connected) + steps
    }

    fn is_worn(&self) -> bool {
        matches!(&self.layer, Layer::Tls(tls) if tls.is_worn())
    }

    fn push(&mut self) -> io::Result<()> {
        match &mut self.layer {
            Layer::Tls(tls) => tls.push(&mut NoSigpipe(&self.socket)).map(drop),
            Layer::Plain | Layer::Local(_) => Ok(()),
        }
    }

    fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut socket = NoSigpipe(&self.socket);
        match &mut self.layer {
            Layer::Plain => socket.write(bytes),
            Layer::Tls(tls) => tls.send(&mut socket, bytes),
            Layer::Local(session) => session.send(bytes),
        }
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = NoSigpipe(&self.socket);
        match &mut self.layer {
            Layer::Plain => socket.read(buffer),
            Layer::Tls(tls) => tls.receive(&mut socket, buffer),
            Layer::Local(session) => {
                let outcome = socket.read(buffer);
                session.has_read();
                outcome
            }
        }
    }

    fn close(&mut self) {
        if let Layer::Tls(tls) = &mut self.layer
            && self.connected
        {
            tls.farewell(&mut NoSigpipe(&self.socket));
        }
        let _ = self.socket.shutdown(Shutdown::Both);
        self.layer = Layer::Plain;
    }
}

/// Reads and writes a socket without raising `SIGPIPE`.
struct NoSigpipe<'a>(&'a Socket);

impl Read for NoSigpipe<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(retry_when_ready)
    }
}

impl Write for NoSigpipe<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send_with_flags(bytes, libc::MSG_NOSIGNAL).map_err(retry_when_ready)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn connect(keepalive: Option<Duration>) -> Stream {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap();
        let address = Address::Tcp { at, host: "".into() };
        Stream::connect(&address, &StreamOptions { tls: None, keepalive }).unwrap()
    }

    fn gives_up_after(socket: &Socket, patience: Duration) {
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(patience));
        let idle = socket.tcp_keepalive_time().unwrap();
        let probing = socket.tcp_keepalive_interval().unwrap();
        let retries = socket.tcp_keepalive_retries().unwrap();
        let total = idle + probing * retries;
        assert!(total <= patience && total * 2 > patience, "{total:?} of {patience:?}");
    }

    #[test]
    fn the_system_gives_up_a_silent_peer_after_the_set_time() {
        let stream = connect(None);
        for seconds in [20, 11, 4] {
            let patience = Duration::from_secs(seconds);
            stream.tune(patience);
            gives_up_after(&stream.socket, patience);
        }
    }

    #[test]
    fn the_keepalive_of_the_user_takes_precedence() {
        for seconds in [4, 90, 12 * 3600] {
            let patience = Duration::from_secs(seconds);
            let stream = connect(Some(patience));
            gives_up_after(&stream.socket, patience);
            stream.tune(Duration::from_secs(20));
            gives_up_after(&stream.socket, patience);
        }
        let stream = connect(Some(Duration::ZERO));
        stream.tune(Duration::from_secs(20));
        assert!(!stream.socket.keepalive().unwrap());
        assert_eq!(stream.socket.tcp_user_timeout().unwrap(), None);
    }
}
