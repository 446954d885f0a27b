//! With `reconnect` and no session timeout, the command and the library outlast a failover that
//! takes longer than their usual sessions.

use portalock::LockOptions;

use crate::process::{Ended, Program};
use crate::support::cluster::Cluster;
use crate::support::locks::client;
use crate::support::network::Network;
use crate::support::proxy::BOTH_WAYS;
use crate::support::reconnect::holds::Hold;
use crate::support::reconnect::{settle, settle_cluster};
use crate::support::sentinel::{Estate, MASTER, Sentinel};
use crate::support::wait_until;

/// After so many milliseconds a master counts as dead. The command's usual session is as long.
const DEAD_AFTER: &str = "10000";

fn portalock(url: &str) -> Program {
    Program::new(env!("CARGO_BIN_EXE_portalock")).args(&["--url", url])
}

/// Returns the doctor's finding about the session timeout.
fn advice(url: &str, words: &[&str]) -> serde_json::Value {
    let Ended { out, .. } =
        portalock(url).args(&["doctor", "--reconnect", "--json"]).args(words).run();
    let report: serde_json::Value = serde_json::from_str(&out).unwrap();
    let mut findings = report["findings"].as_array().unwrap().iter();
    findings.find(|finding| finding["subject"] == "session_timeout").expect(&out).clone()
}

/// Checks that the doctor asks for a session of so many seconds: in general, for a shorter one, and
/// for a holder with that.
fn assert_advice(url: &str, name: &str, seconds: &str) {
    let enough = advice(url, &["--session-timeout", seconds]);
    assert_eq!(enough["severity"], "fine");
    assert!(enough["found"].as_str().unwrap().ends_with(&format!(" {seconds} s")), "{enough}");
    let run = [
        "run",
        "--reconnect",
        "--session-timeout=5",
        "--grace=1",
        name,
        "-c",
        "echo in; exec sleep 60",
    ];
    let short = portalock(url).args(&run).start();
    short.await_out("in");
    assert_eq!(short.err().matches(&format!("set session_timeout to {seconds} s")).count(), 1);
    for words in [["--session-timeout", "10"], ["--lock", name]] {
        let finding = advice(url, &words);
        assert_eq!(finding["severity"], "warning", "{words:?}");
        assert!(finding["fix"].as_str().unwrap().contains(&format!(" {seconds} s")), "{finding}");
    }
}

/// All names begin with `stem`, and are at the master that `fail` takes away. Some holds have the
/// advised session of `seconds`.
fn assert_kept(url: &str, stem: &str, seconds: u64, fail: impl FnOnce()) {
    let mut options = LockOptions::new();
    options.reconnect(true).fencing(true);
    let mut holds = Hold::all(url, stem, &options);
    options.session_timeout(std::time::Duration::from_secs(seconds)).unwrap();
    holds.extend(Hold::all(url, &format!("{stem}-advised"), &options));
    let name = format!("{stem}-command");
    let mut running = portalock(url)
        .args(&["run", "--reconnect", &name, "-c", "echo in; exec sleep 600"])
        .start();
    running.await_out("in");
    fail();
    for hold in &holds {
        hold.has_returned(1);
    }
    let is_back = || {
        let members = client(url).members(&name, crate::process::LONG).unwrap_or_default();
        members.iter().any(|member| !member.away && member.holder.mode.is_some())
    };
    assert!(wait_until(crate::process::LONG, is_back), "{}", running.err());
    assert!(!running.is_over() && !running.err().contains("lost"), "{}", running.err());
}

#[test]
fn holds_outlast_a_dead_master_under_sentinels() {
    let mut estate = Estate::start().with_one_candidate();
    // As before, the last sentinel begins the failover.
    for (sentinel, after) in estate.sentinels.iter().zip(["11000", "11000", DEAD_AFTER]) {
        sentinel.ask::<()>(&["SENTINEL", "SET", MASTER, "down-after-milliseconds", after]).unwrap();
    }
    settle(&estate.servers[0]);
    let url = estate.url();
    assert_advice(&url, "short", "19");
    assert_kept(&url, "jobs", 19, || estate.servers[0].kill());
}

#[test]
fn holds_outlast_a_frozen_master_in_a_cluster() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    cluster.configure("cluster-node-timeout", DEAD_AFTER);
    settle_cluster(&cluster);
    let stem = format!("{{{}}}", cluster.name_at(0, "jobs"));
    assert_advice(&cluster.url(), &format!("{stem}-short"), "24");
    assert_kept(&cluster.url(), &stem, 24, || cluster.nodes[0].stop());
}

#[test]
fn exclusion_holds_if_a_lower_setting_puts_the_deadline_of_a_job_into_the_past() {
    let estate = Estate::start();
    let set = |after| {
        for sentinel in &estate.sentinels {
            let words = ["SENTINEL", "SET", MASTER, "down-after-milliseconds", after];
            sentinel.ask::<()>(&words).unwrap();
        }
    };
    set("600000");
    settle(&estate.servers[0]);
    let job = ["run", "--reconnect", "--grace=2", "job", "-c", "echo in; exec sleep 600"];
    let running = portalock(&estate.url()).args(&job).start();
    running.await_out("in");
    estate.servers[0].stop();
    // The shortest session, and its grace.
    std::thread::sleep(std::time::Duration::from_secs(12));
    assert!(!running.err().contains("lost"), "{}", running.err());
    set("1000");
    // A new client may have the lock by now, so there is no time to clean up.
    let is_killed = || running.err().contains("portalock kills the command");
    assert!(wait_until(crate::process::LONG, is_killed), "{}", running.err());
}

#[test]
fn the_default_grace_fits_into_max_pause_and_one_that_is_set_has_to() {
    let estate = Estate::start();
    settle(&estate.servers[0]);
    let url = format!("{}?max_pause=15", estate.url());
    let refused = portalock(&url).args(&["run", "--reconnect", "--grace=20", "job", "true"]).run();
    assert!(refused.code() == 64 && refused.err.contains("set max_pause=28 "), "{}", refused.err);

    let job = ["run", "--reconnect", "job", "-c", "echo in; exec sleep 600"];
    let running = portalock(&url).args(&job).start();
    running.await_out("in");
    let life: u64 = estate.servers[0].run(&["PTTL", "job-lock-hold"]);
    assert!(life <= 15_000, "{life} ms");
}

#[test]
fn with_max_pause_a_job_that_ignores_sigterm_has_ended_before_the_next_one_starts() {
    let mut estate = Estate::start();
    settle(&estate.servers[0]);
    let ports: Vec<_> =
        estate.sentinels.iter().map(Sentinel::port).chain([estate.servers[0].port()]).collect();
    let network = Network::to(&estate.url(), &ports);
    let run = |url: &str, job: &str| {
        portalock(&format!("{url}?max_pause=8")).args(&["run", "--reconnect", "job", "-c", job])
    };
    let first = run(&network.url, "trap '' TERM; echo $$ in; exec sleep 600").start();
    first.await_out("in");
    network.silence(BOTH_WAYS);
    estate.servers[0].restart();
    let pid = first.out().split(' ').next().unwrap().to_owned();
    assert_eq!(run(&estate.url(), &format!("! kill -0 {pid}")).code(), 0);
}
