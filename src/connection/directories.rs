//! A client's directories, one for each server, and the connections without locks that fetch them or try the path.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::driver::{Connection, Destination, Peer};
use super::network_path::NetworkPath;
use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::base::options::ClientOptions;
use crate::base::stats::Counters;
use crate::connection::session::{Directory, SharedDirectory};
use crate::redis::server::Server;
use crate::redis::transport::Address;
use crate::runtime::KeepAlive;

/// If connecting takes longer, a waiter's connection fetches the list.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);

/// The directories outlive the connections, because each short attempt may have a new one.
#[derive(Default)]
pub(super) struct Directories(Mutex<Vec<Arc<ServerDirectory>>>);

struct ServerDirectory {
    directory: Mutex<Directory>,
    path: Mutex<NetworkPath>,
    server: Arc<Server>,
    address: Address,
    options: ClientOptions,
    counters: Arc<Counters>,
}

impl Directories {
    /// The destination of a new connection to this address. Forgets the servers that the client has stopped using.
    pub(super) fn destination(
        &self,
        server: Server,
        address: &Address,
        options: &ClientOptions,
        counters: &Arc<Counters>,
    ) -> Destination {
        let (mut all, server, now) = (lock(&self.0), Arc::new(server), Instant::now());
        let known = all.iter().find(|one| one.address.is_same(address)).cloned();
        all.retain(|one| Arc::strong_count(one) > 1 || !lock(&one.directory).is_unused(now));
        let directory = known.unwrap_or_else(|| {
            let new = Arc::new(ServerDirectory {
                directory: Mutex::default(),
                path: Mutex::default(),
                server: server.clone(),
                address: address.clone(),
                options: options.clone(),
                counters: counters.clone(),
            });
            all.push(new.clone());
            new
        });
        Destination { server, address: address.clone(), peer: directory.clone(), directory }
    }
}

impl SharedDirectory for ServerDirectory {
    fn access(&self, access: &mut dyn FnMut(&mut Directory)) {
        access(&mut lock(&self.directory));
    }

    fn fetch_separately(self: Arc<Self>) -> bool {
        let Ok(connection) = self.open(CONNECT_LIMIT) else { return false };
        connection.fetch_directory();
        connection.retire();
        true
    }
}

impl Peer for ServerDirectory {
    fn path(&self) -> &Mutex<NetworkPath> {
        &self.path
    }

    fn open_trial(self: Arc<Self>) {
        if let Ok(connection) = self.open(self.options.connect_timeout) {
            connection.catch_up(Duration::MAX);
            connection.retire();
        }
    }
}

impl ServerDirectory {
    /// The caller has the mutex of a waiter's connection. Locking the new one cannot deadlock, because that connection
    /// has no locks, and so never calls another.
    fn open(self: &Arc<Self>, limit: Duration) -> Result<Arc<Connection>> {
        let (server, address) = (self.server.clone(), self.address.clone());
        let to = Destination { server, address, directory: self.clone(), peer: self.clone() };
        Connection::open(&KeepAlive::get()?, to, limit, &self.options, None, self.counters.clone())
    }
}
