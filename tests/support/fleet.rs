//! Fleets of healthy clients, and the connections that their servers see.

use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::time::Duration;

use portalock::{Client, Lock, LockOptions, Mode, Wait};

use super::locks::{client, sharing_client};
use super::process::LONG;
use super::{Server, field, timing};

const CLIENTS: usize = 8;
/// A client sends scouts for a name at most once a second, so each phase has to last longer.
const PHASE: Duration = Duration::from_millis(1_200);
const BRIEF: Duration = Duration::from_millis(2);
/// All names have this hash tag. So in a cluster, each client needs only one master.
const NAME: &str = "{fleet}a";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Recipe {
    Lock,
    Read,
    Set,
    Semaphore,
    Election,
}

pub const RECIPES: [Recipe; 5] =
    [Recipe::Lock, Recipe::Read, Recipe::Set, Recipe::Semaphore, Recipe::Election];

/// How a request gives up.
#[derive(Clone, Copy)]
enum End {
    Try,
    Timeout,
    Cancel,
}

struct Worker {
    client: Client,
    lock: Lock,
    recipe: Recipe,
}

impl Worker {
    fn new(client: Client, recipe: Recipe) -> Self {
        let mut options = LockOptions::new();
        let lock = match recipe {
            Recipe::Lock | Recipe::Election => client.lock(NAME, options),
            Recipe::Read => {
                options.mode(Mode::Shared);
                client.lock(NAME, options)
            }
            Recipe::Set => {
                client.lock_set([(NAME, Mode::Exclusive), ("{fleet}b", Mode::Exclusive)], options)
            }
            Recipe::Semaphore => client.semaphore(NAME, 1, options),
        };
        Self { client, lock: lock.unwrap(), recipe }
    }

    /// Makes a request that another client's hold refuses.
    fn ask(&self, end: End) {
        let wait = if let End::Try = end { Wait::Once } else { Wait::For(BRIEF) };
        match (end, self.recipe) {
            (End::Cancel, _) => {
                let (done, outcome) = channel();
                let tell = move |outcome: &portalock::Result<()>| _ = done.send(outcome.is_ok());
                self.lock.start_acquire(None, Wait::Forever, Some(Box::new(tell))).unwrap();
                self.lock.cancel();
                assert!(!outcome.recv_timeout(LONG).unwrap());
            }
            (_, Recipe::Election) => {
                let campaign =
                    self.client.campaign(NAME, LockOptions::new(), wait, |_| ()).unwrap();
                std::thread::sleep(BRIEF);
                campaign.resign();
            }
            _ => assert!(self.lock.acquire(wait).is_err()),
        }
    }
}

/// Reads the counters of the servers, on connections that stay open.
struct Census(Vec<redis::Connection>);

impl Census {
    fn sum(&mut self, field: &str) -> usize {
        let of_server = |connection: &mut redis::Connection| {
            let info: redis::InfoDict = redis::cmd("INFO").query(connection).unwrap();
            info.get::<usize>(field).unwrap()
        };
        self.0.iter_mut().map(of_server).sum()
    }

    fn shared_names(&mut self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for connection in &mut self.0 {
            let list: String = redis::cmd("CLIENT").arg("LIST").query(connection).unwrap();
            let all = list.lines().map(|line| field(line, "name"));
            names.extend(all.filter(|name| name.starts_with("portalock-")).map(str::to_owned));
        }
        names
    }

    fn open(&mut self) -> usize {
        self.sum("connected_clients")
    }

    fn opened(&mut self) -> usize {
        self.sum("total_connections_received")
    }
}

/// Lets clients give up again and again behind a healthy holder. Asserts the most connections that
/// `masters` see, and that none is opened after a warm-up, neither under traffic nor at rest.
pub fn assert_steady(url: &str, masters: &[Server], recipe: Recipe, shares: bool) {
    let of_holder = if recipe == Recipe::Read { Recipe::Lock } else { recipe };
    let holder = Worker::new(client(url), of_holder);
    holder.lock.acquire(Wait::For(LONG)).unwrap();
    let sockets = masters[0].connections_per_member();
    let mut census = Census(masters.iter().map(Server::connection).collect());
    let before = census.open();
    let of_others = census.shared_names();
    let new_client = if shares { sharing_client } else { client };
    let workers = Vec::from_iter((0..CLIENTS).map(|_| Worker::new(new_client(url), recipe)));

    let mut most = 0;
    let mut shared = BTreeSet::new();
    let mut run = |census: &mut Census| {
        let begun = std::time::Instant::now();
        while begun.elapsed() < PHASE {
            for end in [End::Try, End::Timeout, End::Cancel] {
                for worker in &workers {
                    worker.ask(end);
                }
            }
            most = most.max(census.open().saturating_sub(before));
            shared.extend(census.shared_names());
        }
    };
    run(&mut census);
    let warm = census.opened();
    run(&mut census);
    run(&mut census);
    std::thread::sleep(PHASE);
    let opened = census.opened() - warm;

    let per_client = match recipe {
        _ if shares => 1,
        Recipe::Semaphore => 1,
        // One connection for each lock, and one for scouts.
        Recipe::Set => 3,
        Recipe::Lock | Recipe::Read | Recipe::Election => 2,
    };
    let shared = shared.difference(&of_others).count();
    let seen = format!(
        "{recipe:?}, shares: {shares}: at most {most} open, {opened} opened later, {shared} shared"
    );
    // On a busy machine, a client can doubt a slow connection, and open another. One without a
    // shared connection does so whenever the server is slow to confirm a leave.
    let slack = if timing::is_exact() { 0 } else { CLIENTS / 2 };
    assert!(shared <= CLIENTS + slack, "{seen}");
    if per_client == 1 || timing::is_exact() {
        let fits = most <= (per_client * CLIENTS + slack) * sockets && opened <= slack * sockets;
        assert!(fits, "{seen}");
    }
    holder.lock.verify(LONG).unwrap();
}
