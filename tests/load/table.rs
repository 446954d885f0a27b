//! The disturbances, and what each may cost. A new row names only what differs from [`USUAL`].

use std::thread::sleep;
use std::time::Duration;

use crate::program::Kind;
use crate::scene::Scene;
use crate::servers::Servers;
use crate::support::Server;
use crate::support::features::Feature;
use crate::system_calls::HOST;

pub struct Row {
    pub name: &'static str,
    pub servers: fn() -> Servers,
    /// The row is skipped on a server without this.
    pub needs: Option<Feature>,
    /// What the URL calls the servers.
    pub host: &'static str,
    pub kinds: &'static [Kind],
    pub session: Duration,
    /// Returns when the cause is over.
    pub disturb: fn(&mut Scene),
    pub kept: Kept,
    /// How many new connections both programs may try for each lock, if locks have their own.
    pub connects_per_lock: u64,
    /// How many more they may try in each second of the recovery, however many locks they have.
    pub connects_per_second: u64,
    /// How often each acquire may begin anew, with a connection and a join, because the server
    /// refuses it only after the login.
    pub joins_per_lock_and_second: u64,
    pub thread_starts_per_second: u64,
    /// The most threads of one program, with two of its own.
    pub threads: u64,
    /// Whether a waiter may find a holder that it has not met. Its client may then list all
    /// subscribers once a second.
    pub has_new_holders: bool,
}

/// Which holds have to outlive the disturbance.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kept {
    All,
    WithReconnect,
    None,
}

/// The default session timeout, for rows that wait for its end.
const SHORT_SESSION: Duration = Duration::from_secs(4);
/// Long enough for many late pongs, and for many tries to connect.
const OUTAGE: Duration = Duration::from_secs(2);

const USUAL: Row = Row {
    name: "",
    servers: Servers::single,
    needs: None,
    host: "127.0.0.1",
    kinds: &Kind::ALL,
    // Also a busy machine ends no such session.
    session: Duration::from_secs(20),
    disturb: |_| {},
    kept: Kept::All,
    connects_per_lock: 0,
    connects_per_second: 0,
    joins_per_lock_and_second: 0,
    thread_starts_per_second: 2,
    threads: 8,
    has_new_holders: false,
};

const NEW_MASTER: Row = Row {
    disturb: replace_master,
    kept: Kept::WithReconnect,
    connects_per_lock: 8,
    connects_per_second: 200,
    has_new_holders: true,
    ..USUAL
};

const FAILOVER: Row =
    Row { connects_per_second: 300, thread_starts_per_second: 80, threads: 16, ..NEW_MASTER };

const SESSION_ENDS: Row = Row {
    session: SHORT_SESSION,
    kept: Kept::None,
    connects_per_lock: 12,
    has_new_holders: true,
    ..USUAL
};

pub const ROWS: &[Row] = &[
    Row { name: "stalled holder", disturb: stall_holder, ..USUAL },
    Row { name: "dead host", disturb: stop_holder_until_replaced, ..SESSION_ENDS },
    Row { name: "stalled server", disturb: stall_server, ..USUAL },
    Row { name: "server stalled for a session", disturb: stall_server_until_loss, ..SESSION_ENDS },
    Row { name: "restart", ..NEW_MASTER },
    Row {
        name: "loading server",
        needs: Some(Feature::SlowLoading),
        disturb: load_slowly,
        joins_per_lock_and_second: 4,
        ..NEW_MASTER
    },
    Row { name: "full server", disturb: refuse_new_clients, ..NEW_MASTER },
    Row {
        name: "slow DNS",
        host: HOST,
        disturb: disconnect_while_dns_is_silent,
        thread_starts_per_second: 20,
        threads: 18,
        ..NEW_MASTER
    },
    Row { name: "sentinel failover", servers: Servers::sentinels, ..FAILOVER },
    Row {
        name: "cluster failover",
        servers: Servers::cluster,
        needs: Some(Feature::ShardedPubsub),
        ..FAILOVER
    },
    Row {
        name: "release without a cluster node",
        servers: Servers::cluster,
        needs: Some(Feature::ShardedPubsub),
        kinds: &Kind::WITH_RECONNECT,
        disturb: release_while_node_is_closed,
        kept: Kept::None,
        ..FAILOVER
    },
];

fn stall_holder(scene: &mut Scene) {
    scene.holder.0.stop();
    sleep(OUTAGE);
    scene.holder.0.cont();
}

/// To the server, a stopped process is like a dead host: its connections stay, and are silent.
fn stop_holder_until_replaced(scene: &mut Scene) {
    scene.holder.0.stop();
    scene.await_at_most("waiters behind a dead host", 0, |scene| scene.standby.count("waiting"));
    scene.holder.0.cont();
}

fn stall_server(scene: &mut Scene) {
    scene.servers.master().stop();
    sleep(OUTAGE);
    scene.servers.master().cont();
}

fn stall_server_until_loss(scene: &mut Scene) {
    scene.servers.master().stop();
    scene.await_at_most("holds without a server", 0, |scene| scene.holder.count("held"));
    stall_server(scene);
}

fn replace_master(scene: &mut Scene) {
    scene.kill_master();
    sleep(OUTAGE);
    scene.replace_master();
}

/// After a restart with much data, the server accepts connections and refuses most commands.
fn load_slowly(scene: &mut Scene) {
    scene.servers.master().save_for_loading(10);
    scene.kill_master();
    scene.servers.master().begin_loading();
    sleep(OUTAGE);
    scene.servers.master().finish_loading();
    scene.reconnect_neighbours();
}

fn refuse_new_clients(scene: &mut Scene) {
    let server = scene.servers.master();
    let mut connection = server.connection();
    disconnect_programs(server)
        .cmd("CONFIG")
        .arg(&["SET", "maxclients", "1"])
        .exec(&mut connection)
        .unwrap();
    sleep(OUTAGE);
    redis::cmd("CONFIG").arg(&["SET", "maxclients", "10000"]).exec(&mut connection).unwrap();
}

fn disconnect_while_dns_is_silent(scene: &mut Scene) {
    scene.tell_programs("silence DNS");
    let server = scene.servers.master();
    disconnect_programs(server).exec(&mut server.connection()).unwrap();
    sleep(OUTAGE);
    scene.tell_programs("mend DNS");
}

/// The test and the neighbours keep their connections, because they use the Unix socket.
fn disconnect_programs(server: &Server) -> redis::Pipeline {
    let mut commands = redis::pipe();
    commands.cmd("CLIENT").arg(&["KILL", "LADDR", &format!("127.0.0.1:{}", server.port())]);
    commands
}

/// The node keeps its data, so the holder's client has to remove its reservations afterwards.
fn release_while_node_is_closed(scene: &mut Scene) {
    let node = scene.servers.master();
    node.run::<()>(&["CONFIG", "SET", "bind", ""]);
    disconnect_programs(node).exec(&mut node.connection()).unwrap();
    sleep(OUTAGE / 2);
    scene.holder.close_locks();
    sleep(OUTAGE / 2);
    scene.servers.master().run::<()>(&["CONFIG", "SET", "bind", "127.0.0.1"]);
    let before = scene.holder.count("connects");
    scene.await_at_most("waiters behind released locks", 0, |scene| scene.standby.count("waiting"));
    let connects = scene.holder.count("connects") - before;
    assert!(
        connects <= 20,
        "the reservations at one node were removed with {connects} connections"
    );
}
