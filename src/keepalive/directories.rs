//! A client's directories, one for each server, and the connections that fetch them.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::connection::{Connection, Destination};
use super::thread::KeepAlive;
use crate::base::mutex::lock;
use crate::base::options::ClientOptions;
use crate::base::stats::Counters;
use crate::server::Server;
use crate::session::{Directory, SharedDirectory};
use crate::transport::Address;

/// If connecting takes longer, a waiter's connection fetches the list.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);

/// The directories outlive the connections, because each short attempt may have a new one.
#[derive(Default)]
pub(super) struct Directories(Mutex<Vec<Arc<ServerDirectory>>>);

struct ServerDirectory {
    directory: Mutex<Directory>,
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
                server: server.clone(),
                address: address.clone(),
                options: options.clone(),
                counters: counters.clone(),
            });
            all.push(new.clone());
            new
        });
        Destination { server, address: address.clone(), directory }
    }
}

impl SharedDirectory for ServerDirectory {
    fn access(&self, access: &mut dyn FnMut(&mut Directory)) {
        access(&mut lock(&self.directory));
    }

    /// The caller has the mutex of a waiter's connection. Locking the new one cannot deadlock, because that connection
    /// has no locks, and so never calls another.
    fn fetch_separately(self: Arc<Self>) -> bool {
        let (server, address) = (self.server.clone(), self.address.clone());
        let to = Destination { server, address, directory: self.clone() };
        let opened = KeepAlive::get().and_then(|keep_alive| {
            Connection::open(
                &keep_alive,
                to,
                CONNECT_LIMIT,
                &self.options,
                None,
                self.counters.clone(),
            )
        });
        let Ok(connection) = opened else { return false };
        connection.fetch_directory();
        connection.retire();
        true
    }
}
