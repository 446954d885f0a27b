//! Ports for the servers that tests start.

use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

use super::listener::end_with_thread;

/// Returns a port for a new server. A client that must find nobody uses `nowhere`.
///
/// On Linux the port stays reserved until the calling thread ends. Otherwise another test could get
/// it while the server is down, and the server's restart would have to wait for the end of that
/// test. A socket that does not listen keeps nobody out who asks for its port by number.
pub fn free_port() -> u16 {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
    if cfg!(target_os = "linux") {
        socket.set_reuse_address(true).unwrap();
        end_with_thread(&socket);
    }
    socket.local_addr().unwrap().as_socket().unwrap().port()
}
