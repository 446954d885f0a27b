//! Follows the advice about `max_pause` literally, with the settings of common charts, and checks
//! what it promises.

use std::process::Command;
use std::time::{Duration, Instant};

use portalock::{LockOptions, Severity, Wait};

use crate::process::{LONG, Program, Running};
use crate::pty::Pty;
use crate::support::locks::client;
use crate::support::network::Network;
use crate::support::proxy::BOTH_WAYS;
use crate::support::reconnect::settle;
use crate::support::sentinel::{BITNAMI, Estate, REDIS_HA, Sentinel, accepts_writes, advised};
use crate::support::timing::is_exact;
use crate::support::wait_until;

const JOB: &str = "echo $$ in; exec sleep 600";
const SHORT: &str = "leave a session timeout of only";

fn portalock(url: &str) -> Program {
    Program::new(env!("CARGO_BIN_EXE_portalock")).args(&["--url", url])
}

/// The manual's command for a leader.
fn leader(url: &str, name: &str, job: &str) -> Program {
    portalock(url).args(&["run", "--campaign", "--reconnect", "--grace", "5s", name, "-c", job])
}

/// Checks that the job is still the first one, after the master has had an `outage`. A busy machine
/// can stretch the outage beyond the time that the advice is `meant_for`, and the hold may then
/// end.
fn assert_kept(running: &Running, outage: Duration, meant_for: Duration) {
    println!("the outage took {outage:?}");
    if is_exact() || outage < meant_for {
        assert!(!running.err().contains("lost"), "{}", running.err());
        assert_eq!(running.out().matches("in").count(), 1);
    }
}

#[test]
fn the_advised_max_pause_keeps_a_leader_through_a_restart_and_its_first_step_keeps_others_out() {
    let mut estate = Estate::of_chart(&BITNAMI);
    settle(&estate.servers[0]);
    let refusal = leader(&format!("{}?max_pause=8", estate.url()), "job", JOB).run().err;
    let (_, steps) = refusal.split_once(", or first restart all clients").expect(&refusal);
    let first = format!("{}?max_pause=8&{}", estate.url(), advised(steps, "reservation_time"));
    let raised = |url: &str| format!("{url}?{}", advised(steps, "max_pause"));

    let ports: Vec<_> =
        estate.sentinels.iter().map(Sentinel::port).chain([estate.servers[0].port()]).collect();
    let network = Network::to(&estate.url(), &ports);
    let kept = leader(&raised(&estate.url()), "kept", JOB).start();
    let cut_off = leader(&raised(&network.url), "job", &format!("trap '' TERM; {JOB}")).start();
    kept.await_out("in");
    cut_off.await_out("in");
    assert!(!kept.err().contains(SHORT), "{}", kept.err());

    // The restart loses the reservations, so only the pause protects the leader that is cut off.
    network.silence(BOTH_WAYS);
    let begun = Instant::now();
    estate.servers[0].kill();
    let _ = std::fs::remove_file(estate.servers[0].dir().join("dump.rdb"));
    // The server stays down for a while, as in a real restart.
    std::thread::sleep(Duration::from_millis(1_500));
    estate.servers[0].restart();
    let outage = begun.elapsed();
    let pid = cut_off.out().split(' ').next().unwrap().to_owned();
    let next = ["run", "--reconnect", "job", "-c", &format!("! kill -0 {pid}")];
    assert_eq!(portalock(&first).args(&next).code(), 0);
    assert_kept(&kept, outage, Duration::from_secs(2));
}

#[test]
fn with_min_replicas_the_advised_max_pause_outlasts_a_planned_failover() {
    let estate = Estate::of_chart(&REDIS_HA);
    settle(&estate.servers[0]);
    let _application = estate.start_application();
    let finding = |query: &str| {
        let all = client(&format!("{}?{query}", estate.url())).examine_reconnect(None, LONG);
        all.unwrap().into_iter().find(|finding| finding.subject == "max_pause")
    };
    // With this parameter the pause is long enough for the doctor to offer `max_pause` to other
    // servers.
    assert_eq!(finding("reservation_time=60"), None);
    assert_eq!(finding("max_pause=11").unwrap().severity, Severity::Warning);
    let fix = finding("max_pause=8").unwrap().fix;
    let of_library = advised(&fix, "max_pause");
    let remark = finding(of_library).unwrap();
    assert_eq!(remark.severity, Severity::Fine);
    let of_command = advised(&remark.found, "max_pause");
    assert_eq!(finding(of_command), None);

    let url = |query| format!("{}?{query}", estate.url());
    let begun = Instant::now();
    let running =
        portalock(&url(of_command)).args(&["run", "--reconnect", "job", "-c", JOB]).start();
    running.await_out("in");
    let options = LockOptions::new().reconnect(true).clone();
    let lock = client(&url(of_library)).lock("lock", options.clone()).unwrap();
    lock.acquire(Wait::For(LONG)).unwrap();
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    assert!(wait_until(LONG, || accepts_writes(&estate.servers[1])));
    let (outage, meant_for) = (begun.elapsed(), Duration::from_secs(8));
    client(&url(of_library)).lock("free", options).unwrap().acquire(Wait::For(LONG)).unwrap();
    assert_kept(&running, outage, meant_for);
    assert!(lock.is_held() || !is_exact() && outage >= meant_for, "{:?}", lock.check());
}

#[test]
fn a_short_derived_session_is_reported_only_on_a_terminal_or_on_request_or_to_a_leader() {
    let estate = Estate::start();
    settle(&estate.servers[0]);
    let url = format!("{}?max_pause=10", estate.url());
    let run = ["run", "--reconnect", "--grace=4"];
    let said =
        |more: &[&str]| portalock(&url).args(&run).args(more).args(&["job", "true"]).run().err;
    assert_eq!(said(&[]), "");
    assert!(!said(&["-v", "--session-timeout=3"]).contains(SHORT));
    for flag in ["-v", "--campaign"] {
        let said = said(&[flag]);
        assert!(said.matches(SHORT).count() == 1 && said.contains("set max_pause=11 "), "{said}");
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_portalock"));
    command.args(["--url", &url]).args(run).args(["job", "true"]);
    let mut terminal = Pty::start(command, 200);
    terminal.await_shown(SHORT);
    assert_eq!(terminal.finish(), Some(0));
}
