//! Connections that lead through the bench to a server.
use std::io::{Read, Result};
use std::net::{Shutdown, TcpStream};

use crate::listener::accept;

/// Calls `join` for each new connection, with the stream to the client and the one to the server at
/// port `behind`. Returns the port for the clients, which ends with the calling thread.
pub fn listen(
    address: &str,
    behind: u16,
    mut join: impl FnMut(TcpStream, TcpStream) + Send + 'static,
) -> u16 {
    accept(address, move |near| {
        // If the server is away, the client's connection ends.
        let Ok(far) = TcpStream::connect(("127.0.0.1", behind)) else { return };
        near.set_nodelay(true).unwrap();
        far.set_nodelay(true).unwrap();
        join(near, far);
    })
}

/// Calls `carry` with each piece of data and the stream that it is for. The last piece is empty.
/// After it, or after an error, both streams end.
pub fn forward(
    from: &TcpStream,
    to: &TcpStream,
    mut carry: impl FnMut(&[u8], &mut TcpStream) -> Result<()> + Send + 'static,
) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    std::thread::spawn(move || {
        // A first pipeline with its script stays in one piece, which the server executes before it replies.
        let mut buffer = [0; 16_384];
        loop {
            let count = from.read(&mut buffer).unwrap_or(0);
            if carry(&buffer[..count], &mut to).is_err() || count == 0 {
                break;
            }
        }
        let _ = from.shutdown(Shutdown::Both);
        let _ = to.shutdown(Shutdown::Both);
    });
}
