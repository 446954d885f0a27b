//! Host names and load balancers that lead to several servers.

use serde_json::Value;

use crate::process::Program;
use crate::support::Server;
use crate::support::locks::{lone_lock, wait};
use crate::support::netns::Cable;
use crate::support::process::LONG;
use crate::support::proxy::Proxy;

const NAME: &str = "locks.example";
const ADDRESSES: [&str; 3] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];

/// Servers in a network namespace, all at the same port.
struct Site {
    cable: Cable,
    first: Server,
}

impl Site {
    fn new(addresses: &str) -> Option<Self> {
        let cable = Cable::try_new()?;
        let first =
            Server::under(&cable.at_near(), &[("bind", addresses), ("protected-mode", "no")]);
        Some(Self { cable, first })
    }

    fn add(&self, address: &str, more: &[(&str, &str)]) -> Server {
        let port = self.first.port().to_string();
        let settings = [("bind", address), ("protected-mode", "no"), ("port", &port)];
        Server::under(&self.cable.at_near(), &[&settings, more].concat())
    }

    fn add_replica(&self, address: &str) -> Server {
        self.add(address, &[("replicaof", &format!("{} {}", self.first.host(), self.first.port()))])
    }

    fn name(&self, addresses: &[&str]) {
        let lines = addresses.iter().map(|address| format!("{address} {NAME}\n"));
        self.cable.hosts(&String::from_iter(lines));
    }

    fn portalock(&self, words: &[&str]) -> Program {
        let [ip, enter @ ..] = self.cable.at_near();
        let mut program = Program::new(ip).args(&enter).arg(env!("CARGO_BIN_EXE_portalock"));
        program.env("PORTALOCK_URL", &format!("redis://{NAME}:{}", self.first.port()));
        program.args(words)
    }

    fn doctor(&self) -> (i32, Value) {
        verdict(self.portalock(&[]))
    }
}

fn verdict(portalock: Program) -> (i32, Value) {
    let ended = portalock.args(&["doctor", "--json", "--timeout", "60"]).run();
    (ended.code(), serde_json::from_str(&ended.out).unwrap())
}

fn doctor_at(url: &str) -> (i32, Value) {
    let mut program = Program::new(env!("CARGO_BIN_EXE_portalock"));
    program.env("PORTALOCK_URL", url);
    verdict(program)
}

fn finding<'a>(said: &'a Value, subject: &str, severity: &str) -> Option<&'a Value> {
    let mut findings = said["findings"].as_array().unwrap().iter();
    findings.find(|finding| finding["subject"] == subject && finding["severity"] == severity)
}

#[test]
fn a_name_with_two_masters_is_a_danger() {
    let Some(site) = Site::new(ADDRESSES[0]) else { return };
    let _other = site.add(ADDRESSES[1], &[]);
    site.name(&ADDRESSES);
    let (code, said) = site.doctor();
    let found = finding(&said, "masters", "danger").unwrap()["found"].as_str().unwrap();
    assert!(code == 3 && found.contains(ADDRESSES[0]) && found.contains(ADDRESSES[1]), "{said}");
}

#[test]
fn further_addresses_of_one_master_and_replicas_and_refusals_are_no_second_master() {
    let Some(site) = Site::new("127.0.0.2 127.0.0.5") else { return };
    let _locked = site.add(ADDRESSES[1], &[("requirepass", "secret")]);
    let address = format!("127.0.0.2 {}", site.first.port());
    let _replica = site.add(ADDRESSES[2], &[("replicaof", &address)]);
    site.name(&[ADDRESSES[0], ADDRESSES[1], ADDRESSES[2], "127.0.0.5", "127.0.0.6"]);
    let (code, said) = site.doctor();
    assert!(code != 3 && said["trial"] == "fine", "{said}");
}

/// The trial's two connections reach the same master.
#[test]
fn a_balancer_that_seldom_chooses_the_second_master_is_a_danger() {
    needs!(Resp3);
    let (one, other) = (Server::start(), Server::start());
    let mut ports = [one.port(); 9].into_iter().chain([other.port()]).cycle();
    let balancer = Proxy::routing(move || ports.next().unwrap());
    let (code, said) = doctor_at(&balancer.url());
    assert!(code == 3 && finding(&said, "masters", "danger").is_some(), "{said}");
}

#[test]
fn a_try_and_a_list_go_past_replicas_to_the_master() {
    let Some(site) = Site::new(ADDRESSES[2]) else { return };
    let _replicas = [site.add_replica(ADDRESSES[0]), site.add_replica(ADDRESSES[1])];
    site.name(&ADDRESSES);
    let holder = lone_lock(&site.first.url(), "busy");
    holder.acquire(wait(LONG)).unwrap();
    let free = site.portalock(&["run", "-n", "free", "true"]).run();
    assert_eq!(free.code(), 0, "{}", free.err);
    assert_eq!(site.portalock(&["run", "-n", "busy", "true"]).code(), 1);
    let list = site.portalock(&["list"]).run();
    assert!(list.code() == 0 && list.out.contains("busy"), "{}{}", list.out, list.err);

    site.name(&ADDRESSES[..2]);
    for words in [&["run", "-n", "free", "true"][..], &["list"], &["reap", "--all"]] {
        let ended = site.portalock(words).run();
        assert!(ended.code() == 69 && ended.err.contains("is a replica"), "{}", ended.err);
    }
}

#[test]
fn a_try_that_falls_back_to_resp2_at_a_replica_still_reaches_the_last_address() {
    needs!(Resp3);
    let Some(site) = Site::new(ADDRESSES[1]) else { return };
    let master = format!("{} {}", site.first.host(), site.first.port());
    let _replica =
        site.add(ADDRESSES[0], &[("replicaof", &master), ("rename-command", "HELLO hidden")]);
    site.name(&ADDRESSES[..2]);
    let free = site.portalock(&["run", "-n", "free", "true"]).run();
    assert_eq!(free.code(), 0, "{}", free.err);
}

#[test]
fn a_trial_that_a_replica_refuses_is_unclear() {
    needs!(Resp3);
    let master = Server::start();
    let replica = Server::with(&[("replicaof", &format!("127.0.0.1 {}", master.port()))]);
    let mut ports = [master.port()].into_iter().chain(std::iter::repeat(replica.port()));
    let balancer = Proxy::routing(move || ports.next().unwrap());
    let (code, said) = doctor_at(&balancer.url());
    assert!(code != 0 && code != 3 && said["trial"] == "unclear", "{said}");
    assert!(finding(&said, "role", "unclear").is_some(), "{said}");
}
