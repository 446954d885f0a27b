//! The service in examples/go/service, as two instances with one server.

use std::io::Write;
use std::net::TcpStream;
use std::process::Command;

use portalock::{Client, ClientOptions, LockOptions, Wait};
use tempfile::TempDir;

use crate::support::go::{build, home};
use crate::support::process::{LONG, Running};
use crate::support::program::root;
use crate::support::{Server, die_with_parent, wait_until};

struct Instance {
    process: Running,
    address: String,
}

impl Instance {
    fn send(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(LONG)).unwrap();
        write!(stream, "{request} HTTP/1.0\r\nContent-Length: 0\r\n\r\n").unwrap();
        stream
    }

    /// Returns the value of a metric that an alert rule uses.
    fn metric(&self, name: &str) -> u64 {
        let rules = std::fs::read_to_string(root().join("examples/go/service/alerts.yml")).unwrap();
        assert!(rules.lines().any(|line| line.contains("expr:") && line.contains(name)), "{name}");
        let page = std::io::read_to_string(self.send("GET /metrics")).unwrap();
        let value = page.lines().find_map(|line| line.strip_prefix(name));
        value.expect(&page).trim().parse().unwrap()
    }
}

fn status(request: TcpStream) -> u16 {
    let response = std::io::read_to_string(request).unwrap();
    response.split(' ').nth(1).expect("no response").parse().unwrap()
}

fn await_members(server: &Server, lock: &str, count: u64) {
    assert!(wait_until(LONG, || server.members(lock) == count), "{lock}");
}

/// Starts a leader whose requests take `work`, and a standby whose requests take no time.
fn leader_and_standby(server: &Server, work: &str) -> [Instance; 2] {
    let dir = TempDir::new().unwrap();
    build("examples/go", "./service", dir.path());
    let start = |work| {
        let mut command = Command::new(dir.path().join("service"));
        command.args(["-listen", "127.0.0.1:0", "-work", work]);
        command.env("PORTALOCK_URL", server.url()).env("LD_LIBRARY_PATH", home().join("lib"));
        die_with_parent(&mut command);
        let process = Running::start(&mut command);
        process.await_err("listening on ");
        let log = process.err();
        let (_, address) = log.lines().find_map(|line| line.split_once("listening on ")).unwrap();
        Instance { process, address: address.to_owned() }
    };
    let leader = start(work);
    leader.process.await_err("became the leader");
    let standby = start("0s");
    await_members(server, "service:leader", 2);
    [leader, standby]
}

#[test]
fn requests_for_one_account_exclude_each_other_across_instances() {
    let server = Server::start();
    let [slow, fast] = leader_and_standby(&server, "1h");
    let holder = slow.send("POST /accounts/7");
    slow.process.await_err("updating account 7");

    let rivals = [fast.send("POST /accounts/7"), slow.send("POST /accounts/07")];
    assert_eq!(status(fast.send("POST /accounts/8")), 200);
    assert_eq!(status(fast.send("POST /accounts/seven")), 404);
    assert_eq!(status(fast.send("GET /accounts/7")), 405);
    assert_eq!(rivals.map(status), [409, 409]);
    assert!(!fast.process.err().contains("updating account 7"));

    let next = fast.send("POST /accounts/7");
    drop(holder);
    assert_eq!(status(next), 200);
}

#[test]
fn the_metrics_show_one_leader_and_none_while_the_server_is_down() {
    let mut server = Server::start();
    let instances = leader_and_standby(&server, "1h");
    let values = |name| instances.each_ref().map(|instance| instance.metric(name));
    assert_eq!(values("service_leader"), [1, 0]);
    assert_eq!(values("portalock_stalled"), [0, 0]);
    let request = instances[0].send("POST /accounts/7");
    instances[0].process.await_err("updating account 7");

    server.kill();
    assert_eq!(status(request), 503);
    assert!(wait_until(LONG, || values("portalock_stalled") == [1, 1]));
    assert_eq!(values("service_leader"), [0, 0]);
    assert_eq!(values("portalock_losses_total"), [2, 0]);

    server.restart();
    await_members(&server, "service:leader", 2);
    assert!(wait_until(LONG, || values("service_leader") != [0, 0]));
    assert_eq!(values("service_leader").iter().sum::<u64>(), 1);
}

#[test]
fn sigterm_passes_leadership_on_and_lets_requests_finish() {
    let server = Server::start();
    let [leader, standby] = leader_and_standby(&server, "3s");
    // This lock keeps one request open until the standby leads.
    let client = Client::new(&server.url(), ClientOptions::new()).unwrap();
    let account = client.lock("account:8", LockOptions::new()).unwrap();
    account.acquire(Wait::Default).unwrap();
    let waiting = leader.send("POST /accounts/8");
    await_members(&server, "account:8", 2);
    let working = leader.send("POST /accounts/7");
    leader.process.await_err("updating account 7");

    leader.process.signal(libc::SIGTERM);
    leader.process.await_err("shutting down");
    standby.process.await_err("became the leader");
    assert!(leader.process.err().contains("no longer the leader"));
    account.release().unwrap();
    assert_eq!([working, waiting].map(status), [200, 200]);
    let ended = leader.process.wait();
    assert_eq!(ended.code(), 0, "{ended:?}");
    assert_eq!(standby.metric("service_leader"), 1);
}
