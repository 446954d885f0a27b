//! Addresses without a server. A test must not guess one: a server of the user or of another test
//! may be there.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};

use socket2::{Domain, Socket, Type};

use super::listener::end_with_thread;

/// A host that does not exist. Its first label is too long for DNS, so no name server is asked, and
/// none can make up an address.
pub const UNKNOWN_HOST: &str =
    "a-label-of-more-than-sixty-three-bytes-does-not-fit-into-a-question.invalid";

/// Returns a port that refuses connections, with IPv4 and IPv6. Nobody can listen on it until the
/// calling thread ends.
pub fn closed_port() -> u16 {
    let bind = |address: SocketAddr| {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.bind(&address.into()).map(|()| socket)
    };
    let both = bind((Ipv6Addr::UNSPECIFIED, 0).into());
    let socket = both.or_else(|_| bind((Ipv4Addr::LOCALHOST, 0).into())).unwrap();
    end_with_thread(&socket);
    socket.local_addr().unwrap().as_socket().unwrap().port()
}

/// Returns a URL at which a connect gets no answer, because the listener's backlog is full.
pub fn unanswered_port() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&listener).listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let unaccepted = TcpStream::connect(address).unwrap();
    end_with_thread(listener);
    end_with_thread(unaccepted);
    format!("redis://{address}")
}
