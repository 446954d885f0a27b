//! The subscribers and keys of other programs at a server. They make each list of all clients or
//! keys expensive.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use crate::support::Server;

/// The beginning of their keys. In a cluster, the first master has this slot.
pub const PREFIX: &str = "{b}cache";

const SUBSCRIBE: &[u8] = b"SUBSCRIBE news\r\n";
const SUBSCRIBED: &[u8] = b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n";

/// How many subscribers there are beside so many locks. By default a server takes 10,000 clients.
pub fn subscribers_beside(locks: u64) -> u64 {
    (locks * 10).min(3_000)
}

pub fn keys_beside(locks: u64) -> u64 {
    locks * 50
}

pub fn store_keys(server: &Server, count: u64) {
    let pairs: Vec<_> = (0..count).map(|number| (format!("{PREFIX}{number}"), 1)).collect();
    redis::cmd("MSET").arg(pairs).exec(&mut server.connection()).unwrap();
}

pub fn subscribe(server: &Server, count: u64) -> Vec<UnixStream> {
    let connect = |_| {
        let mut socket = UnixStream::connect(server.socket()).unwrap();
        socket.write_all(SUBSCRIBE).unwrap();
        socket
    };
    let mut sockets: Vec<_> = (0..count).map(connect).collect();
    for socket in &mut sockets {
        socket.read_exact(&mut [0; SUBSCRIBED.len()]).unwrap();
    }
    sockets
}

pub fn subscribers_at(server: &Server) -> u64 {
    server.run::<(String, u64)>(&["PUBSUB", "NUMSUB", "news"]).1
}
