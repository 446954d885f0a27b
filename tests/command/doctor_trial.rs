//! The lock that `portalock doctor` takes, contends for, and hands over.

use serde_json::Value;

use crate::process::Program;
use crate::support::Server;
use crate::support::locks::{client, lone_lock, wait};
use crate::support::process::LONG;
use crate::support::proxy::Proxy;

fn doctor(url: &str, words: &[&str]) -> (i32, Value) {
    let program = Program::new(env!("CARGO_BIN_EXE_portalock"));
    let ended = program.arg("doctor").arg("--json").args(words).arg(url).run();
    assert_eq!(ended.err, "");
    (ended.code(), serde_json::from_str(&ended.out).unwrap())
}

fn has_finding(said: &Value, subject: &str) -> bool {
    said["findings"].as_array().unwrap().iter().any(|finding| finding["subject"] == subject)
}

#[test]
fn the_trial_fits_the_documented_rules_and_disturbs_nothing() {
    needs!(ChannelRules, Resp3);
    for rules in [include_str!("../rules/server.acl"), include_str!("../rules/server-0.1.0.acl")] {
        let server = Server::start();
        server.run::<()>(&Vec::from_iter(rules.lines().next().unwrap().split(' ')));
        let url = format!("redis://portalock:secret@127.0.0.1:{}", server.port());
        let holder = lone_lock(&url, "jobs");
        holder.acquire(wait(LONG)).unwrap();
        let (_, said) = doctor(&url, &["--lock", "jobs", "--timeout", "30"]);
        assert_eq!(said["trial"], "fine", "{said}");
        assert_eq!(server.run::<u64>(&["DBSIZE"]), 0);
        holder.verify(LONG).unwrap();
        assert_eq!(client(&url).members("jobs", LONG).unwrap().len(), 1);

        let (_, said) = doctor(&url, &[]);
        assert!(said["trial"] == "skipped" && !has_finding(&said, "trial"), "{said}");
    }
}

#[test]
fn a_trial_without_an_answer_is_no_finding() {
    let server = Server::start();
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.is_request() && piece.has("-lock-hold-doctor-") {
            piece.bytes.clear();
        }
    });
    let (code, said) = doctor(&proxy.url(), &["--timeout", "3"]);
    assert!(said["trial"] == "skipped" && !has_finding(&said, "trial"), "{said}");
    assert_eq!(code == 0, said["severity"] == "fine", "{said}");
}

#[test]
fn a_balancer_in_front_of_two_masters_is_a_danger() {
    needs!(Resp3);
    let (one, other) = (Server::start(), Server::start());
    let mut ports = [other.port(), one.port()].into_iter().cycle();
    let balancer = Proxy::routing(move || ports.next().unwrap());
    let (code, said) = doctor(&balancer.url(), &["--timeout", "30"]);
    assert!(code == 3 && has_finding(&said, "trial"), "{said}");
}

#[test]
fn garbling_is_a_warning_that_names_the_setting() {
    needs!(GarbledEchoes);
    let setting = "min-io-threads-avoid-copy-reply";
    for (value, trial) in [("7", "warning"), ("0", "fine")] {
        let server = Server::with(&[("io-threads", "8"), (setting, value)]);
        let (_, said) = doctor(&server.url(), &["--timeout", "30"]);
        assert!(said["trial"] == trial && has_finding(&said, setting) == (value == "7"), "{said}");
    }
}
