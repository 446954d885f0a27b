//! Clusters whose nodes speak TLS with each other and with clients.

use std::thread;
use std::time::Duration;

use portalock::{Client, ClientOptions, LossReason, Status};

use crate::support::cluster::Cluster;
use crate::support::tls::{self, Authority};
use crate::support::wait_until;
use crate::{LONG, client, lock, wait, watch};

#[test]
fn locks_work_in_a_cluster_over_tls() {
    needs!(ShardedPubsub, Tls);
    let authority = Authority::new();
    let mut cluster = Cluster::secure(&authority);
    let trusting = |authority: &Authority, seeds: &[usize]| {
        let mut options = ClientOptions::new();
        options.tls_ca_file(authority.ca());
        Client::new(&cluster.url_of(seeds), options).unwrap()
    };
    let one = trusting(&authority, &[0, 1, 2, 3, 4, 5]);
    let ca = authority.ca();
    let two = client(&format!("{}?tls_ca_file={}", cluster.url_of(&[4, 2]), ca.display()));
    let distrusting = trusting(&Authority::new(), &[0]);
    for home in 0..3 {
        let name = cluster.name_at(home, "far");
        let [holder, other] = [lock(&one, &name), lock(&two, &name)];
        holder.acquire(wait(LONG)).unwrap();
        assert_eq!(cluster.members(home, &name), 1);
        assert_eq!(other.try_acquire().unwrap_err().status(), Status::Locked);
        holder.release_wait(LONG).unwrap();
    }
    let error = lock(&distrusting, "far").acquire(wait(LONG)).unwrap_err();
    assert_eq!(error.status(), Status::Tls, "{error}");
    let first = format!("127.0.0.1:{}", cluster.nodes[0].open_port());
    assert!(error.message().contains(&first), "{error}");

    // A slot with a lock moves. The redirection must lead to the TLS port of the new node.
    let name = cluster.name_at(1, "moved");
    let moved = lock(&one, &name);
    let losses = watch(&moved);
    moved.acquire(wait(LONG)).unwrap();
    cluster.move_slot(&name, 1, 2);
    losses.recv_timeout(LONG).expect("no loss was reported");
    moved.acquire(wait(LONG)).unwrap();
    assert_eq!((cluster.members(1, &name), cluster.members(2, &name)), (0, 1));

    // A master dies, and its replica takes over.
    let name = cluster.name_at(0, "killed");
    let [holder, waiter] = [lock(&one, &name), lock(&two, &name)];
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    thread::scope(|scope| {
        let granted = scope.spawn(|| waiter.acquire(wait(LONG)));
        assert!(wait_until(LONG, || cluster.members(0, &name) == 2));
        cluster.nodes[0].kill();
        let (_, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
        assert_eq!(loss.reason, LossReason::Disconnected);
        granted.join().unwrap().expect("the waiter did not find the new master");
    });
    assert_eq!(cluster.members(3, &name), 1);
}

/// An untrusted node blocks only its own slots, and the error names it.
#[test]
fn a_bad_certificate_blocks_only_the_slots_of_its_node() {
    needs!(ShardedPubsub);
    for host in ["127.0.0.1", "localhost"] {
        one_node_has_a_bad_certificate(host);
    }
}

fn one_node_has_a_bad_certificate(host: &'static str) {
    let mut authority = Authority::new();
    authority.host = host;
    let cluster = Cluster::secure(&authority);
    let [at_first, at_second] = [0, 1].map(|home| cluster.name_at(home, "jobs"));
    let place = format!("{host}:{} (of a cluster)", cluster.nodes[0].open_port());
    let ca = authority.ca();
    for (files, part) in authority.certify_badly() {
        tls::show(&cluster.nodes[0], &files);
        // This node is also the first seed. The client passes over it.
        let client = client(&format!("{}?tls_ca_file={}", cluster.url(), ca.display()));
        let error = lock(&client, &at_first).acquire(wait(LONG)).unwrap_err();
        assert_eq!(error.status(), Status::Tls, "{error}");
        assert!(error.message().contains(&place), "{error}");
        assert!(error.message().contains(&part), "{error}");
        let other = lock(&client, &at_second);
        other.acquire(wait(LONG)).unwrap();
        other.release_wait(LONG).unwrap();
    }
}

/// The certificates have only host names, and the nodes announce each other by host name.
#[test]
fn nodes_can_be_known_by_host_name_only() {
    needs!(ShardedPubsub, Tls);
    let mut authority = Authority::new();
    authority.host = "localhost";
    let cluster = Cluster::secure(&authority);
    let client = client(&format!("{}?tls_ca_file={}", cluster.url(), authority.ca().display()));
    let names = [0, 1, 2].map(|home| cluster.name_at(home, "jobs"));
    let connections = || client.stats().unwrap().connections;
    for (home, name) in names.iter().enumerate() {
        let job = lock(&client, name);
        job.acquire(wait(LONG)).unwrap();
        assert_eq!(cluster.members(home, name), 1);
        job.release_wait(LONG).unwrap();
    }
    let before = connections();
    for name in &names {
        let job = lock(&client, name);
        job.acquire(wait(LONG)).unwrap();
        job.release_wait(LONG).unwrap();
    }
    assert_eq!(connections(), before, "the connections were not reused");

    let name = cluster.name_at(1, "moved");
    let moved = lock(&client, &name);
    moved.acquire(wait(LONG)).unwrap();
    moved.release_wait(LONG).unwrap();
    cluster.move_slot(&name, 1, 2);
    moved.acquire(wait(LONG)).unwrap();
    assert_eq!((cluster.members(1, &name), cluster.members(2, &name)), (0, 1));
}

/// Without a certificate a client is refused only by the nodes that ask for one. The error names
/// them.
#[test]
fn a_node_can_require_a_client_certificate() {
    needs!(ShardedPubsub, Tls);
    let authority = Authority::new();
    let cluster = Cluster::secure(&authority);
    let settings = ["CONFIG", "SET", "tls-auth-clients", "yes"];
    cluster.nodes[1].run::<String>(&settings);
    let names = [0, 1, 2].map(|home| cluster.name_at(home, "jobs"));
    let url = format!("{}?tls_ca_file={}", cluster.url(), authority.ca().display());
    let (certificate, key) = authority.certify("me", |_| {});
    let known = format!("{url}&tls_cert_file={}", certificate.display());
    let known = client(&format!("{known}&tls_key_file={}", key.display()));
    let unknown = client(&url);
    for (home, name) in names.iter().enumerate() {
        let theirs = lock(&known, name);
        theirs.acquire(wait(LONG)).unwrap();
        theirs.release_wait(LONG).unwrap();
        let place = format!("127.0.0.1:{} (of a cluster)", cluster.nodes[1].open_port());
        match lock(&unknown, name).acquire(wait(LONG)) {
            Ok(()) => assert_ne!(home, 1),
            Err(error) => {
                assert_eq!((home, error.status()), (1, Status::Tls), "{error}");
                assert!(error.message().contains(&place), "{error}");
                assert!(error.message().contains("refused the TLS connection"), "{error}");
            }
        }
    }
}

/// One node speaks TLS, and the others do not. The error names the node without TLS.
#[test]
fn the_error_names_a_node_without_tls() {
    needs!(ShardedPubsub, Tls);
    let authority = Authority::new();
    let cluster = Cluster::start();
    let port = tls::open(&cluster.nodes[0], &authority);
    let name = cluster.name_at(1, "jobs");
    let place = format!("127.0.0.1:{} (of a cluster)", cluster.nodes[1].port());
    let url = format!("rediss-cluster://127.0.0.1:{port}?skip_verify=true");
    for connect_ms in [300, 5_000] {
        let mut options = ClientOptions::new();
        options.connect_timeout(Duration::from_millis(connect_ms)).unwrap();
        let client = Client::new(&url, options).unwrap();
        let error = lock(&client, &name).acquire(wait(Duration::from_secs(1))).unwrap_err();
        let says = |words| error.message().contains(words);
        // From Redis 7.2 on, a client with TLS is told the TLS port of each node, which is 0 here.
        let has_no_port = says("127.0.0.1:0 (of a cluster)");
        assert!(has_no_port || says(&place) && says("does not speak TLS there"), "{error}");
    }
}

#[test]
fn shared_connections_work_with_host_names() {
    needs!(ShardedPubsub, Tls);
    let mut authority = Authority::new();
    authority.host = "localhost";
    let cluster = Cluster::secure(&authority);
    let mut options = ClientOptions::new();
    options.tls_ca_file(authority.ca()).shared_connection(true);
    let client = Client::new(&cluster.url(), options).unwrap();
    let hold = |number: usize| {
        let job = lock(&client, &cluster.name_at(number % 3, &format!("jobs{number}-")));
        job.acquire(wait(LONG)).unwrap();
        job
    };
    let locks: Vec<_> = (0..9).map(hold).collect();
    let moved = &locks[0];
    let losses = watch(moved);
    cluster.move_slot(moved.name(), 0, 1);
    losses.recv_timeout(LONG).expect("no loss was reported");
    moved.acquire(wait(LONG)).unwrap();
    for lock in &locks {
        lock.verify(LONG).unwrap();
    }
    assert_eq!(client.stats().unwrap().connections, 3);
}
