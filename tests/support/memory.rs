//! A broker in memory instead of a server, for tests that run in one process. The tests send their
//! own commands to it over a unix socket, as to a server.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use portalock::simulation::MemoryConnection;

/// Starts a broker that accepts connections on the socket until the calling thread ends. Returns
/// the name of the broker.
pub fn serve(socket: &Path) -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let name = format!("server-{}", NUMBER.fetch_add(1, Ordering::Relaxed));
    let listener = UnixListener::bind(socket).unwrap();
    super::listener::end_with_thread(&listener);
    let of_thread = name.clone();
    thread::spawn(move || {
        for visitor in listener.incoming().map_while(Result::ok) {
            let connection = Arc::new(MemoryConnection::open(&of_thread).unwrap());
            let (inward, outward) = (Arc::clone(&connection), visitor.try_clone().unwrap());
            thread::spawn(move || let_in(&inward, visitor));
            thread::spawn(move || let_out(&connection, outward));
        }
    });
    name
}

fn let_in(connection: &MemoryConnection, mut visitor: UnixStream) {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = visitor.read(&mut buffer) {
        if connection.send(&buffer[..count]).is_err() {
            break;
        }
    }
    connection.close();
}

fn let_out(connection: &MemoryConnection, mut visitor: UnixStream) {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = connection.receive(&mut buffer) {
        if visitor.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = visitor.shutdown(Shutdown::Both);
}
